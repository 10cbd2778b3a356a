// Package console implements the web console, the browser equivalent of the CLI. Each page has a Go
// file and a template. Pages are rendered on the server, one script refreshes them, and nothing is
// loaded from another host. Package admin serves them on the admin port, and authenticates the requests. This
// package also has the routes of the admin API that share the pages' code: /v1/checkup and the lists of changes,
// clients and unused topics.
//
// Pages holds the HTTP handlers, which reach the cluster through Node. Each request is a visit. A page's function
// returns the data of its template (the types named *Body), in which a list is a table. A form that modifies the
// cluster is a change.
//
// Users have the same permissions as on the Kafka port: requests to brokers carry their principal,
// and pages check ACLs before showing metadata directly.
//
// Handlers run concurrently. Expensive pages and downloads have concurrency limits to bound memory.
package console

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"log/slog"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// page binds a route to a template and the function that supplies its data.
type page struct {
	pattern string
	name    string // of its template
	show    func(*visit) (title string, body any, err error)
}

var allPages = []page{
	clusterPage, brokerPage, groupsPage, groupPage, topicsPage,
	topicPage, recordsPage, valuePage, transactionsPage, mirrorsPage,
	mirrorPage, backupPage, clientsPage, usersPage, aclsPage,
	quotasPage, limitsPage, zookeeperPage, auditPage,
}

//go:embed *.html assets
var files embed.FS

// Pages implements admin.Pages.
type Pages struct {
	node      Node
	readOnly  bool
	log       *slog.Logger
	templates map[string]*template.Template

	heavy   semaphore // limits requests that decompress records or scan all resources of a type
	values  semaphore // one slot: a value is read in full before the download limit can be checked
	exports downloaders

	searchStep time.Duration
}

var _ admin.Pages = (*Pages)(nil)

// New reads the templates.
func New(node Node, readOnly bool, log *slog.Logger) *Pages {
	p := &Pages{
		node:       node,
		readOnly:   readOnly,
		log:        log,
		templates:  map[string]*template.Template{},
		heavy:      make(semaphore, maxHeavyRequests),
		values:     make(semaphore, 1),
		searchStep: searchStep,
	}
	frame := template.Must(template.New("").Funcs(templateFuncs).ParseFS(files, "frame.html"))
	for _, name := range append(templateNames(), "change", "refused") {
		p.templates[name] = template.Must(template.Must(frame.Clone()).ParseFS(files, name+".html"))
	}
	return p
}

func templateNames() (out []string) {
	for _, pg := range allPages {
		out = append(out, pg.name)
	}
	return out
}

// Pages returns the page handlers by route pattern.
func (p *Pages) Pages() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{}
	for _, pg := range allPages {
		out[pg.pattern] = func(w http.ResponseWriter, r *http.Request) { p.serve(pg, w, r) }
	}
	out["GET "+admin.CheckupPath] = p.checkup
	out["GET "+adminapi.ChangesPath] = serveJSON(p, listChanges)
	out["GET /v1/clients"] = serveJSON(p, listClients)
	out["GET /v1/topics/clients"] = serveJSON(p, listTopicClients)
	out["GET /v1/topics/unused"] = serveJSON(p, listUnusedTopics)
	return out
}

// visit is one request for a page, with its user (the visitor) and the snapshot of the metadata that the page shows.
type visit struct {
	*http.Request
	admin.Visitor
	node       Node
	view       *state.View
	now        time.Time
	changes    bool // changes are enabled on this node
	heavy      semaphore
	values     semaphore
	partitions int // number of partitions queried, for pause
	minPause   int // in seconds, for a page whose data is expensive for another reason

	searchStep time.Duration
	untimed    context.Context // the request's context without the page deadline, for downloads
}

// pauseHeader carries the script's refresh interval in seconds.
const pauseHeader = "Barnabas-Pause"

// pause returns the refresh interval: one second per 1,000 partitions queried, from 2 to 10. This
// keeps the load of an open page roughly constant.
func (v *visit) pause() int { return min(max(v.partitions/1000, 2, v.minPause), 10) }

// semaphore bounds the number of concurrent expensive requests.
type semaphore chan struct{}

const maxHeavyRequests = 4

func (p semaphore) enter(ctx context.Context) (leave func(), err error) {
	select {
	case p <- struct{}{}:
		return func() { <-p }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("the console is busy with other large requests: try again in a moment (%w)", context.Cause(ctx))
	}
}

// limitConcurrency makes show wait for a slot in the semaphore for heavy requests.
func limitConcurrency(show func(*visit) (string, any, error)) func(*visit) (string, any, error) {
	return func(v *visit) (string, any, error) {
		leave, err := v.heavy.enter(v.Context())
		if err != nil {
			return "", nil, err
		}
		defer leave()
		return show(v)
	}
}

