// Package optional declares the capabilities that one package finds in a value of another by a type
// assertion. A released interface cannot gain methods, and a failed assertion turns a feature off without an
// error. Each implementation therefore has a compile-time check against the declaration here.
//
// A capability that needs the types of a feature is declared beside those types.
package optional

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// BacklogPeers are partition.Peers with a second connection for the fetches of replicas that catch up.
type BacklogPeers interface {
	CallBacklog(ctx context.Context, to id.BrokerID, method string, payload []byte) ([]byte, error)
}

// ProbingPeers are raftmeta.Peers that can keep calls apart, because a large one on a bad link blocks
// its connection. CallProbe shares a connection with small calls only, and CallOnce with none.
type ProbingPeers interface {
	CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
	CallOnce(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
}

// Borrower is a partition.Memory whose response can refer to buffers that it does not own.
type Borrower interface {
	// Borrow calls release after the response is sent, or on Drop.
	Borrow(release func())
}

// SettingComparer is a pages.Node that can compare the settings of all running nodes.
type SettingComparer interface {
	// SettingDifferences maps each key on which they disagree to a description of the values.
	SettingDifferences(ctx context.Context) map[string]string
}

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
