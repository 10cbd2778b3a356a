// Package pages implements the web console, the browser equivalent of the CLI. Each page has a Go
// file and a template. Pages are rendered on the server, one script refreshes them, and nothing is
// loaded from another host.
//
// Pages holds the HTTP handlers, which reach the cluster through Node. A visit is one request, with
// its user (the visitor) and one immutable metadata view. A change is a form that modifies the
// cluster, and a list is a paginated table whose columns render cells. ask sends a Kafka request as
// the visitor. History and GuestBook record a node's load and clients. In routes and template
// names, "rights" means ACLs.
//
// Users have the same permissions as on the Kafka port: requests to brokers carry their principal,
// and pages check ACLs before showing metadata directly.
//
// Handlers run concurrently. Expensive pages and downloads have concurrency limits to bound memory.
package pages

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Node is the console's interface to the local node and the cluster.
type Node interface {
	View() *state.View
	Self() id.BrokerID // id.NoBroker until this node is a broker
	// Ask sends a Kafka request to a broker, authorized as who.
	Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error)
	// Reports returns the health of this node and of all live and fenced brokers.
	Reports(ctx context.Context) []Report
	// Histories returns each live broker's samples for a topic or group.
	Histories(ctx context.Context, of Subject) [][]Sample
	// Clients returns the connected clients, and the brokers that did not report theirs.
	Clients(ctx context.Context) (all []Client, silent []id.BrokerID)
	// Guests returns the client histories of the live brokers.
	Guests(ctx context.Context) []Guest
	// Decode converts a key or value of a schema subject, such as orders-value, to JSON. It returns
	// nil if there is no schema.
	Decode(ctx context.Context, subject string, p []byte) ([]byte, error)
	// Watching returns each broker's ZooKeeper watches on path.
	Watching(ctx context.Context, path string) []Watching
	// SkipsACL reports whether znode ACL checks are disabled.
	SkipsACL() bool
}

// Client identifies a connected client. ID and Library are self-reported.
type Client struct {
	ID, Host string
	Library  string // name and version; empty if not reported
	Old      string // requests that Apache Kafka 4 does not serve; "": there was none
}

// Report describes one node's health and resources.
type Report struct {
	Broker  id.BrokerID // id.NoBroker until the node is a broker
	Silent  bool        // the node did not respond
	Serves  bool
	Reasons []console.Reason // why it is not ready, or degraded
	Free    int64            // bytes on all of its disks; -1: unknown
	History []Sample
	Disks   []Disk
	Clock   int64  // time of the report in Unix milliseconds; 0 from older builds
	Files   int    // open file limit; 0 if unknown
	Removed string // why it was removed from the cluster; empty for a member

	Warnings []string // settings that are not in force, each with its remedy
	Withheld []string // partitions that a rebalance gate is withholding, with the remedy
	OldFiles string   // the disk space that an unfinished migration holds, with the remedy

	UncoveredHosts []string // the listeners whose certificate does not cover their advertised host

	MaxMetadata, MaxZnodes int // limits on client-created bytes; 0 if unlimited or unknown

	Limits []usage.Limit // supersedes MaxMetadata and MaxZnodes; nil from older builds
}

// Disk is one of log.dirs.
type Disk struct {
	Dir         string
	Total, Free int64 // bytes in total and available for records; -1 if unknown
}

// page binds a route to a template and the function that supplies its data.
type page struct {
	pattern string
	name    string // of its template
	show    func(*visit) (title string, body any, err error)
}

var all = []page{
	clusterPage, brokerPage, groupsPage, groupPage, topicsPage,
	topicPage, recordsPage, valuePage, transactionsPage, mirrorsPage,
	mirrorPage, backupPage, clientsPage, usersPage, aclsPage,
	quotasPage, limitsPage, zookeeperPage,
}

//go:embed *.html assets
var files embed.FS

// Pages implements console.Pages.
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

var _ console.Pages = (*Pages)(nil)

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
	for _, name := range append(names(), "change", "refused") {
		p.templates[name] = template.Must(template.Must(frame.Clone()).ParseFS(files, name+".html"))
	}
	return p
}

func names() (out []string) {
	for _, pg := range all {
		out = append(out, pg.name)
	}
	return out
}

// Pages returns the page handlers by route pattern.
func (p *Pages) Pages() map[string]http.HandlerFunc {
	out := map[string]http.HandlerFunc{}
	for _, pg := range all {
		out[pg.pattern] = func(w http.ResponseWriter, r *http.Request) { p.serve(pg, w, r) }
	}
	out["GET /v1/checkup"] = p.checkup
	return out
}

