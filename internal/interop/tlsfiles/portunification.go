package tlsfiles

import (
	"crypto/tls"
	"net"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
)

// Either wraps ln to accept both TLS and plaintext, like ZooKeeper's portUnification. The client
// must send first, and its plaintext must not start with the TLS handshake byte. Handshake errors
// are returned by Read and also passed to failed, if not nil, for servers that do not log them.
func Either(ln net.Listener, secure *tls.Config, failed func(client net.Addr, err error)) net.Listener {
	if secure == nil {
		return ln
	}
	return either{ln, secure, failed}
}

type either struct {
	net.Listener
	secure *tls.Config
	failed func(net.Addr, error)
}

func (l either) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{Conn: nc, listener: l}, nil
}

// eitherConn detects TLS from the client's first byte, on the first Read or Write.
type eitherConn struct {
	net.Conn
	listener either
	once     sync.Once
	stream   net.Conn
	err      error
}

const handshakeRecord = 22

func (c *eitherConn) detect() {
	begun := &peekedConn{Conn: c.Conn}
	c.stream = begun
	if _, c.err = c.Conn.Read(begun.first[:]); c.err != nil || begun.first[0] != handshakeRecord {
		return
	}
	secure := Accept(begun, c.listener.secure)
	c.stream, c.err = secure, secure.Handshake()
	if c.err != nil && c.listener.failed != nil {
		c.listener.failed(c.RemoteAddr(), c.err)
	}
}

func (c *eitherConn) Read(b []byte) (int, error) {
	c.once.Do(c.detect)
	if c.err != nil {
		return 0, c.err
	}
	return c.stream.Read(b)
}

func (c *eitherConn) Write(b []byte) (int, error) {
	c.once.Do(c.detect)
	if c.err != nil {
		return 0, c.err
	}
	return c.stream.Write(b)
}

var (
	_ netconn.ReservingConn = (*eitherConn)(nil)
	_ netconn.TLSConn       = (*eitherConn)(nil)
)

// Asked forwards to the underlying connlimit connection, if there is one.
func (c *eitherConn) Asked() {
	if place, ok := c.Conn.(netconn.ReservingConn); ok {
		place.Asked()
	}
}

// ConnectionState is empty until something was read, and for a client without TLS.
func (c *eitherConn) ConnectionState() tls.ConnectionState {
	if secure, ok := c.stream.(Conn); ok {
		return secure.ConnectionState()
	}
	return tls.ConnectionState{}
}

// peekedConn replays the byte that detect consumed.
type peekedConn struct {
	net.Conn
	first [1]byte
	given bool
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if !c.given && len(b) > 0 {
		c.given = true
		return copy(b, c.first[:]), nil
	}
	return c.Conn.Read(b)
}
