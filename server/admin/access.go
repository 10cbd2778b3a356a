package admin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// Health checks are public. Other endpoints require ACLs, as on the Kafka port. Without an
// authorizer, metrics are public, and any authenticated client may read the rest (or anyone, if
// authentication is off), but only programs on the node's own machine may make changes through the admin API.

// Access configures authentication and authorization.
type Access struct {
	// Password verifies a user's password. It may take milliseconds of CPU time.
	Password func(user, password string) bool
	// IsUser reports whether a user exists. Other names are not logged, since they may be mistyped
	// passwords. If it is nil, none are logged.
	IsUser func(user string) bool
	// Names maps client certificates to user names.
	Names authorizer.NameRule
	// Authorizer is shared with the other ports. It may be nil.
	Authorizer *authorizer.Authorizer
}

// failedAuthDelay is how long a wrong password blocks all other password checks. It limits guessing
// to ten attempts per second, which also bounds the CPU cost.
const failedAuthDelay = 100 * time.Millisecond

var errPassword = errors.New("invalid user name or password")

// connKey is the context key of a request's net.Conn.
type connKey struct{}

func withConn(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, nc)
}

// client authenticates a request. Basic authentication takes precedence over a client certificate.
func (c *Server) client(r *http.Request) (acl.Client, error) {
	who := acl.Client{Principal: authorizer.Anonymous}
	who.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
	if user, password, given := r.BasicAuth(); given {
		if err := c.checkPassword(r, who.Host, user, password); err != nil {
			return who, err
		}
		who.Principal = "User:" + user
		return who, nil
	}
	if nc, ok := r.Context().Value(connKey{}).(netconn.TLSConn); ok {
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

// checkPassword waits for a slot and verifies a password. Only one check runs at a time, and each
// remote host has at most one more in the queue, so that no host starves the others.
func (c *Server) checkPassword(r *http.Request, host, user, password string) error {
	ctx := r.Context()
	if !c.isLocalRequest(r) {
		release, err := c.awaitHostSlot(ctx, host)
		if err != nil {
			return err
		}
		defer release()
	}
	select {
	case c.authSlot <- struct{}{}:
		defer func() { <-c.authSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	begun := time.Now()
	if !c.cfg.Access.Password(user, password) {
		time.Sleep(failedAuthDelay - time.Since(begun)) // also hides the check's duration, which reveals whether the user exists
		return errPassword
	}
	return nil
}

// awaitHostSlot waits until no other password check from host is queued or running. The caller
// holds the slot until it calls release.
func (c *Server) awaitHostSlot(ctx context.Context, host string) (release func(), err error) {
	released := make(chan struct{})
	for {
		other, taken := c.pendingChecks.LoadOrStore(host, released)
		if !taken {
			return func() {
				c.pendingChecks.Delete(host)
				close(released)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// may reports whether a client has a permission. Anonymous changes must be local, even if ACLs
// allow them.
func (c *Server) may(r *http.Request, who acl.Client, need acl.Need) bool {
	a := c.cfg.Access.Authorizer
	isAuthenticated := who.Principal != authorizer.Anonymous
	mayChangeRemotely := a != nil && isAuthenticated
	if need.Operation == acl.Alter && !mayChangeRemotely && !c.isLocalRequest(r) {
		return false
	}
	if a == nil {
		return isAuthenticated
	}
	return a.Has(a.Rules(c.cfg.View()), who, need)
}

const crossSiteRejected = "cross-site request rejected: open the console's address directly"

func fromOtherSite(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// isBrowser distinguishes browsers from monitors and the CLI, which may use any host name. Browsers
// send no Sec-Fetch-Site without TLS. A script can change Accept-Language, and sometimes
// User-Agent, but cannot remove a header.
func isBrowser(r *http.Request) bool {
	return r.Header["Accept-Language"] != nil || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// authorized wraps an API handler with cross-site, host name and permission checks.
func (c *Server) authorized(need func(*http.Request) acl.Need, serve http.HandlerFunc) http.HandlerFunc {
	local := c.localOnly(serve)
	return func(w http.ResponseWriter, r *http.Request) {
		needs := need(r)
		if needs.Operation == acl.Alter && fromOtherSite(r) { // GET too: profiling is expensive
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
			if c.hidesNamesFrom(r, who) { // a response could name topics or groups that ACLs hide from it
				c.refuseHiddenNames(w, r, who)
				return
			}
			c.serveAndAudit(w, r, who, serve)
		case who.Principal == authorizer.Anonymous:
			c.refuse(w, r, http.StatusUnauthorized, "authentication required, with the permission "+needs.String())
		default:
			c.refuse(w, r, http.StatusForbidden, who.Principal+" lacks the permission "+needs.String(), "principal", who.Principal)
		}
	}
}

// publicWithoutAuthorizer is authorized if there is an authorizer, and otherwise serves everyone. The
// metrics use it because they name every topic and group. They are refused rather than filtered, because
// a failed scrape raises an alert, whereas a missing series silences one.
func (c *Server) publicWithoutAuthorizer(need func(*http.Request) acl.Need, serve http.HandlerFunc) http.HandlerFunc {
	if c.cfg.Access == nil || c.cfg.Access.Authorizer == nil {
		return serve
	}
	return c.authorized(need, serve)
}

// identify authenticates a request. On failure it responds with 401 and returns false.
func (c *Server) identify(w http.ResponseWriter, r *http.Request) (acl.Client, bool) {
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

// serveAndAudit runs a handler. It names the client of a POST as the author of its changes, and
// logs the request if it succeeds.
func (c *Server) serveAndAudit(w http.ResponseWriter, r *http.Request, who acl.Client, serve http.HandlerFunc) {
	if r.Method != http.MethodPost {
		serve(w, r)
		return
	}
	answer := &statusRecorder{ResponseWriter: w, code: http.StatusOK}
	ch := &change{who: who}
	ctx := author.WithKnown(r.Context(), author.New(author.Admin, who.Principal, remoteHost(r), ""))
	serve(answer, r.WithContext(context.WithValue(ctx, changeKey{}, ch)))
	if answer.code == http.StatusOK && !ch.dryRun {
		request := []any{"principal", who.Principal, "address", r.RemoteAddr, "path", r.URL.Path, "query", clip(r.URL.RawQuery)}
		c.cfg.Log.Info("console: a client changed the cluster", append(request, ch.details...)...)
	}
}

func remoteHost(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}

// statusRecorder records the status code of a response.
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

// refusal is the key by which log lines about rejected requests are rate-limited.
type refusal struct {
	host string
	code int
}

func (c *Server) logRefusal(r *http.Request, code int, why string, args ...any) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.logLimit.Log(c.cfg.Log, slog.LevelWarn, refusal{host, code}, time.Now(), "console: not authorized",
		append(args, "address", r.RemoteAddr, "method", r.Method, "path", clip(r.URL.Path), "reason", why)...)
}

func (c *Server) refuse(w http.ResponseWriter, r *http.Request, code int, why string, args ...any) {
	c.logRefusal(r, code, why, args...)
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="barnabas", charset="UTF-8"`)
	}
	if c.cfg.Pages != nil && wantsHTML(r) {
		c.cfg.Pages.Refuse(w, r, code, why)
		return
	}
	replyError(w, code, why)
}

// clip truncates client input for logs and messages.
func clip(s string) string { return s[:min(len(s), 200)] }

// localOnly accepts only programs on this machine, not proxies or pages in a browser. Anyone who
// can run a program here is trusted with the cluster.
func (c *Server) localOnly(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !c.isLocalRequest(r) {
			c.refuse(w, r, http.StatusForbidden,
				"this endpoint accepts only local requests: run the command on the node's host and connect to localhost")
			return
		}
		c.serveAndAudit(w, r, acl.Client{Principal: authorizer.Anonymous}, serve)
	}
}
