package peer

import (
	"net"
	"net/netip"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Misdial is a refused connection from a node that expected another cluster or another data
// directory here. The dialer is not authenticated: report a Misdial, but never act on it.
type Misdial struct {
	From      netip.Addr
	Directory id.DirectoryID // as the dialer claims
	At        time.Time
}

// LastMisdial returns the most recent Misdial since the start, if there was one.
func (c *Cluster) LastMisdial() (Misdial, bool) {
	if m := c.misdial.Load(); m != nil {
		return *m, true
	}
	return Misdial{}, false
}

func (c *Cluster) recordMisdial(nc net.Conn, claimed id.DirectoryID) {
	c.misdial.Store(&Misdial{From: addressOf(nc).Unmap(), Directory: claimed, At: time.Now()})
}
