package admin

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Pages is the web console's user interface, implemented by server/console.
type Pages interface {
	// Pages returns the read-only handlers by URL pattern. Each applies the Visitor's permissions.
	Pages() map[string]http.HandlerFunc
	// Changes returns the handlers that modify the cluster, by URL pattern.
	Changes() map[string]http.HandlerFunc
	// Files serves the public static files under /assets/.
	Files() http.Handler
	// Refuse renders an error page for a rejected request.
	Refuse(w http.ResponseWriter, r *http.Request, code int, why string)
}

// Visitor is the client that requested a page.
type Visitor struct {
	acl.Client
	Authorizer *authorizer.Authorizer // nil allows everything
	// OnHost is true if the connection comes from the node's machine.
	OnHost bool
	// Forwarded is true if the request has the headers of a proxy.
	Forwarded bool
	// NamesHidden is true if the response must not name topics, groups or their clients. Only the
	// handler of CheckupPath gets such a visitor.
	NamesHidden bool
	// Refused logs why a page denied access.
	Refused func(why string)
}

// IsAnonymous reports whether the visitor has not authenticated.
func (v *Visitor) IsAnonymous() bool { return v.Principal == authorizer.Anonymous }

// May reports whether the visitor has a permission.
func (v *Visitor) May(view *state.View, need acl.Need) bool {
	return v.Authorizer == nil || v.Authorizer.Has(v.Authorizer.Rules(view), v.Client, need)
}

type visitorKey struct{}

// VisitorOf returns a request's Visitor. It panics outside the handlers of Pages.
func VisitorOf(r *http.Request) Visitor { return r.Context().Value(visitorKey{}).(Visitor) }

// readPage wraps a page handler and supplies its Visitor. With access control, it requires
// authentication unless anonymous clients may describe the cluster. An anonymous visitor must also
// be in Config.Audience.
func (c *Server) readPage(page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// The CLI reads pages under /v1/, and may use any host name. DNS rebinding needs a browser.
		isAPI := strings.HasPrefix(r.URL.Path, "/v1/")
		if fromCLI := isAPI && !isBrowser(r); !fromCLI && !c.allowsHost(r.Host) {
			c.refuseName(w, r)
			return
		}
		v := Visitor{Principal: authorizer.Anonymous, OnHost: comesFromThisMachine(r), Forwarded: isForwarded(r)}
		v.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
		if c.cfg.Access != nil {
			who, ok := c.identify(w, r)
			if !ok {
				return
			}
			if who.Principal == authorizer.Anonymous && !c.may(r, who, describeCluster(r)) {
				c.refuse(w, r, http.StatusUnauthorized,
					"authentication required: use a password, or a client certificate over HTTPS (--command-config on the command line)")
				return
			}
			v.Client, v.Authorizer = who, c.cfg.Access.Authorizer
		}
		needsAudience := !isAPI || r.URL.Path == adminapi.ChangesPath // the history has settings, ACLs and users
		if v.IsAnonymous() && needsAudience && !c.inAudience(r) {
			c.refuseOutsider(w, r)
			return
		}
		v.NamesHidden = c.hidesNamesFrom(r, v.Client)
		if v.NamesHidden && r.URL.Path != CheckupPath {
			c.refuseHiddenNames(w, r, v.Client)
			return
		}
		v.Refused = func(why string) { c.logRefusal(r, http.StatusForbidden, why, "principal", v.Principal) }
		page(w, r.WithContext(context.WithValue(r.Context(), visitorKey{}, v)))
	}
}

// withNotFoundPage gives a browser the console's own page for a URL without a route. A catch-all route would
// also change the responses to programs, which tell an unknown route from a wrong method.
func (c *Server) withNotFoundPage(mux *http.ServeMux) http.Handler {
	if c.cfg.Pages == nil {
		return mux
	}
	notFound := c.readPage(func(w http.ResponseWriter, r *http.Request) {
		c.cfg.Pages.Refuse(w, r, http.StatusNotFound, "The console has no page at this address.")
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && wantsHTML(r) && !strings.HasPrefix(r.URL.Path, "/v1/") {
			if _, pattern := mux.Handler(r); pattern == "" {
				notFound(w, r)
				return
			}
		}
		mux.ServeHTTP(w, r)
	})
}

func wantsHTML(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// changePage wraps a page that modifies the cluster. With access control, it rejects anonymous
// clients regardless of ACLs. It also rejects links from other sites, which could prefill a form.
func (c *Server) changePage(page http.HandlerFunc) http.HandlerFunc {
	named := c.readPage(func(w http.ResponseWriter, r *http.Request) {
		if c.cfg.Access != nil && VisitorOf(r).Principal == authorizer.Anonymous {
			c.refuse(w, r, http.StatusUnauthorized,
				"changes require authentication: use a password, or a client certificate over HTTPS (--command-config on the command line)")
			return
		}
		if isProduceForm(r) {
			if r.ContentLength > maxProduceForm {
				c.refuse(w, r, http.StatusRequestEntityTooLarge, "the form exceeds 1 MiB: use barnabas produce for larger records")
				return
			}
			if !readBody(w, r, maxProduceForm) {
				return
			}
		}
		v := VisitorOf(r)
		page(w, r.WithContext(author.WithKnown(r.Context(), author.New(author.Admin, v.Principal, v.Host, kafkaext.ConsoleID))))
	})
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case fromOtherSite(r):
			c.refuse(w, r, http.StatusForbidden, crossSiteRejected)
		case c.cfg.Access == nil && isForwarded(r):
			c.refuse(w, r, http.StatusForbidden, "changes through a proxy require authentication: configure SASL or client certificates")
		case !isMachine(r.Host) && !c.isClusterHost(r.Host):
			c.refuse(w, r, http.StatusForbidden,
				"to make changes, open the console at the node's IP address, localhost or a host in advertised.listeners, not "+clip(r.Host))
		default:
			named(w, r)
		}
	}
}
