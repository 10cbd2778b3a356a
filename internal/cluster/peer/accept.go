package peer

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// This file accepts connections on the inter-node port. The dialer sends a byte for the connection's kind, and a
// hello with its own Identity and the node that it wants. The response is a welcome, with this node's Identity or the
// reason for a refusal. A node is identified by its data directory, and an incarnation is one process on that
// directory. c.sockets has the connections whose handshake is unfinished, and c.acceptor the receivers of Raft and
// gossip connections.

func (c *Cluster) accept(ln net.Listener) {
	for {
		nc, err := ln.Accept()
		if err != nil {
			if c.ctx.Err() != nil {
				return
			}
			c.log.Error("cluster: accept failed; trying again in 50 ms", "addr", ln.Addr().String(), "error", err)
			select { // out of file descriptors: waiting is all that helps
			case <-time.After(50 * time.Millisecond):
			case <-c.ctx.Done():
				return
			}
			continue
		}
		c.mu.Lock()
		if c.stopped {
			c.mu.Unlock()
			nc.Close()
			continue
		}
		if len(c.sockets) >= maxHandshakes {
			c.dropSlowestLocked()
		}
		c.sockets[nc] = time.Now()
		c.mu.Unlock()
		c.wg.Go(func() { c.greet(nc) })
	}
}

// maxHandshakes limits the connections with an unfinished handshake. When a node starts, each other one dials a lane
// for each of its log directories.
const maxHandshakes = 256

// dropSlowestLocked closes the oldest unfinished handshake from the address that has the most. Real
// nodes finish in milliseconds, and unauthenticated clients must not lock them out.
func (c *Cluster) dropSlowestLocked() {
	has := map[netip.Addr]int{}
	for nc := range c.sockets {
		has[addressOf(nc)]++
	}
	var slowest net.Conn
	most := 0
	for nc, since := range c.sockets {
		if n := has[addressOf(nc)]; n > most || n == most && since.Before(c.sockets[slowest]) {
			slowest, most = nc, n
		}
	}
	delete(c.sockets, slowest)
	slowest.Close()
}

func addressOf(nc net.Conn) netip.Addr {
	tcp, _ := nc.RemoteAddr().(*net.TCPAddr)
	return tcp.AddrPort().Addr() // safe on a nil TCPAddr
}

var errNotYet = errors.New("not accepting connections yet")

// greet performs the server handshake, and dispatches the connection by its kind.
func (c *Cluster) greet(raw net.Conn) {
	nc, kind, peer, err := c.handshake(raw)
	c.mu.Lock()
	delete(c.sockets, raw)
	stopped := c.stopped
	accept := c.acceptor[kind]
	c.mu.Unlock()
	needsAcceptor := kind != kindRPC && kind != kindProbe && kind != kindJoin
	if err == nil && needsAcceptor && accept == nil {
		err = errors.New("no longer accepting connections of this type") // closed since the handshake
	}
	if err != nil || stopped {
		if err != nil && !stopped {
			c.logRefusal(nc, peer, err)
		}
		nc.Close()
		return
	}
	switch kind {
	case kindRPC:
		c.serve(nc, peer)
	case kindProbe, kindJoin:
		nc.Close()
	default:
		// A copy of a running member is always refused. A Raft stream must also come from a confirmed incarnation.
		if c.checkIncarnation(c.ctx, peer, kind == kindRaft) != nil { // the check logs it
			nc.Close()
			return
		}
		accept(nc, peer)
	}
}

// refusedPeer is the rate limit key of a refused connection: its host, and whether it identified
// itself as a node.
type refusedPeer struct {
	host string
	node bool
}

// logRefusal logs a refused connection, subject to the rate limit.
func (c *Cluster) logRefusal(nc net.Conn, peer Peer, err error) {
	isSelf := peer.Directory == c.cfg.Directory && peer.Incarnation == c.cfg.Incarnation
	if isSelf || errors.Is(err, errNotYet) || errors.Is(err, errLeft) { // normal during startup; the peer retries
		c.log.Debug("cluster: connection refused", "from", nc.RemoteAddr().String(), "directory", peer.Directory, "error", err)
		return
	}
	k := refusedPeer{host: nc.RemoteAddr().String(), node: peer.Directory != ""}
	if host, _, err := net.SplitHostPort(k.host); err == nil {
		k.host = host
	}
	c.refusalLog.Log(c.log, slog.LevelWarn, k, time.Now(), "cluster: connection refused",
		"from", nc.RemoteAddr().String(), "directory", peer.Directory, "error", err)
}

// handshake performs the server side of the handshake. The returned connection uses TLS if the
// dialer does. Except for a join, it succeeds only after three checks: receive enforces the plaintext
// policy and verifies the certificate chain, checkHello confirms that the dialer wants this node and
// cluster, and checkCertificate that the certificate supports the identity that it claims.
func (c *Cluster) handshake(raw net.Conn) (net.Conn, byte, Peer, error) {
	if err := raw.SetDeadline(time.Now().Add(5 * c.cfg.DialTimeout)); err != nil {
		return raw, 0, Peer{}, err
	}
	nc, kind, certificate, err := c.receive(raw)
	if err != nil {
		return nc, 0, Peer{}, err
	}
	switch kind {
	case kindRaft, kindRPC, kindPacket, kindStream, kindProbe:
	case kindJoin: // the dialer has no certificate yet; the join handler authenticates it
		return nc, kind, Peer{}, c.answerJoin(nc)
	default:
		return nc, 0, Peer{}, fmt.Errorf("unknown first byte 0x%02x: not a barnabas node", kind)
	}
	want, identity, status, err := readHello(nc)
	self := c.Self()
	if err == nil {
		var why string
		status, why = checkHello(self, kind, want, identity)
		if status == statusOK {
			status, why = c.checkCertificate(nc, kind, certificate, identity)
		}
		if status != statusOK {
			err = errors.New(why)
		} else if kind != kindRPC && kind != kindProbe && !c.accepts(kind) {
			status, err = statusNotServedHere, fmt.Errorf("%w of kind %q", errNotYet, kind)
		}
	}
	peer := peerOf(self, identity, certificate)
	// A member that expects another directory here suggests that this node has lost its data.
	dialerInCluster := identity.ClusterID != "" && identity.Directory != self.Directory
	if status == statusWrongPeer && dialerInCluster {
		c.sought.Store(&peer)
		c.recordMisdial(nc, identity.Directory)
	} else if status == statusWrongCluster {
		c.recordMisdial(nc, identity.Directory)
	}
	if err != nil {
		if status != statusOK { // a reason that the dialer can use
			err = errors.Join(err, writeWelcome(nc, status, []byte(err.Error())))
		}
		return nc, 0, peer, err
	}
	c.backoff.connected(identity)
	if err := writeWelcome(nc, statusOK, self.append(nil)); err != nil {
		return nc, 0, peer, err
	}
	return nc, kind, peer, nc.SetDeadline(time.Time{})
}

// peerOf describes the other end of a connection. certificate is nil unless one was verified.
func peerOf(self, claimed Identity, certificate *trust.Card) Peer {
	certified := certificate != nil
	return Peer{
		Identity:  claimed,
		Member:    isMember(self, claimed),
		Certified: certified,
		Expired:   certified && certificate.Expired,
	}
}

func (c *Cluster) accepts(kind byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acceptor[kind] != nil
}
