package admin

import (
	"net/http"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// Server.serveAndAudit logs each successful POST request. It passes a change in the request's context, through which
// the handler can add to that line, or check another permission of the same client.

// changeKey is the context key of a POST request's *change.
type changeKey struct{}

// change is who makes a request, and what its handler adds to the log line.
type change struct {
	who     acl.Client
	details []any // pairs of key and value
	dryRun  bool  // nothing was changed, so nothing is logged
}

// describeChange records what a request does, where its path does not show that.
func describeChange(r *http.Request, dryRun bool, details ...any) {
	if ch, ok := r.Context().Value(changeKey{}).(*change); ok {
		ch.dryRun, ch.details = dryRun, details
	}
}

// alsoAuthorized checks a permission that depends on the body of an authorized POST request. On
// failure it responds and returns false. Without an authorizer there are no ACLs to check.
func (c *Server) alsoAuthorized(w http.ResponseWriter, r *http.Request, need acl.Need) bool {
	if c.cfg.Access == nil || c.cfg.Access.Authorizer == nil {
		return true
	}
	who := r.Context().Value(changeKey{}).(*change).who
	if c.may(r, who, need) {
		return true
	}
	c.refuse(w, r, http.StatusForbidden, who.Principal+" lacks the permission "+clip(need.String()), "principal", who.Principal)
	return false
}
