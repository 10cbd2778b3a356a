// Package pages is the web console. It shows in a browser what the verbs of the command line tell, with the same rights. Each kind of page has a file and a
// template of its own. The server draws all of it; the one script fetches what has changed. Nothing comes from another host.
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
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Node is what the pages read.
type Node interface {
	View() *state.View
	Self() id.BrokerID // id.NoBroker: this node is none yet
	// Ask has a broker answer a request of Kafka's protocol, with the rights of the client.
	Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error)
	// Reports returns the health of this node and of all live and fenced brokers.
	Reports(ctx context.Context) []Report
	// Histories are what each live broker remembers of a topic or a group.
	Histories(ctx context.Context, of Subject) [][]Sample
	// Clients are those that are connected to any broker but the silent ones, which do not say who is.
	Clients(ctx context.Context) (all []Client, silent []id.BrokerID)
	// Guests are the clients that the live brokers remember.
	Guests(ctx context.Context) []Guest
	// Decode makes JSON of a key or a value of a subject, such as orders-value; nil: it has no schema.
	Decode(ctx context.Context, subject string, p []byte) ([]byte, error)
	// Watching is what ZooKeeper sessions wait for at a path, by broker.
	Watching(ctx context.Context, path string) []Watching
	// SkipsACL says that the lists of znodes keep nobody out.
	SkipsACL() bool
}

// Client is a program that is connected, as far as it says who it is.
type Client struct {
	ID, Host string
	Library  string // with its version; "": it does not say
	Old      string // requests that Apache Kafka 4 does not serve; "": there was none
}

// Report is what a node says of itself.
type Report struct {
	Broker  id.BrokerID // id.NoBroker: it is none yet
	Silent  bool        // it says nothing
	Serves  bool
	Reasons []console.Reason // why it does not serve, or should be looked at
	Free    int64            // bytes on all of its disks; -1: unknown
	History []Sample
	Disks   []Disk
	Clock   int64  // its wall clock when it said this, in milliseconds since 1970; 0: an older build, which does not say
	Files   int    // that it may have open; 0: unknown
	Removed string // why it is no member any more; "": it is one

	Warnings []string // settings that are not in force, each with its remedy
	Withheld []string // partitions that a rebalance gate is withholding, with the remedy
	OldFiles string   // the disk space that an unfinished migration holds, with the remedy

	MaxMetadata, MaxZnodes int // bytes that it lets clients make; 0: no limit, or unknown
}

// Disk is one of log.dirs.
type Disk struct {
	Dir         string
	Total, Free int64 // bytes, and how many of them records may take; -1: unknown
}

// page is one kind of page.
type page struct {
	pattern string
	name    string // of its template
	show    func(*visit) (title string, body any, err error)
}

var all = []page{clusterPage, brokerPage, groupsPage, groupPage, topicsPage, topicPage, recordsPage, valuePage, transactionsPage, mirrorsPage, mirrorPage, clientsPage, usersPage, aclsPage, quotasPage, zookeeperPage}

// entry is one of the navigation.
type entry struct{ Path, Title string }

var navigation = []entry{{"/", "Cluster"}, {"/groups", "Groups"}, {"/topics", "Topics"}, {"/transactions", "Transactions"}, {"/mirrors", "Mirrors"}, {"/clients", "Clients"}, {"/users", "Users"}, {"/rights", "ACLs"}, {"/quotas", "Quotas"},
	{"/zookeeper", "ZooKeeper"}}

//go:embed *.html assets
var files embed.FS

// Pages implements console.Pages.
type Pages struct {
	node      Node
	readOnly  bool
	log       *slog.Logger
	templates map[string]*template.Template

	heavy   semaphore // of visitors for whom records are unpacked, or all there are of something gone through
	values  semaphore // one: a value is read whole before it is known whether it has a place among the downloads
	exports downloaders

	searchStep time.Duration
}

var _ console.Pages = (*Pages)(nil)

