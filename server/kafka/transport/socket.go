package transport

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Socket is a client connection, with or without TLS.
type Socket struct {
	Conn         net.Conn        // plaintext
	Wire         net.Conn        // Conn, or the connection below TLS
	raw          syscall.RawConn // for sendfile; nil if unavailable
	writeTimeout time.Duration
	sending      atomic.Pointer[memory.Transfer] // the response being written, if it holds pool memory
}

// NewSocket wraps nc, in TLS unless secure is nil. Writes fail once the client has read nothing for writeTimeout.
func NewSocket(nc net.Conn, secure *tls.Config, writeTimeout time.Duration) *Socket {
	c := &Socket{Conn: nc, Wire: nc, writeTimeout: writeTimeout}
	if secure != nil {
		c.Conn = tlsfiles.Accept(retryingConn{nc, c}, secure)
	} else if s, ok := nc.(syscall.Conn); ok {
		c.raw, _ = s.SyscallConn() // fails only if already closed
	}
	return c
}

// SendsFiles reports whether responses may contain file ranges.
func (c *Socket) SendsFiles() bool { return c.raw != nil }

func (c *Socket) sendBuffers(b net.Buffers) error {
	if c.Conn != c.Wire {
		return c.sendRecords(b)
	}
	return c.send(func() (int, error) {
		if g, ok := c.Conn.(netconn.VectoredConn); ok {
			n, err := g.WriteBuffers(&b)
			return int(n), err
		}
		n, err := b.WriteTo(c.Conn)
		return int(n), err
	})
}

// send calls write, which must resume where it stopped, until everything is written. It returns a
// *Refusal if the client reads nothing for writeTimeout, or reads too slowly while others wait
// for pool memory.
func (c *Socket) send(write func() (int, error)) error {
	if c.Conn != c.Wire {
		_, err := write() // retryingConn retries below TLS
		return err
	}
	return c.sendWithRetry(write)
}

// sendWithRetry writes under short deadlines, and checks the client's progress after each. Only a response
// that holds pool memory can be too slow; otherwise all is nil. taken is when the client last accepted bytes.
func (c *Socket) sendWithRetry(write func() (int, error)) error {
	all, taken, look := c.sending.Load(), time.Now(), min(memory.ProgressInterval, c.writeTimeout)
	for !all.TooSlow() {
		_ = c.Wire.SetWriteDeadline(time.Now().Add(look))
		n, err := write()
		all.Advance(n)
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		now := time.Now()
		if n > 0 {
			taken = now
		}
		if waited := now.Sub(taken); waited >= c.writeTimeout {
			return Refuse("takes nothing", "the client has not read its responses for %v", waited.Round(time.Second/10))
		}
	}
	return Refuse("takes little", "the client reads its responses too slowly while the response memory pool is full")
}

// retryingConn sits below TLS and handles write deadlines itself, because one timed-out write
// permanently breaks a TLS connection.
type retryingConn struct {
	net.Conn
	c *Socket
}

func (p retryingConn) Write(b []byte) (written int, err error) {
	err = p.c.sendWithRetry(func() (int, error) {
		n, err := p.Conn.Write(b[written:])
		written += n
		return n, err
	})
	return written, err
}

func (retryingConn) SetWriteDeadline(time.Time) error { return nil }

// tlsRecord is the maximum payload of a TLS record.
const tlsRecord = 16 << 10

var recordWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tlsRecord) }}

// sendRecords coalesces small buffers, since each write produces its own TLS record.
func (c *Socket) sendRecords(b net.Buffers) error {
	to := recordWriters.Get().(*bufio.Writer)
	to.Reset(c.Conn)
	defer func() {
		to.Reset(nil) // the pool must not keep the connection alive
		recordWriters.Put(to)
	}()
	for _, piece := range b {
		if _, err := to.Write(piece); err != nil {
			return err
		}
	}
	return to.Flush()
}
