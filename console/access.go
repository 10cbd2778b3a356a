package console

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
)

// Health and metrics are for everybody. What shows more or changes something is for those who have the right to it, as on the Kafka port. Without an
// authorizer nobody has been given the cluster: who has logged in, or everybody if there are no logins, may look, and only programs on the node's own
// machine change things.

// Access is who may do what.
type Access struct {
	// Password says whether it is the user's. It may take some milliseconds of a processor.
	Password func(user, password string) bool
	// IsUser says whether somebody has the name. Only such names come into the log: another one may be a password. nil: nobody has.
	IsUser func(user string) bool
	// Names of clients with a certificate.
	Names authorizer.NameRule
	// Authorizer is that of the other ports; nil: there is none.
	Authorizer *authorizer.Authorizer
}

// wrongTakes is how long a wrong password keeps all others waiting. So strangers can try ten a second, and cost little.
const failedAuthDelay = 100 * time.Millisecond

var errPassword = errors.New("invalid user name or password")

// connKey finds a request's connection in its context.
type connKey struct{}

func withConn(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, nc)
}

// client is who asks: a name with its password counts before a certificate.
func (c *Console) client(r *http.Request) (acl.Client, error) {
	who := acl.Client{Principal: authorizer.Anonymous}
	who.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
	if user, password, given := r.BasicAuth(); given {
		for !isLocalRequest(r) { // one place in the queue for each address: else one of them could keep all others out
			mine := make(chan struct{})
			other, taken := c.waiting.LoadOrStore(who.Host, mine)
			if !taken {
				defer close(mine)
				defer c.waiting.Delete(who.Host)
				break
			}
			select {
			case <-other.(chan struct{}):
			case <-r.Context().Done():
				return who, r.Context().Err()
			}
		}
		select {
		case c.authSlot <- struct{}{}:
		case <-r.Context().Done():
			return who, r.Context().Err()
		}
		begun := time.Now()
		if !c.cfg.Access.Password(user, password) {
			time.Sleep(failedAuthDelay - time.Since(begun)) // its client too: the time of the check would tell him who is a user
			<-c.authSlot
			return who, errPassword
		}
		<-c.authSlot
		who.Principal = "User:" + user
		return who, nil
	}
	if nc, ok := r.Context().Value(connKey{}).(interface{ ConnectionState() tls.ConnectionState }); ok {
		if shown := nc.ConnectionState().PeerCertificates; len(shown) > 0 {
			name, err := authorizer.Certified(shown[0], c.cfg.Access.Names)
			if err != nil {
				return who, err
			}
			who.Principal = "User:" + name
		}
	}
	return who, nil
}

// may says whether a client has a right. Lists may let nobody in particular do something, but not from elsewhere.
func (c *Console) may(r *http.Request, who acl.Client, need acl.Need) bool {
	a, known := c.cfg.Access.Authorizer, who.Principal != authorizer.Anonymous
	if need.Operation == acl.Alter && (a == nil || !known) && !isLocalRequest(r) {
		return false
	}
	if a == nil {
		return known
	}
	return a.Has(a.Rules(c.cfg.View()), who, need)
}

const crossSiteRejected = "cross-site request rejected: open the console's address directly"