// pageTimeout bounds the time spent collecting a page's data.
const pageTimeout = 5 * time.Second

// serve collects a page's data, and sends it as HTML or as a file, depending on the type of its body.
func (p *Pages) serve(pg page, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	v := p.newVisit(ctx, r)
	exportsRecords := pg.pattern == recordsPage.pattern && r.URL.Query().Has("download")
	if exportsRecords { // before its first read, which takes memory too
		if err := p.exports.enter(v.Client.Host); err != nil {
			p.renderError(w, r, err)
			return
		}
		defer p.exports.leave(v.Client.Host)
	}
	title, body, err := pg.show(v)
	if err != nil {
		p.renderError(w, r, err)
		return
	}
	switch body := body.(type) {
	case *download:
		if len(body.data) > smallDownload {
			if err := p.exports.enter(v.Client.Host); err != nil {
				p.renderError(w, r, err)
				return
			}
			defer p.exports.leave(v.Client.Host)
		}
		body.send(w)
	case *export:
		p.sendExport(w, r, body)
	default:
		w.Header().Set(pauseHeader, strconv.Itoa(v.pause()))
		p.render(w, r, http.StatusOK, pg.name, title, body)
	}
}

// smallDownload is the size in bytes above which a download counts against the export limit, since
// it stays in memory until the client has read it.
const smallDownload = 1 << 20

// download is a response that is always sent as an attachment, because its content is untrusted.
type download struct {
	name string
	data []byte
}

func (d *download) send(w http.ResponseWriter) {
	setSecurityHeaders(w.Header())
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": d.name}))
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(d.data) // the client may be gone
}

func (p *Pages) newVisit(ctx context.Context, r *http.Request) *visit {
	return &visit{
		Request:    r.WithContext(ctx),
		Visitor:    admin.VisitorOf(r),
		node:       p.node,
		view:       p.node.View(),
		now:        time.Now(),
		changes:    !p.readOnly,
		heavy:      p.heavy,
		values:     p.values,
		searchStep: p.searchStep,
		untimed:    r.Context(),
	}
}

// may reports whether the user is authorized for the operation.
func (v *visit) may(op acl.Operation, typ kmsg.ACLResourceType, name string) bool {
	return v.May(v.view, acl.Need{Operation: op, Type: typ, Name: name})
}

func (v *visit) mayDescribeCluster() bool { return v.May(v.view, acl.OnCluster(acl.Describe)) }

// ask sends a request to a broker as the user. R is the response type.
func ask[R kmsg.Response](v *visit, at id.BrokerID, req kmsg.Request) (resp R, err error) {
	got, err := v.node.Ask(v.Context(), at, v.Client, req)
	if err != nil {
		return resp, &requestError{at, err}
	}
	return got.(R), nil
}

// requestError means that no response arrived from a broker, so the outcome is unknown.
type requestError struct {
	of  id.BrokerID
	why error
}

func (s *requestError) Error() string {
	return fmt.Sprintf("request to broker %d failed: %v", s.of, s.why)
}

// since says how long ago something was, by the wall clock.
func (v *visit) since(ms int64) string { return formatDuration(max(v.now.Sub(time.UnixMilli(ms)), 0)) }

// readError converts a Kafka error code to an error, mapping authorization failures to HTTP 403.
func readError(code int16) error {
	switch err := kerr.ErrorForCode(code); err {
	case nil:
		return nil
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed:
		return &pageError{http.StatusForbidden, "Access denied", "You are not authorized to view this page."}
	default:
		return err
	}
}

// pageError is an error with an HTTP status, shown in place of the page.
type pageError struct {
	code        int
	title, text string
}

func (f *pageError) Error() string { return f.text }

// forbidden logs the missing permission and returns an HTTP 403 error that names it.
func forbidden(v *visit, need acl.Need) error {
	why := v.Principal + " lacks the permission " + need.String()
	v.Refused(why)
	return &pageError{http.StatusForbidden, "Access denied", why + "."}
}

// serveJSON serves an expensive query of the admin API with the user's permissions.
func serveJSON[T any](p *Pages, query func(*visit) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		_, body, err := limitConcurrency(func(v *visit) (string, any, error) {
			result, err := query(v)
			return "", result, err
		})(p.newVisit(ctx, r))
		code := http.StatusOK
		if err != nil {
			code, body = http.StatusServiceUnavailable, adminapi.Failure{Error: err.Error()}
		}
		if f, ok := errors.AsType[*pageError](err); ok {
			code = f.code
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(body) // the client may be gone
	}
}
