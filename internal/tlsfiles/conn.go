package tlsfiles

import (
	"crypto/tls"
	"fmt"
	"net"
)

// mostUnsaid is how much a client may send that is for TLS alone, before it says something through it. Go's TLS would keep 256 KiB of anybody's
// certificates, in the handshake and after it, and take twice that for them. Java's keeps 32 KiB.
const maxHandshakeBytes = 64 << 10

var errHandshakeTooLarge = fmt.Errorf("tls: the client sends more than %d KiB of handshake", maxHandshakeBytes>>10)

// Conn is a client's connection with TLS. One goroutine reads it.
type Conn struct {
	*tls.Conn
	below *counted
}

// Accept is tls.Server with a bound for what a stranger sends.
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

// counted is what TLS reads from.
type counted struct {
	net.Conn
	overhead int // bytes since TLS last gave something out
}

func (c *counted) Read(b []byte) (int, error) {
	if c.overhead >= maxHandshakeBytes {
		return 0, errHandshakeTooLarge
	}
	n, err := c.Conn.Read(b)
	c.overhead += n
	return n, err
}
