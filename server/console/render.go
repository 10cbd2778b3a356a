package console

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// frame is the template data of the layout around every page.
type frame struct {
	code     int // HTTP status
	template string

	Title string
	Body  any
	Notes []note // of an error page
	// Address replaces a POST request in the browser's history, so that a reload or the back button does not repeat it.
	Address string
	// Final stops the refresh of an error page. Other errors may pass, as a missing page may appear during startup.
	Final bool

	// renderFrame sets the rest.
	Tabs    []entry
	Pages   []entry // of the current tab, if it has several
	Self    id.BrokerID
	Others  []consoleLink
	Changes bool   // changes are enabled on this node
	Stale   string // why the page may be out of date, although this node responds
}

// consoleLink links to another node's console.
type consoleLink struct {
	Broker id.BrokerID
	Link   string
}

// partHeader asks for the page without its frame.
const partHeader = "Barnabas-Part"

// staleHeader carries frame.Stale to the refresh script.
const staleHeader = "Barnabas-Stale"

func (p *Pages) render(w http.ResponseWriter, r *http.Request, code int, name, title string, body any) {
	p.renderFrame(w, r, frame{code: code, template: name, Title: title, Body: body})
}

// renderFrame sends a page, inside the frame unless the refresh script asks only for the page.
func (p *Pages) renderFrame(w http.ResponseWriter, r *http.Request, f frame) {
	code, name := f.code, f.template
	top, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if top == "brokers" {
		top = ""
	}
	denied := code == http.StatusUnauthorized || code == http.StatusForbidden
	isPost := r.Method == http.MethodPost
	f.Self, f.Changes, f.Final = p.node.Self(), !p.readOnly, f.Final || denied || isPost
	if !isPost {
		f.Address = ""
	}
	if !denied && p.node.LacksQuorum() {
		f.Stale = "This node has no contact with the metadata quorum, so the page may be out of date."
		w.Header().Set(staleHeader, f.Stale)
	}
	part := "main"
	if r.Header.Get(partHeader) == "" {
		part = "frame"
		f.Tabs, f.Pages = navigationAt("/" + top)
		if !denied { // hide the topology from unauthorized clients
			f.Others = otherConsoles(p.node.View(), f.Self, r.URL.EscapedPath())
		}
	}
	var b bytes.Buffer
	if err := p.templates[name].ExecuteTemplate(&b, part, f); err != nil {
		p.log.Error("console: failed to render a page", "page", name, "error", err)
		http.Error(w, "failed to render this page: see the node's log", http.StatusInternalServerError)
		return
	}
	setSecurityHeaders(w.Header())
	// Browsers send Sec-Fetch-Site only over HTTPS and to localhost. Elsewhere they ignore this policy, and log an error.
	if r.Header.Get("Sec-Fetch-Site") != "" {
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

func (p *Pages) renderError(w http.ResponseWriter, r *http.Request, err error) {
	p.renderFrame(w, r, errorFrame(err))
}

// errorFrame returns an error page, with status 503 unless err is a pageError.
func errorFrame(err error) frame {
	e := &pageError{code: http.StatusServiceUnavailable, title: "Temporarily unavailable", text: explainUnavailable(err)}
	errors.As(err, &e)
	f := frame{code: e.code, template: "refused", Title: e.title, Body: e.text}
	if noted, ok := errors.AsType[*notedError](err); ok {
		f.Notes = noted.notes
	}
	return f
}

// explainUnavailable words an error for a visitor who does not know Kafka's error codes.
func explainUnavailable(err error) string {
	if unanswered, ok := errors.AsType[*requestError](err); ok && unanswered.of != id.NoBroker {
		return fmt.Sprintf("Broker %d did not respond (%v). The cluster page shows which nodes are down.", unanswered.of, unanswered.why)
	}
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return asSentence(err.Error())
	}
	switch code {
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress:
		return "The cluster has no group coordinator now. It needs a majority of the voters, and a few seconds after a failure. " +
			"The cluster page shows which nodes are down."
	}
	return asSentence(strings.Replace(err.Error(), code.Error(), code.Description, 1))
}

// Refuse implements admin.Pages.
func (p *Pages) Refuse(w http.ResponseWriter, r *http.Request, code int, why string) {
	title := "Access denied"
	switch code {
	case http.StatusUnauthorized:
		title = "Authentication required"
	case http.StatusNotFound:
		title = "Page not found"
	case http.StatusRequestEntityTooLarge:
		title = "The record is too large"
	}
	p.renderFrame(w, r, frame{code: code, template: "refused", Title: title, Body: why, Final: true})
}

// otherConsoles are the consoles of the other live brokers, for when this node dies.
func otherConsoles(v *state.View, self id.BrokerID, path string) (out []consoleLink) {
	for _, b := range v.LiveBrokers() {
		if b.ID != self && b.Admin.Port > 0 {
			out = append(out, consoleLink{b.ID, "//" + address(b.Admin) + path})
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

// tag returns the ETag of a response body.
func tag(b []byte) string {
	sum := sha256.Sum256(b)
	return `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
}

// asset returns a static file's URL, with a content hash for cache busting.
func asset(name string) (string, error) {
	b, err := files.ReadFile("assets/" + name)
	return "/assets/" + name + "?" + strings.Trim(tag(b), `"`), err
}

// Files implements admin.Pages.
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
