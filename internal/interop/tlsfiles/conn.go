package tlsfiles

import (
	"crypto/tls"
	"fmt"
	"net"
)

// maxHandshakeBytes limits what a client may send without yielding application data. crypto/tls
// would buffer 256 KiB of certificates from any peer, during or after the handshake, using twice
// that in memory. Java allows 32 KiB.
const maxHandshakeBytes = 64 << 10

var errHandshakeTooLarge = fmt.Errorf("tls: the client sends more than %d KiB of handshake", maxHandshakeBytes>>10)

// Conn is the server side of a TLS connection. Only one goroutine may read from it.
type Conn struct {
	*tls.Conn
	below *counted
}

// Accept is tls.Server with a limit on the size of the client's handshake.
func Accept(nc net.Conn, c *tls.Config) Conn {
	below := &counted{Conn: nc}
	return Conn{tls.Server(below, c), below}
}

func (c Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.below.overhead = 0
	}
	return n, err
}

// counted wraps the raw connection to enforce maxHandshakeBytes.
type counted struct {
	net.Conn
	overhead int // bytes read since the last application data
}

func (c *counted) Read(b []byte) (int, error) {
	if c.overhead >= maxHandshakeBytes {
		return 0, errHandshakeTooLarge
	}
	n, err := c.Conn.Read(b)
	c.overhead += n
	return n, err
}
