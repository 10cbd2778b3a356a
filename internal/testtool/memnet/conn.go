package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
)

// window is how much unread data blocks a writer, like the socket buffers of both ends.
const window = 1 << 20

// largestPacket splits long writes, so that they arrive gradually on a slow link.
const largestPacket = 16 << 10

// packet is data on its way. Without data it is the end of the stream.
type packet struct {
	data    []byte
	arrival time.Time
}

// conn is one end of a connection.
//
// Network.mu guards both ends. A write appends packets directly to the peer's inbox, each with its time of
// arrival, and a read waits for that time.
type conn struct {
	owner *Process
	addr  netip.AddrPort
	peer  *conn

	reader, writer waiter

	inbox          []packet
	queued         int       // bytes in inbox
	resetAt        time.Time // when RST arrives; zero if none is on its way
	idleAt         time.Time // when the last packet will have been transmitted
	unacknowledged bool      // data was sent while the peer's host was off
	closed         bool
	finished       bool // the end of the stream was sent
	aborts         bool // Close sends RST
}

func newConn(owner *Process, addr netip.AddrPort) *conn {
	c := &conn{owner: owner, addr: addr}
	owner.host.net.conns[c] = struct{}{}
	return c
}

// waiter is the goroutine that reads, or the one that writes. It sleeps on a single timer, so that
// a packet costs one wake-up, at its arrival.
type waiter struct {
	calling  sync.Mutex // held for a whole call
	deadline time.Time
	timer    *time.Timer
	asleep   bool
	alarm    time.Time // of the timer; zero if it is not set
}

// sleep releases the network until the deadline, the given time unless it is zero, or a wake-up.
func (w *waiter) sleep(p *Process, until time.Time) {
	if w.timer == nil {
		w.timer = time.NewTimer(time.Hour)
		w.timer.Stop()
	}
	w.asleep, w.alarm = true, time.Time{}
	w.wakeAt(until)
	w.wakeAt(w.deadline)
	p.host.net.mu.Unlock()
	<-w.timer.C
	p.enter()
	w.asleep = false
}

func (w *waiter) wakeAt(t time.Time) {
	if w.asleep && !t.IsZero() && (w.alarm.IsZero() || t.Before(w.alarm)) {
		w.alarm = t
		w.timer.Reset(time.Until(t))
	}
}

func (w *waiter) wake() { w.wakeAt(time.Now()) }

