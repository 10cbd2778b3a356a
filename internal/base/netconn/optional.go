// Package netconn declares the capabilities that only some network connections have, and that a type
// assertion finds. A failed assertion turns a feature off without an error, so each implementation has a
// compile-time check against the declaration here.
//
// A slot is a connection's place under a connection limit (package connlimit).
package netconn

import (
	"crypto/tls"
	"net"
)

// ReservingConn is a connection that keeps its slot under a connection limit once it has sent a request.
type ReservingConn interface{ Asked() }

// IdentifiedConn is a connection whose slot counts towards the share of a client.
type IdentifiedConn interface{ Identify(client string) }

// LingeringConn is a connection with the socket option SO_LINGER.
type LingeringConn interface{ SetLinger(seconds int) error }

// BufferedConn is a connection with adjustable socket buffers.
type BufferedConn interface {
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

// VectoredConn is a connection that can write several buffers in one call.
type VectoredConn interface {
	WriteBuffers(b *net.Buffers) (int64, error)
}

// TLSConn is a connection that may have completed a TLS handshake.
type TLSConn interface{ ConnectionState() tls.ConnectionState }

var (
	_ LingeringConn = (*net.TCPConn)(nil)
	_ BufferedConn  = (*net.TCPConn)(nil)
	_ TLSConn       = (*tls.Conn)(nil)
)