// visit is one request for a page.
type visit struct {
	*http.Request
	console.Visitor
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

func (p *Pages) serve(pg page, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	v := p.visit(ctx, r)
	if pg.pattern == recordsPage.pattern && r.URL.Query().Has("download") { // before its first read, which takes memory too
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

func (p *Pages) visit(ctx context.Context, r *http.Request) *visit {
	return &visit{
		Request:    r.WithContext(ctx),
		Visitor:    console.VisitorOf(r),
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

// renderError renders an error page, with status 503 unless err is a pageError.
func (p *Pages) renderError(w http.ResponseWriter, r *http.Request, err error) {
	f := &pageError{code: http.StatusServiceUnavailable, title: "Temporarily unavailable", text: err.Error()}
	errors.As(err, &f)
	p.render(w, r, f.code, "refused", f.title, f.text)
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

// Refuse implements console.Pages.
func (p *Pages) Refuse(w http.ResponseWriter, r *http.Request, code int, why string) {
	title := "Access denied"
	switch code {
	case http.StatusUnauthorized:
		title = "Authentication required"
	case http.StatusRequestEntityTooLarge:
		title = "The record is too large"
	}
	p.render(w, r, code, "refused", title, why)
}

// frame is the template data of the layout around every page.
type frame struct {
	Title   string
	Body    any
	Tabs    []entry
	Pages   []entry // of the current tab, if it has several
	Self    id.BrokerID
	Others  []other
	Changes bool // changes are enabled on this node
	Final   bool // access was denied, so stop refreshing; a missing page may still appear during startup
}

// other links to another node's console.
type other struct {
	Broker id.BrokerID
	Link   string
}

// partHeader asks for the page without its frame.
const partHeader = "Barnabas-Part"

func (p *Pages) render(w http.ResponseWriter, r *http.Request, code int, name, title string, body any) {
	top, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if top == "brokers" {
		top = ""
	}
	f, part := frame{Title: title, Body: body, Self: p.node.Self(), Changes: !p.readOnly, Final: code == http.StatusUnauthorized || code == http.StatusForbidden}, "main"
	if r.Header.Get(partHeader) == "" {
		part = "frame"
		f.Tabs, f.Pages = navigationAt("/" + top)
		if code != http.StatusUnauthorized && code != http.StatusForbidden { // hide the topology from unauthorized clients
			f.Others = others(p.node.View(), f.Self, r.URL.EscapedPath())
		}
	}
	var b bytes.Buffer
	if err := p.templates[name].ExecuteTemplate(&b, part, f); err != nil {
		p.log.Error("console: failed to render a page", "page", name, "error", err)
		http.Error(w, "failed to render this page: see the node's log", http.StatusInternalServerError)
		return
	}
	setSecurityHeaders(w.Header())
	if r.Header.Get("Sec-Fetch-Site") != "" { // sent by https and to localhost alone: elsewhere browsers ignore this policy, and log an error
		w.Header().Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("ETag", tag(b.Bytes()))
	if code == http.StatusOK && r.Header.Get("If-None-Match") == tag(b.Bytes()) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	w.WriteHeader(code)
	_, _ = w.Write(b.Bytes()) // the client may be gone
}

// others are the consoles of the other live brokers, for when this node dies.
func others(v *state.View, self id.BrokerID, path string) (out []other) {
	for _, b := range v.LiveBrokers() {
		if b.ID != self && b.Admin.Port > 0 {
			out = append(out, other{b.ID, "//" + address(b.Admin) + path})
		}
	}
	return out
}

// setSecurityHeaders forbids foreign scripts, requests to other hosts, and framing.
func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "+
		"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
}

func tag(b []byte) string {
	sum := sha256.Sum256(b)
	return `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
}

// asset returns a static file's URL, with a content hash for cache busting.
func asset(name string) (string, error) {
	b, err := files.ReadFile("assets/" + name)
	return "/assets/" + name + "?" + strings.Trim(tag(b), `"`), err
}

// Files implements console.Pages.
func (p *Pages) Files() http.Handler {
	assets, err := fs.Sub(files, "assets")
	if err != nil {
		panic(err) // it is part of the binary
	}
	serve := http.StripPrefix("/assets/", http.FileServerFS(assets))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		serve.ServeHTTP(w, r)
	})
}