func isPast(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(b []byte) (int, error) {
	c.reader.calling.Lock()
	defer c.reader.calling.Unlock()
	defer c.owner.enter().Unlock()
	for {
		arrival := c.nextArrival()
		switch {
		case c.closed:
			return 0, c.fail("read", net.ErrClosed)
		case isPast(c.reader.deadline):
			return 0, c.fail("read", os.ErrDeadlineExceeded)
		case isPast(arrival):
			return c.take(b)
		case !arrival.IsZero():
			c.reader.sleep(c.owner, arrival)
		case isPast(c.resetAt):
			return 0, c.fail("read", os.NewSyscallError("read", syscall.ECONNRESET))
		default:
			c.reader.sleep(c.owner, c.resetAt)
		}
	}
}

// nextArrival returns zero if there is no packet, or if the link holds it back.
func (c *conn) nextArrival() time.Time {
	if len(c.inbox) == 0 {
		return time.Time{}
	}
	link := c.owner.host.net.links[direction{c.peer.owner.host, c.owner.host}]
	if link.Drops(len(c.inbox[0].data)) {
		return time.Time{}
	}
	return c.inbox[0].arrival
}

// take reads all packets that have arrived, as far as they fit.
func (c *conn) take(b []byte) (n int, err error) {
	if c.inbox[0].data == nil {
		return 0, io.EOF
	}
	for n < len(b) && isPast(c.nextArrival()) && c.inbox[0].data != nil {
		first := &c.inbox[0]
		copied := copy(b[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			*first = packet{}
			c.inbox = c.inbox[1:]
		}
	}
	c.queued -= n
	c.peer.writer.wake()
	return n, nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.writer.calling.Lock()
	defer c.writer.calling.Unlock()
	defer c.owner.enter().Unlock()
	for {
		switch free := window - c.peer.queued; {
		case c.closed:
			return n, c.fail("write", net.ErrClosed)
		case isPast(c.writer.deadline):
			return n, c.fail("write", os.ErrDeadlineExceeded)
		case c.finished || isPast(c.resetAt):
			return n, c.fail("write", os.NewSyscallError("write", syscall.EPIPE))
		case n == len(b):
			return n, nil
		case free > 0:
			data := bytes.Clone(b[n:min(len(b), n+free, n+largestPacket)])
			c.send(data)
			if n += len(data); n == len(b) {
				return n, nil
			}
		default:
			c.writer.sleep(c.owner, c.resetAt)
		}
	}
}

// send queues data for the peer, or the end of the stream if data is nil.
func (c *conn) send(data []byte) {
	here, there := c.owner.host, c.peer.owner.host
	latency := here.net.latency(here, there)
	switch {
	case here.off:
	case !c.peer.closed:
		busy := max(time.Until(c.idleAt), 0) + here.net.links[direction{here, there}].Transmission(len(data))
		c.idleAt = time.Now().Add(busy)
		arrival := c.idleAt.Add(latency)
		here.net.sent += len(data)
		c.peer.inbox = append(c.peer.inbox, packet{data, arrival})
		c.peer.queued += len(data)
		c.peer.reader.wakeAt(arrival)
	// The peer's socket is gone. A host that is off stays silent, and one that runs responds with RST.
	case there.off:
		c.unacknowledged = true
	case here.net.reachable(here, there):
		c.resetAfter(latency + here.net.latency(there, here))
	}
}

func (c *conn) resetAfter(d time.Duration) {
	if at := time.Now().Add(d); c.resetAt.IsZero() || at.Before(c.resetAt) {
		c.resetAt = at
		c.reader.wakeAt(at)
		c.writer.wakeAt(at)
	}
}

// CloseWrite ends the stream in one direction.
func (c *conn) CloseWrite() error {
	defer c.owner.enter().Unlock()
	c.finish()
	return nil
}

func (c *conn) finish() {
	if !c.finished {
		c.finished = true
		c.send(nil)
	}
}

func (c *conn) Close() error {
	defer c.owner.enter().Unlock()
	if c.closed {
		return c.fail("close", net.ErrClosed)
	}
	c.close()
	return nil
}

var _ netconn.LingeringConn = (*conn)(nil)

// SetLinger with 0 makes Close send RST instead of the end of the stream.
func (c *conn) SetLinger(seconds int) error {
	defer c.owner.enter().Unlock()
	c.aborts = seconds == 0
	return nil
}

// abort sends RST. That is not retransmitted, so behind a cut link the peer learns of it from its keepalive probes.
func (c *conn) abort() {
	here, there := c.owner.host, c.peer.owner.host
	switch {
	case here.off:
	case here.net.links[direction{here, there}].Cut:
		c.peer.resetAfter(keepAlive)
	default:
		c.peer.resetAfter(here.net.latency(here, there))
	}
}

func (c *conn) close() {
	switch {
	case isPast(c.resetAt): // a socket that was reset sends nothing more
	case c.aborts:
		c.abort()
	default:
		c.finish()
	}
	c.closed, c.inbox, c.queued = true, nil, 0
	delete(c.owner.host.net.conns, c)
	c.reader.wake()
	c.writer.wake()
	c.peer.writer.wake()
}

func (c *conn) setDeadline(t time.Time, waiters ...*waiter) error {
	defer c.owner.enter().Unlock()
	for _, w := range waiters {
		w.deadline = t
		w.wakeAt(t)
	}
	return nil
}

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.reader, &c.writer) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.reader) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writer) }
func (c *conn) LocalAddr() net.Addr                { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr               { return net.TCPAddrFromAddrPort(c.peer.addr) }
