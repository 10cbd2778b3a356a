package tlsfiles

import (
	"crypto/tls"
	"net"
	"sync"
)

// Either returns ln for clients with TLS and without, as ZooKeeper's portUnification does. It is for protocols in which the client speaks first, and
// never begins with the byte that begins TLS. Readers get the error of a failed handshake; failed is for those who do not tell it. It may be nil.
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

// eitherConn looks at the first byte when it is read.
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

// Asked is that of the connection below, if it has one of a limited number of places.
func (c *eitherConn) Asked() {
	if place, ok := c.Conn.(interface{ Asked() }); ok {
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

// begunConn gives back the byte that was read.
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