func fromOtherSite(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// isBrowser tells browsers from monitors and verbs, which may call a node by any name. Without TLS no Sec-Fetch-Site is sent. A site's script may change
// User-Agent in some browsers, and Accept-Language in all, but it cannot take a header away.
func isBrowser(r *http.Request) bool {
	return r.Header["Accept-Language"] != nil || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// forThose serves clients who have a right to something.
func (c *Console) authorized(need func(*http.Request) acl.Need, serve http.HandlerFunc) http.HandlerFunc {
	local := c.localOnly(serve)
	return func(w http.ResponseWriter, r *http.Request) {
		needs := need(r)
		if needs.Operation == acl.Alter && fromOtherSite(r) { // whatever the method: a profile costs time
			c.refuse(w, r, http.StatusForbidden, crossSiteRejected)
			return
		}
		if isBrowser(r) && !c.allowsHost(r.Host) {
			c.refuseName(w, r)
			return
		}
		if c.cfg.Access == nil {
			if needs.Operation == acl.Alter {
				local(w, r)
			} else {
				serve(w, r)
			}
			return
		}
		who, ok := c.identify(w, r)
		switch {
		case !ok:
		case c.may(r, who, needs):
			c.serve(w, r, who, serve)
		case who.Principal == authorizer.Anonymous:
			c.refuse(w, r, http.StatusUnauthorized, "authentication required, with the permission "+needs.String())
		default:
			c.refuse(w, r, http.StatusForbidden, who.Principal+" lacks the permission "+needs.String(), "principal", who.Principal)
		}
	}
}

// identify is client, and refuses who fails to show who he is.
func (c *Console) identify(w http.ResponseWriter, r *http.Request) (acl.Client, bool) {
	who, err := c.client(r)
	if err != nil {
		var named []any
		if user, _, _ := r.BasicAuth(); c.cfg.Access.IsUser != nil && c.cfg.Access.IsUser(user) {
			named = []any{"user", clip(user)}
		}
		c.refuse(w, r, http.StatusUnauthorized, err.Error(), named...)
	}
	return who, err == nil
}

// serve has the log say who changed what.
func (c *Console) serve(w http.ResponseWriter, r *http.Request, who acl.Client, serve http.HandlerFunc) {
	if r.Method != http.MethodPost {
		serve(w, r)
		return
	}
	answer := &statusRecorder{ResponseWriter: w, code: http.StatusOK}
	serve(answer, r)
	if answer.code == http.StatusOK {
		c.cfg.Log.Info("console: a client changed the cluster", "principal", who.Principal, "address", r.RemoteAddr, "path", r.URL.Path, "query", clip(r.URL.RawQuery))
	}
}

// answer remembers how a request ended.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

// Unwrap lets http.ResponseController reach the connection.
func (a *statusRecorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }

func (a *statusRecorder) WriteHeader(code int) {
	a.code = code
	a.ResponseWriter.WriteHeader(code)
}

// refusal is the kind of a line in the log.
type refusal struct {
	host string
	code int
}

func (c *Console) logRefusal(r *http.Request, code int, why string, args ...any) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.lines.Log(c.cfg.Log, slog.LevelWarn, refusal{host, code}, time.Now(), "console: not authorized",
		append(args, "address", r.RemoteAddr, "method", r.Method, "path", clip(r.URL.Path), "reason", why)...)
}

func (c *Console) refuse(w http.ResponseWriter, r *http.Request, code int, why string, args ...any) {
	c.logRefusal(r, code, why, args...)
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="barnabas", charset="UTF-8"`)
	}
	if c.cfg.Pages != nil && strings.Contains(r.Header.Get("Accept"), "text/html") {
		c.cfg.Pages.Refuse(w, r, code, why)
		return
	}
	reply(w, code, map[string]string{"error": why})
}

// clip keeps a line of the log short.
func clip(s string) string { return s[:min(len(s), 200)] }

// fromHere serves programs on this machine, no proxy and no browser. Whoever may run one there is trusted with the cluster.
func (c *Console) localOnly(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !isLocalRequest(r) {
			c.refuse(w, r, http.StatusForbidden, "this endpoint accepts only local requests: run the command on the node's host and connect to localhost")
			return
		}
		c.serve(w, r, acl.Client{Principal: authorizer.Anonymous}, serve)
	}
}

func isLocalRequest(r *http.Request) bool {
	if r.Header.Get("Origin") != "" || isForwarded(r) || !isOwnName(r.Host) || isBrowser(r) && !isMachine(r.Host) {
		return false
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	client, _, err := net.SplitHostPort(r.RemoteAddr)
	if local == nil || err != nil {
		return false
	}
	host, _, err := net.SplitHostPort(local.String())
	ip := net.ParseIP(client)
	return err == nil && ip != nil && (ip.IsLoopback() || ip.Equal(net.ParseIP(host)))
}

// isForwarded says that a proxy asks for somebody else.
func isForwarded(r *http.Request) bool {
	return r.Header.Get("Forwarded") != "" || r.Header.Get("X-Forwarded-For") != "" || r.Header.Get("X-Real-IP") != ""
}

// isOwnName says whether a client calls this machine by its address, or by a name that nobody elsewhere can give it. A browser here may be led to this port
// by the name of a stranger's site, which then reads the answer as its own.
func isOwnName(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return !strings.Contains(host, ".") || isMachine(host)
}

// isMachine is stricter: in the same network a stranger can give this machine a name without a dot.
func isMachine(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	own, err := os.Hostname()
	return strings.EqualFold(host, "localhost") || net.ParseIP(strings.Trim(host, "[]")) != nil || err == nil && strings.EqualFold(host, own)
}
