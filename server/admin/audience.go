package admin

import "net/http"

// Audience is the set of clients that may open the web console without authenticating. ACLs restrict
// it further. Of the admin API, which shows neither records nor the data of znodes, it covers only the history of changes.
type Audience uint8

// The audiences, from the widest to the narrowest.
const (
	// AnyHost is every client that reaches the port.
	AnyHost Audience = iota
	// ThisHost is every connection from the node's machine, including those of a proxy there.
	ThisHost
	// LocalPrograms is ThisHost without the requests that a proxy relays. It is the audience where
	// Kafka clients must authenticate.
	LocalPrograms
)

// inAudience reports whether an anonymous request may open a page.
func (c *Server) inAudience(r *http.Request) bool {
	switch c.cfg.Audience() {
	case ThisHost:
		return comesFromThisMachine(r)
	case LocalPrograms:
		return c.isLocalRequest(r)
	default:
		return true
	}
}

// refuseOutsider rejects an anonymous request that is not in the audience, and says how to get access.
func (c *Server) refuseOutsider(w http.ResponseWriter, r *http.Request) {
	const (
		rule     = "without authentication, the console opens only on the node's host: "
		remedies = "open it at localhost through an SSH tunnel, or set barnabas.console.anonymous=true " +
			"(in a container, BARNABAS_CONSOLE_ANONYMOUS=true) and restart the node to show records to everyone who reaches this port"
	)
	if c.cfg.Access == nil {
		c.refuse(w, r, http.StatusForbidden, rule+remedies)
		return
	}
	c.refuse(w, r, http.StatusUnauthorized, rule+"use a password or a client certificate, "+remedies)
}
