package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// This file opens connections to other nodes. A node is identified by its data directory, and an incarnation is one
// process on that directory. The dialer sends a hello with the connection's kind, its own Identity and the directory
// that it wants, and the peer responds with a welcome that has its Identity. keys are this node's certificate and
// CAs, and a trust.Card is the identity in the peer's verified certificate.

// dial connects and performs the handshake, unless the peer keeps refusing (backoff.go). All errors wrap ErrUnreachable.
func (c *Cluster) dial(ctx context.Context, kind byte, addr string, want id.DirectoryID) (net.Conn, Peer, error) {
	keys := c.keys.Load()
	if awaitsCertificate := keys == nil && c.cfg.Closed; awaitsCertificate {
		return nil, Peer{}, unreachable(addr, errors.New("this node is waiting for its certificate"))
	}
	key := dialKey{addr, want, kind}
	if err := c.backoff.paused(key, time.Now()); err != nil {
		return nil, Peer{}, err
	}
	nc, peer, err := c.dialName(ctx, addr, want, func(ctx context.Context, addr string, mayBeFreed bool) (net.Conn, Peer, error) {
		nc, peer, err := c.dialAs(ctx, keys, kind, addr, want, mayBeFreed)
		// Anyone on the path can pretend to have no certificate, so the fallback to plaintext is allowed
		// only while the cluster is enabling TLS. errPlain implies that keys is not nil.
		if peerLacksCertificate := errors.Is(err, errPlain); peerLacksCertificate && keys.Plain == trust.PlainSpoken {
			return c.dialAs(ctx, nil, kind, addr, want, mayBeFreed)
		}
		return nc, peer, err
	})
	if err != nil {
		err = unreachable(addr, err)
	}
	if c.backoff.record(key, err, time.Now()); err != nil {
		return nil, Peer{}, err
	}
	c.backoff.connected(peer.Identity)
	if want != "" { // the wanted directory has responded at its address, which confirms this incarnation
		c.incarnations.confirm(peer.Identity)
	}
	return nc, peer, nil
}

// dialAs makes one attempt: over TLS with keys, or in plaintext if they are nil. mayBeFreed means that DNS no
// longer lists the address, so an unrelated node may have it (names.go).
func (c *Cluster) dialAs(
	ctx context.Context, keys *trust.Keys, kind byte, addr string, want id.DirectoryID, mayBeFreed bool,
) (net.Conn, Peer, error) {
	connect, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout)
	defer cancel()
	raw, err := c.cfg.Dial(connect, addr)
	if err != nil {
		return nil, Peer{}, connectError{err}
	}
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	nc, peer, err := c.clientHandshake(ctx, raw, keys, kind, want, mayBeFreed)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("no handshake response yet: %w", ctx.Err())
		} else if errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("no handshake response within %v: %w", c.cfg.DialTimeout, context.DeadlineExceeded)
		}
		return nil, Peer{}, err
	}
	_ = raw.SetDeadline(time.Time{}) // fails only if closed, which the next use reports
	return nc, peer, nil
}

// clientHandshake is the dialer's side of handshake. want is the expected directory, or "" for any.
// Each round trip gets its own DialTimeout.
func (c *Cluster) clientHandshake(
	ctx context.Context, nc net.Conn, keys *trust.Keys, kind byte, want id.DirectoryID, mayBeFreed bool,
) (net.Conn, Peer, error) {
	asked := want
	if mayBeFreed { // a new node that is asked for a member takes itself for that member (SoughtBy)
		asked = ""
	}
	self := c.Self()
	nextTrip := func() { _ = nc.SetDeadline(time.Now().Add(c.cfg.DialTimeout)) }
	var certificate *trust.Card
	if keys != nil {
		nextTrip()
		var err error
		if nc, certificate, err = c.secure(ctx, nc, keys, mayBeFreed); err != nil {
			if nc != nil && errors.Is(err, errPlain) { // lets a node with an empty directory record SoughtBy
				err = errors.Join(err, writeHello(nc, kind, asked, self))
			}
			return nil, Peer{}, err
		}
	}
	nextTrip()
	if err := writeHello(nc, kind, asked, self); err != nil {
		return nil, Peer{}, err
	}
	identity, err := readWelcome(nc)
	if err != nil {
		return nil, Peer{}, err
	}
	if want != "" && identity.Directory != want {
		return nil, Peer{}, fmt.Errorf("%w: wanted %s, found %s", ErrWrongPeer, want, identity.Directory)
	}
	if certificate != nil {
		if status, why := c.checkCertificate(nc, kind, certificate, identity); status != statusOK {
			return nil, Peer{}, fmt.Errorf("%w: %s is not trusted: %s", ErrHandshake, identity.Directory, why)
		}
	}
	return nc, peerOf(self, identity, certificate), nil
}

// Probe opens a fresh connection to the target and closes it. nil means only that something accepts and answers the
// handshake there. ErrRefused may come from a firewall; see ProbeExit.
func (c *Cluster) Probe(ctx context.Context, t Target) (Peer, error) {
	addr, dir, err := c.resolve(t)
	if err != nil {
		return Peer{}, err
	}
	if dir == c.cfg.Directory {
		return Peer{Identity: c.Self(), Member: true}, nil
	}
	nc, peer, err := c.dial(ctx, kindProbe, addr, dir)
	if err != nil {
		return Peer{}, err
	}
	nc.Close()
	return peer, nil
}
