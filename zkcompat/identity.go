package zkcompat

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// identity describes a connection's client. It is immutable: authentication replaces it.
type identity struct {
	acl.Client            // matched against Kafka ACLs
	authIDs    []jute.ACL // matched against znode ACLs; Perms is unused
	secure     bool       // connected over TLS
	super      bool       // authenticated as Config.SuperDigest
}

// matches reports whether a znode ACL entry applies to the client.
func (i *identity) matches(e jute.ACL) bool {
	switch e.Scheme {
	case "world":
		return true
	case "ip":
		return inNet(i.Host, e.ID)
	}
	return slices.Contains(i.authIDs, jute.ACL{Scheme: e.Scheme, ID: e.ID})
}

// inNet reports whether host matches expr, an IP address or a CIDR block.
func inNet(host, expr string) bool {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	if !strings.Contains(expr, "/") {
		other, err := netip.ParseAddr(expr)
		return err == nil && other.Unmap() == addr.Unmap()
	}
	net, err := netip.ParsePrefix(expr)
	return err == nil && (net.Contains(addr) || net.Contains(addr.Unmap()))
}
