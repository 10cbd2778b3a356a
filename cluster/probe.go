package cluster

import (
	"context"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// errFirewalled replaces ErrRefused while the peer's process must still be running.
var errFirewalled = errors.New("its port refuses new connections, but its own are still open; check for a firewall")

// Probe opens a fresh connection to the target and closes it. ErrRefused proves that the process is dead; nil means only
// that something accepts and answers the handshake there; everything else proves nothing.
func (c *Cluster) Probe(ctx context.Context, t Target) (Peer, error) {
	addr, dir, err := c.resolve(t)
	if err != nil {
		return Peer{}, err
	}
	if dir == c.cfg.Directory {
		return Peer{Identity: c.Self(), Member: true}, nil
	}
	nc, peer, err := c.dial(ctx, kindProbe, addr, dir)
	if errors.Is(err, ErrRefused) && c.isConnectedFrom(dir) {
		return Peer{}, unreachable(addr, errFirewalled)
	}
	if err != nil {
		return Peer{}, err
	}
	nc.Close()
	return peer, nil
}

// isConnectedFrom reports whether a member's current process has an open RPC connection to this node.
//
// The kernel closes all connections of a process that exits. A firewall resets at most the end that
// sends a packet, and this node sends nothing but replies on an incoming connection.
func (c *Cluster) isConnectedFrom(member id.DirectoryID) bool {
	for _, peer := range c.callers() {
		if peer.Directory == member && c.incarnations.accepts(incarnation{peer.Directory, peer.Incarnation}) {
			return true
		}
	}
	return false
}

// callers returns the peers of the open incoming RPC connections. One that has ended stays in c.served
// until its handlers return, which a hung disk can delay.
func (c *Cluster) callers() (peers []Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.served {
		if s.conn.cause() == nil {
			peers = append(peers, s.currentPeer())
		}
	}
	return peers
}
