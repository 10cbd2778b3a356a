package faulttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// socketBuffer is the number of bytes that a connection accepts before the peer has read them.
const socketBuffer = 1 << 20

// link is the path from one node to another.
type link struct {
	down  bool          // data is held until the link is restored, as TCP would retransmit it
	delay time.Duration // in addition to a millisecond
	rate  int           // bytes per second and connection; 0 is unlimited
	mtu   int           // if positive, a larger packet is held like all data on a link that is down
}

func (l link) drops(bytes int) bool { return l.down || l.mtu > 0 && bytes > l.mtu }

func (l link) transmission(bytes int) time.Duration {
	if l.rate == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(l.rate)
}

func (l link) latency() time.Duration { return time.Millisecond + l.delay }

type route struct{ from, to id.DirectoryID }

type network struct {
	mu        sync.Mutex // guards all streams too
	links     map[route]link
	endpoints map[id.DirectoryID]*endpoint
	conns     map[*conn]bool
	sent      int // bytes on all connections

	unknownMethods sync.Map // calls that fail, as they do on an older release
}

func (n *network) set(from, to id.DirectoryID, l link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[route{from, to}] = l
}

func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
	for c := range n.conns {
		c.in.changed.Broadcast()
	}
}

// travel waits as long as a message needs. On a link that is down it waits for ctx.
func (n *network) travel(ctx context.Context, r route, bytes int) error {
	n.mu.Lock()
	l := n.links[r]
	n.mu.Unlock()
	var arrived <-chan time.Time
	if !l.drops(bytes) {
		arrived = time.After(l.latency() + l.transmission(bytes))
	}
	select {
	case <-arrived:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endpoint is the raft.StreamLayer and raftmeta.Peers of one process.
type endpoint struct {
	net      *network
	id       id.DirectoryID
	handlers map[string]raftmeta.Handler
	backlog  chan net.Conn
	alive    context.Context
	end      context.CancelFunc
}

func (e *endpoint) Network() string { return "memory" }
func (e *endpoint) String() string  { return string(e.id) }
func (e *endpoint) Addr() net.Addr  { return e }

func (e *endpoint) Accept() (net.Conn, error) {
	select {
	case c := <-e.backlog:
		return c, nil
	case <-e.alive.Done():
		return nil, net.ErrClosed
	}
}

func (e *endpoint) Close() error {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.end()
	for c := range e.net.conns {
		if c.owner == e {
			c.closeLocked()
		}
	}
	return nil
}

func (e *endpoint) reach(ctx context.Context, to id.DirectoryID, bytes int) (*endpoint, error) {
	if err := errors.Join(e.alive.Err(), e.net.travel(ctx, route{e.id, to}, bytes)); err != nil {
		return nil, err
	}
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	if peer := e.net.endpoints[to]; peer != nil && peer.alive.Err() == nil {
		return peer, nil
	}
	return nil, syscall.ECONNREFUSED
}

func (e *endpoint) Call(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	peer, err := e.reach(ctx, to, len(payload))
	if err != nil {
		return nil, err
	}
	if _, unknown := e.net.unknownMethods.Load(method); unknown {
		return nil, errors.New("no method " + method)
	}
	response, err := peer.handlers[method](ctx, e.id, payload)
	if err = errors.Join(err, peer.alive.Err(), e.net.travel(ctx, route{to, e.id}, len(response))); err != nil {
		return nil, errors.New(err.Error()) // error types do not cross the network
	}
	return response, nil
}

func (e *endpoint) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(e.alive, timeout)
	defer cancel()
	peer, err := e.reach(ctx, id.DirectoryID(to), 0)
	if err != nil {
		return nil, err
	}
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	if e.alive.Err() != nil || peer.alive.Err() != nil {
		return nil, syscall.ECONNRESET
	}
	out := &stream{route: route{e.id, peer.id}, changed: sync.NewCond(&e.net.mu)}
	in := &stream{route: route{peer.id, e.id}, changed: sync.NewCond(&e.net.mu)}
	client, server := &conn{owner: e, in: in, out: out}, &conn{owner: peer, in: out, out: in}
	e.net.conns[client], e.net.conns[server] = true, true
	peer.backlog <- server
	return client, nil
}

// stream is one direction of a connection.
type stream struct {
	route
	changed  *sync.Cond
	packets  []packet
	buffered int
	idleAt   time.Time // when the last packet has been transmitted
	ended    bool
}

type packet struct {
	data    []byte
	arrival time.Time
}

// wait returns after a change, or at the given time unless that is zero.
func (s *stream) wait(until time.Time) {
	if !until.IsZero() {
		defer time.AfterFunc(time.Until(until), func() {
			s.changed.L.Lock()
			defer s.changed.L.Unlock()
			s.changed.Broadcast()
		}).Stop()
	}
	s.changed.Wait()
}

type conn struct {
	owner    *endpoint
	in, out  *stream
	deadline time.Time
}

func (c *conn) check() error {
	switch {
	case c.out.ended:
		return net.ErrClosed
	case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Read(b []byte) (int, error) {
	n, s := c.owner.net, c.in
	n.mu.Lock()
	defer n.mu.Unlock()
	for c.check() == nil {
		until := c.deadline
		switch {
		case n.links[s.route].down:
		case len(s.packets) == 0 && s.ended:
			return 0, io.EOF
		case len(s.packets) == 0, n.links[s.route].drops(len(s.packets[0].data)):
		case !time.Now().Before(s.packets[0].arrival):
			p := &s.packets[0]
			size := copy(b, p.data)
			if p.data = p.data[size:]; len(p.data) == 0 {
				s.packets = s.packets[1:]
			}
			s.buffered -= size
			s.changed.Broadcast()
			return size, nil
		case until.IsZero() || s.packets[0].arrival.Before(until):
			until = s.packets[0].arrival
		}
		s.wait(until)
	}
	return 0, c.check()
}

func (c *conn) Write(b []byte) (written int, _ error) {
	n, s := c.owner.net, c.out
	n.mu.Lock()
	defer n.mu.Unlock()
	for data := range slices.Chunk(b, 16<<10) {
		for c.check() == nil && s.buffered >= socketBuffer {
			s.wait(c.deadline)
		}
		if err := c.check(); err != nil {
			return written, err
		}
		l := n.links[s.route]
		s.idleAt = time.Now().Add(max(time.Until(s.idleAt), 0) + l.transmission(len(data)))
		s.packets = append(s.packets, packet{bytes.Clone(data), s.idleAt.Add(l.latency())})
		s.buffered, n.sent, written = s.buffered+len(data), n.sent+len(data), written+len(data)
		s.changed.Broadcast()
	}
	return written, nil
}

func (c *conn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.out.ended = true
	delete(c.owner.net.conns, c)
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
}

func (c *conn) SetDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.deadline = t
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.SetDeadline(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.SetDeadline(t) }
func (c *conn) LocalAddr() net.Addr                { return c.owner }
func (c *conn) RemoteAddr() net.Addr               { return &endpoint{id: c.out.to} }
