package admin

import (
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides where a request comes from, and whether its Host header can be trusted.

// isLocalRequest reports whether a program on this machine sent the request to this node on its own
// behalf. A proxy or a web page may be relaying someone else's.
func (c *Server) isLocalRequest(r *http.Request) bool {
	isRelayed := r.Header.Get("Origin") != "" || isForwarded(r)
	return !isRelayed && c.namesThisNode(r) && comesFromThisMachine(r)
}

// namesThisNode checks the Host header. Browsers may use fewer names, because of DNS rebinding.
func (c *Server) namesThisNode(r *http.Request) bool {
	if isBrowser(r) {
		return isMachine(r.Host)
	}
	return isOwnName(r.Host) || c.isConfiguredName(r.Host)
}

// comesFromThisMachine reports whether the client's address is a loopback address, or the one that
// it connected to.
func comesFromThisMachine(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	client, _, err := net.SplitHostPort(r.RemoteAddr)
	if local == nil || err != nil {
		return false
	}
	host, _, err := net.SplitHostPort(local.String())
	ip := net.ParseIP(client)
	return err == nil && ip != nil && (ip.IsLoopback() || ip.Equal(net.ParseIP(host)))
}

// isConfiguredName reports whether a Host header names one of Config.OwnHosts.
func (c *Server) isConfiguredName(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return slices.ContainsFunc(c.cfg.OwnHosts, func(own string) bool { return strings.EqualFold(own, host) })
}

// isForwarded reports whether a request has a proxy's forwarding headers.
func isForwarded(r *http.Request) bool {
	return r.Header.Get("Forwarded") != "" || r.Header.Get("X-Forwarded-For") != "" || r.Header.Get("X-Real-IP") != ""
}

// isOwnName reports whether a Host header is an IP address or a name that an outside attacker
// cannot point at this machine. It prevents DNS rebinding, which would let a foreign site read
// responses.
func isOwnName(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return !strings.Contains(host, ".") || isMachine(host)
}

// isMachine accepts only localhost, IP addresses and this machine's host name. It is stricter than
// isOwnName, because an attacker on the local network can claim a name without a dot.
func isMachine(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	own, err := os.Hostname()
	return strings.EqualFold(host, "localhost") ||
		net.ParseIP(strings.Trim(host, "[]")) != nil ||
		err == nil && strings.EqualFold(host, own)
}

// allowsHost reports whether a Host header names this machine, a broker or a configured host. Any
// other name may be a DNS rebinding attack.
func (c *Server) allowsHost(host string) bool {
	return isOwnName(host) || c.isClusterHost(host)
}

func (c *Server) refuseName(w http.ResponseWriter, r *http.Request) {
	c.refuse(w, r, http.StatusForbidden, "unrecognized host name "+clip(r.Host)+
		": use the node's IP address or a host in advertised.listeners, or add the name to barnabas.console.hosts")
}

// isClusterHost reports whether a Host header names one of Config.Hosts, or a host that a broker advertises.
func (c *Server) isClusterHost(host string) bool {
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