// New reads the templates.
func New(node Node, readOnly bool, log *slog.Logger) *Pages {
	p := &Pages{node: node, readOnly: readOnly, log: log, templates: map[string]*template.Template{}, heavy: make(semaphore, maxHeavyRequests), values: make(semaphore, 1), searchStep: searchStep}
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

// Pages by their patterns.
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
	changes    bool // may be made here
	heavy      semaphore
	values     semaphore
	partitions int // about which brokers were asked

	searchStep time.Duration
	untimed    context.Context // the request's context without the page deadline, for downloads
}

// pauseHeader tells the script after how many seconds it asks again.
const pauseHeader = "Barnabas-Pause"

// pause is a second for each thousand partitions, so that an open page costs about the same whatever it adds up.
func (v *visit) pause() int { return min(max(v.partitions/1000, 2), 10) }

// places are for visitors who need much memory or time. The others wait.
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

// inTurn has the visitors of a page wait for a place.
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

// answerWait is how long other nodes may take for what a page shows.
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

// smallDownload is what all visitors may get at a time. A larger one counts as an export: it is held until its visitor has taken it.
const smallDownload = 1 << 20

// download is a body that a browser saves and never shows: clients have made what is in it.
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
	return &visit{Request: r.WithContext(ctx), Visitor: console.VisitorOf(r), node: p.node, view: p.node.View(), now: time.Now(), changes: !p.readOnly, heavy: p.heavy, values: p.values,
		searchStep: p.searchStep, untimed: r.Context()}
}

// explain says why there is no such page now.
func (p *Pages) renderError(w http.ResponseWriter, r *http.Request, err error) {
	f := &pageError{code: http.StatusServiceUnavailable, title: "Temporarily unavailable", text: err.Error()}
	errors.As(err, &f)
	p.render(w, r, f.code, "refused", f.title, f.text)
}

// may says whether the visitor has a right.
func (v *visit) may(op acl.Operation, typ kmsg.ACLResourceType, name string) bool {
	return v.May(v.view, acl.Need{Operation: op, Type: typ, Name: name})
}

func (v *visit) mayDescribeCluster() bool { return v.May(v.view, acl.OnCluster(acl.Describe)) }

// ask has a broker answer a request; R is the kind of its response.
func ask[R kmsg.Response](v *visit, at id.BrokerID, req kmsg.Request) (resp R, err error) {
	got, err := v.node.Ask(v.Context(), at, v.Client, req)
	if err != nil {
		return resp, &requestError{at, err}
	}
	return got.(R), nil
}

// silence is that of a broker that was asked.
type requestError struct {
	of  id.BrokerID
	why error
}

func (s *requestError) Error() string {
	return fmt.Sprintf("request to broker %d failed: %v", s.of, s.why)
}

// since says how long ago something was, by the wall clock.
func (v *visit) since(ms int64) string { return formatDuration(max(v.now.Sub(time.UnixMilli(ms)), 0)) }

// refusal is the error that a broker answered with, if any.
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

// fault is why a page cannot be shown.
type pageError struct {
	code        int
	title, text string
}

func (f *pageError) Error() string { return f.text }

// forbidden tells the visitor and the log which right is missing.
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

// frame is what surrounds a page.
type frame struct {
	Title      string
	Body       any
	Navigation []entry
	Here       string // the path of the entry to which the page belongs
	Self       id.BrokerID
	Others     []other
	Changes    bool // may be made here
	Final      bool // asking again is of no use, for want of a right; a page that is only missing may come while this node starts
}

// other is where another node has its console.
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
	f, part := frame{Title: title, Body: body, Navigation: navigation, Here: "/" + top, Self: p.node.Self(), Changes: !p.readOnly, Final: code == http.StatusUnauthorized || code == http.StatusForbidden}, "main"
	if r.Header.Get(partHeader) == "" {
		part = "frame"
		if code != http.StatusUnauthorized && code != http.StatusForbidden { // a stranger learns nothing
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

// guard keeps a page to itself: it runs no script but ours, asks no other host, and is shown in no other site's frame.
func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
}

func tag(b []byte) string {
	sum := sha256.Sum256(b)
	return `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
}

// asset is the address of a file, which changes with the file.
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
