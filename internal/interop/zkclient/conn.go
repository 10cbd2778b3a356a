package zkclient

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// wantedTimeout is the session timeout that an Ensemble asks for. It also limits a handshake and each write.
const wantedTimeout = 30 * time.Second

// Session is the state kept across reconnects. Resuming it stops the server from serving older
// data, and from applying a write of the old connection after one of the new.
type Session struct {
	ID       int64        // set by NewConn
	Zxid     atomic.Int64 // the last that was seen
	password []byte
	timeout  time.Duration // the one that is asked for
}

// NewSession returns a session that its first connection opens.
func NewSession(timeout time.Duration) *Session {
	return &Session{password: make([]byte, 16), timeout: timeout}
}

// ErrExpired means that the client must start a new session.
var ErrExpired = errors.New("the session has expired")

// Conn is a connection to one server. It is safe for concurrent use: requests are pipelined, and
// replies arrive in order.
type Conn struct {
	session     *Session
	nc          net.Conn
	in          *bufio.Reader
	onEvent     func(jute.Event) // called in order with the replies
	readTimeout time.Duration    // pings keep an idle connection within it

	// writeMu orders requests and is taken before mu. The reader never needs it: a server may stop
	// reading until its replies are consumed.
	writeMu sync.Mutex
	xid     int32

	mu      sync.Mutex
	waiting []waiter
	err     error // why it has ended
	ended   chan struct{}
}

type waiter struct {
	xid   int32
	reply chan<- Reply
}

// Request is the body of a request.
type Request interface{ Append(b []byte) []byte }

// Reply is a response without its header.
type Reply struct {
	Code jute.Code
	Body []byte
}

// NewConn opens or resumes a session on nc. It closes nc on failure.
func NewConn(ctx context.Context, nc net.Conn, s *Session, auth []jute.AuthRequest, onEvent func(jute.Event)) (*Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	defer stop()
	c := &Conn{
		session:     s,
		nc:          nc,
		in:          bufio.NewReaderSize(nc, 64<<10),
		onEvent:     onEvent,
		readTimeout: wantedTimeout,
		ended:       make(chan struct{}),
	}
	if err := c.handshake(auth); err != nil {
		_ = nc.Close()
		return nil, err
	}
	go c.read()
	go c.ping()
	return c, nil
}

func (c *Conn) handshake(auth []jute.AuthRequest) error {
	hello := jute.ConnectRequest{
		LastZxidSeen: c.session.Zxid.Load(),
		TimeoutMs:    int32(c.session.timeout.Milliseconds()),
		SessionID:    c.session.ID,
		Password:     c.session.password,
		HasReadOnly:  true,
	}
	if err := c.send(hello.Append); err != nil {
		return err
	}
	body, err := c.frame()
	if err != nil {
		return fmt.Errorf("no session: %w", err)
	}
	var welcome jute.ConnectResponse
	if err := welcome.Decode(body); err != nil {
		return fmt.Errorf("no session (%w): is that a ZooKeeper port?", err)
	}
	if welcome.TimeoutMs <= 0 {
		return ErrExpired
	}
	c.session.ID, c.session.password = welcome.SessionID, welcome.Password
	c.readTimeout = time.Duration(welcome.TimeoutMs) * time.Millisecond * 2 / 3
	for _, a := range auth {
		if err := c.send(func(b []byte) []byte {
			return a.Append(jute.RequestHeader{Xid: jute.XidAuth, Op: jute.OpAuth}.Append(b))
		}); err != nil {
			return err
		}
		if body, err = c.frame(); err != nil {
			return err
		}
		if h, _, err := jute.DecodeReply(body); err != nil || h.Err != jute.OK {
			return fmt.Errorf("%w: addauth %s: %v", ErrLogin, a.Scheme, h.Err)
		}
	}
	return nil
}

// ErrLogin means that the server rejected authentication. It is not retriable.
var ErrLogin = errors.New("ZooKeeper authentication failed")

