package console

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Pages are what a browser shows (console/pages).
type Pages interface {
	// Pages by their patterns. Each shows its visitor what he may see.
	Pages() map[string]http.HandlerFunc
	// Changes are the pages that change something, by their patterns.
	Changes() map[string]http.HandlerFunc
	// Files are what pages look like; everybody gets them, below /assets/.
	Files() http.Handler
	// Refuse tells a browser why it gets nothing.
	Refuse(w http.ResponseWriter, r *http.Request, code int, why string)
}

// Visitor is who looks at a page.
type Visitor struct {
	acl.Client
	Authorizer *authorizer.Authorizer // nil: he may see everything
	// Refused has the log say why a page refuses him.
	Refused func(why string)
}

// May says whether he has a right.
func (v *Visitor) May(view *state.View, need acl.Need) bool {
	return v.Authorizer == nil || v.Authorizer.Has(v.Authorizer.Rules(view), v.Client, need)
}

type visitorKey struct{}

// VisitorOf is who asks for a page.
func VisitorOf(r *http.Request) Visitor { return r.Context().Value(visitorKey{}).(Visitor) }

// forVisitors serves a page. Where there are logins, it is for those who have logged in, and for all if everybody may describe the cluster.
func (c *Console) readPage(page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if byVerb := strings.HasPrefix(r.URL.Path, "/v1/") && !isBrowser(r); !byVerb && !c.allowsHost(r.Host) {
			c.refuseName(w, r)
			return
		}
		v := Visitor{Client: acl.Client{Principal: authorizer.Anonymous}}
		v.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
		if c.cfg.Access != nil {
			who, ok := c.identify(w, r)
			if !ok {
				return
			}
			if who.Principal == authorizer.Anonymous && !c.may(r, who, describeCluster(r)) {
				c.refuse(w, r, http.StatusUnauthorized, "authentication required: use a password, or a client certificate over HTTPS (--command-config on the command line)")
				return
			}
			v.Client, v.Authorizer = who, c.cfg.Access.Authorizer
		}
		v.Refused = func(why string) { c.logRefusal(r, http.StatusForbidden, why, "principal", v.Principal) }
		page(w, r.WithContext(context.WithValue(r.Context(), visitorKey{}, v)))
	}
}

// forChangers serves a page that changes something. Where there are logins, nobody does so without a name, whatever the lists let everybody do; and no other
// site leads there, with a form that it has filled in.
func (c *Console) changePage(page http.HandlerFunc) http.HandlerFunc {
	named := c.readPage(func(w http.ResponseWriter, r *http.Request) {
		if c.cfg.Access != nil && VisitorOf(r).Principal == authorizer.Anonymous {
			c.refuse(w, r, http.StatusUnauthorized, "changes require authentication: use a password, or a client certificate over HTTPS (--command-config on the command line)")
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
		page(w, r)
	})
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case fromOtherSite(r):
			c.refuse(w, r, http.StatusForbidden, crossSiteRejected)
		case c.cfg.Access == nil && isForwarded(r):
			c.refuse(w, r, http.StatusForbidden, "changes through a proxy require authentication: configure SASL or client certificates")
		case !isMachine(r.Host) && !c.isBroker(r.Host):
			c.refuse(w, r, http.StatusForbidden, "to make changes, open the console at the node's IP address, localhost or a host in advertised.listeners, not "+clip(r.Host))
		default:
			named(w, r)
		}
	}
}

// goesBy says whether a browser calls this node by a name of its own, or by one that brokers tell their clients. Any other may be a stranger's, whose site
// would then read the answer.
func (c *Console) allowsHost(host string) bool {
	return isOwnName(host) || c.isBroker(host)
}

func (c *Console) refuseName(w http.ResponseWriter, r *http.Request) {
	c.refuse(w, r, http.StatusForbidden, "unrecognized host name "+clip(r.Host)+": use the node's IP address or a host in advertised.listeners, or add the name to barnabas.console.hosts")
}

func (c *Console) isBroker(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	known := slices.ContainsFunc(c.cfg.Hosts, func(name string) bool { return strings.EqualFold(name, host) })
	c.cfg.View().Brokers(func(b *state.Broker) bool {
		for _, p := range append([]state.Endpoint{b.Admin, b.Cluster}, b.Endpoints...) {
			known = known || strings.EqualFold(p.Host, host)
		}
		return !known
	})
	return known
}
