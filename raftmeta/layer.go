package raftmeta

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// slowPeerLimit is how long past its deadline a response is awaited from a peer that responds to heartbeats.
const slowPeerLimit = 10 * time.Second

// trackedLayer closes every connection with the layer, so that no goroutine of raft's transport outlives it.
type trackedLayer struct {
	raft.StreamLayer
	muted func() bool // while true no request leaves this node; responses still do

	mu     sync.Mutex
	conns  map[*trackedConn]struct{}
	closed bool
	alive  map[raft.ServerAddress]time.Time // until when each peer counts as alive
}

type trackedConn struct {
	net.Conn
	l  *trackedLayer
	to raft.ServerAddress // empty for an accepted connection
}

// Write fails on a dialed connection while the layer is muted.
func (c *trackedConn) Write(b []byte) (int, error) {
	if c.to != "" && c.l.muted() {
		return 0, errWithdrawn
	}
	return c.Conn.Write(b)
}

// Read extends an expired deadline while the peer is alive: the response then waits for the peer's disk, not for the network.
func (c *trackedConn) Read(b []byte) (int, error) {
	var expired time.Time
	for {
		n, err := c.Conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		now, until := time.Now(), c.l.aliveUntil(c.to)
		if expired.IsZero() {
			expired = now
		}
		if !until.After(now) || now.Sub(expired) > slowPeerLimit || c.SetReadDeadline(until) != nil {
			return 0, err
		}
	}
}

func (l *trackedLayer) markAlive(peer raft.ServerAddress, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.alive[peer] = until
}

func (l *trackedLayer) aliveUntil(peer raft.ServerAddress) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.alive[peer]
}

func (c *trackedConn) Close() error {
	c.l.mu.Lock()
	delete(c.l.conns, c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}

func (l *trackedLayer) track(c net.Conn, to raft.ServerAddress, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	t := &trackedConn{c, l, to}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	l.conns[t] = struct{}{}
	return t, nil
}

func (l *trackedLayer) ended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// Accept implements net.Listener.
func (l *trackedLayer) Accept() (net.Conn, error) {
	c, err := l.StreamLayer.Accept()
	return l.track(c, "", err)
}

// Dial implements raft.StreamLayer.
func (l *trackedLayer) Dial(a raft.ServerAddress, d time.Duration) (net.Conn, error) {
	if l.muted() {
		return nil, errWithdrawn
	}
	c, err := l.StreamLayer.Dial(a, d)
	return l.track(c, a, err)
}

// Close implements net.Listener.
func (l *trackedLayer) Close() error {
	l.mu.Lock()
	again := l.closed
	l.closed = true
	conns := l.conns
	l.conns = map[*trackedConn]struct{}{}
	l.mu.Unlock()
	for c := range conns {
		_ = c.Conn.Close() // the peer may have closed it first
	}
	if again {
		return nil
	}
	return l.StreamLayer.Close()
}