func (c *Conn) send(body func([]byte) []byte) error {
	const chunkSize = 64 << 10
	b, start := jute.BeginFrame(nil)
	for chunk := range slices.Chunk(jute.EndFrame(body(b), start), chunkSize) { // a slow link only has to make progress
		_ = c.nc.SetWriteDeadline(time.Now().Add(wantedTimeout))
		if _, err := c.nc.Write(chunk); err != nil {
			return err
		}
		if len(chunk) == chunkSize { // a large request delays the pings, so the server is silent
			_ = c.nc.SetReadDeadline(time.Now().Add(c.readTimeout))
		}
	}
	return nil
}

// maxReply limits the size of a response. A list of children can exceed the limit on requests.
const maxReply = 1 << 30

// frame reads one frame. The timeout applies to each read, not to the whole frame.
func (c *Conn) frame() ([]byte, error) {
	var size [4]byte
	_ = c.nc.SetReadDeadline(time.Now().Add(c.readTimeout))
	if _, err := io.ReadFull(c.in, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxReply {
		return nil, fmt.Errorf("the server sent a frame of %d bytes: is that a ZooKeeper port?", n)
	}
	b := make([]byte, n)
	for have := 0; have < len(b); {
		_ = c.nc.SetReadDeadline(time.Now().Add(c.readTimeout))
		more, err := c.in.Read(b[have:])
		if err != nil {
			return nil, err
		}
		have += more
	}
	return b, nil
}

// read dispatches replies and watch events until the connection ends.
func (c *Conn) read() {
	for {
		body, err := c.frame()
		var h jute.ReplyHeader
		if err == nil {
			h, body, err = jute.DecodeReply(body)
		}
		if err != nil {
			c.end(fmt.Errorf("%s: %w", c.nc.RemoteAddr(), err))
			return
		}
		switch h.Xid {
		case jute.XidPing:
		case jute.XidEvent:
			var e jute.Event
			if e.Decode(body) == nil && c.onEvent != nil {
				c.onEvent(e)
			}
		default:
			c.mu.Lock()
			if len(c.waiting) == 0 || c.waiting[0].xid != h.Xid {
				c.mu.Unlock()
				c.end(fmt.Errorf("%s responded out of order", c.nc.RemoteAddr()))
				return
			}
			w := c.waiting[0]
			c.waiting = slices.Delete(c.waiting, 0, 1)
			c.mu.Unlock()
			c.session.Zxid.Store(max(c.session.Zxid.Load(), h.Zxid))
			w.reply <- Reply{h.Err, body}
		}
	}
}

func (c *Conn) ping() {
	beat := time.NewTicker(c.readTimeout / 3)
	defer beat.Stop()
	for {
		select {
		case <-c.ended:
			return
		case <-beat.C:
			c.writeMu.Lock()
			err := c.send(jute.RequestHeader{Xid: jute.XidPing, Op: jute.OpPing}.Append)
			c.writeMu.Unlock()
			if err != nil {
				c.end(err)
			}
		}
	}
}

// Ended is closed when the connection is lost.
func (c *Conn) Ended() <-chan struct{} { return c.ended }

func (c *Conn) end(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = why
		_ = c.nc.Close()
		close(c.ended)
	}
}

// Close ends the session too, so that the server does not wait for it.
func (c *Conn) Close() {
	c.writeMu.Lock()
	_ = c.send(jute.RequestHeader{Xid: c.xid + 1, Op: jute.OpClose}.Append)
	c.writeMu.Unlock()
	c.end(net.ErrClosed)
}

// Call sends a request and waits for its reply. An error means that the connection or ctx has
// ended, and leaves the outcome of a write unknown.
func (c *Conn) Call(ctx context.Context, op jute.Op, r Request) (Reply, error) {
	reply := make(chan Reply, 1)
	c.writeMu.Lock()
	c.xid++
	c.mu.Lock()
	err := c.err
	if err == nil {
		c.waiting = append(c.waiting, waiter{c.xid, reply})
	}
	c.mu.Unlock()
	if err == nil {
		err = c.send(func(b []byte) []byte { return r.Append(jute.RequestHeader{Xid: c.xid, Op: op}.Append(b)) })
	}
	c.writeMu.Unlock()
	if err != nil {
		c.end(err)
	}
	select {
	case a := <-reply:
		return a, nil
	case <-c.ended:
		return Reply{}, c.err
	case <-ctx.Done():
		return Reply{}, ctx.Err()
	}
}
