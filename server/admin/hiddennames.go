package admin

import (
	"net"
	"net/http"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// Describe on the cluster reveals the name of every topic and group. User:ANONYMOUS gets that permission from
// allow.everyone.if.no.acl.found and User:*, although they are meant for clients that have passed a Kafka listener.

// CheckupPath is the route of `barnabas cluster doctor`. It omits hidden names instead of refusing the request,
// because the admin port has no Kerberos or OAuth login.
const CheckupPath = "/v1/checkup"

// hidesNamesFrom reports whether a response to this request must not name topics, groups or their clients.
func (c *Server) hidesNamesFrom(r *http.Request, who acl.Client) bool {
	if c.cfg.Access == nil || c.cfg.Access.Authorizer == nil {
		return false
	}
	isOnHost := comesFromThisMachine(r) && !isForwarded(r)
	if isOnHost || who.Principal != authorizer.Anonymous {
		return false
	}
	kafkaAuthenticates := c.cfg.Audience() == LocalPrograms
	if !kafkaAuthenticates {
		return false
	}
	a := c.cfg.Access.Authorizer
	rules := a.Rules(c.cfg.View())
	return a.HidesNames(rules, who) && !rules.AllowsByName(who, describeCluster(r))
}

// HiddenNamesRemedy tells an anonymous client at an IP address how to see the names.
func HiddenNamesRemedy(address string) string {
	allow := shell.Barnabas("acl allow", authorizer.Anonymous, "describe", "cluster").With("--host", address)
	return "use a password or a client certificate, connect from the node's host, or admit this address with " + allow.Code()
}

func (c *Server) refuseHiddenNames(w http.ResponseWriter, r *http.Request, who acl.Client) {
	c.refuse(w, r, http.StatusUnauthorized, "authentication required, because ACLs hide names that the response can contain: "+
		HiddenNamesRemedy(who.Host))
}

// nodeReasons are the reasons whose details describe only nodes. Those of any other can name a partition.
var nodeReasons = []string{
	"certificates", "cluster", "dns", "membership", "memory", "network", "overloaded disk", "ports", "quorum", "raft", "registration",
	display.ReasonConflict, display.ReasonExpired,
}

// ConcernsOnlyNodes reports whether the detail is free of the names of topics, groups and users.
func (r Reason) ConcernsOnlyNodes() bool { return slices.Contains(nodeReasons, r.Name) }

// withoutHiddenNames replaces the details that the sender of a public health check must not see.
// It checks credentials only if there is such a detail, so that a probe never waits for that.
func (c *Server) withoutHiddenNames(r *http.Request, reasons []Reason) []Reason {
	canName := func(why Reason) bool { return !why.ConcernsOnlyNodes() }
	anonymous := acl.Client{Principal: authorizer.Anonymous}
	anonymous.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
	if !slices.ContainsFunc(reasons, canName) || !c.hidesNamesFrom(r, anonymous) {
		return reasons
	}
	if who, err := c.client(r); err == nil && who != anonymous {
		return reasons
	}
	shown := slices.Clone(reasons)
	for i := range shown {
		if canName(shown[i]) {
			shown[i].Detail = "the details can contain names that ACLs hide: " + HiddenNamesRemedy(anonymous.Host)
		}
	}
	return shown
}
