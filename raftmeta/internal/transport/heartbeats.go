package transport

import (
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// The library takes an idle connection from its pool for each request, and dials if there is none. A heartbeat
// that has to dial takes up to four round trips instead of one, which on a slow link outlasts the leader's lease.
// Heartbeats therefore have a pool of their own, from which no other request can take their connection.

// heartbeatPool is how many idle connections that pool keeps to each peer. Raft sends a peer one heartbeat at a time.
const heartbeatPool = 1

// dialOnlyLayer is the stream layer of that pool. It leaves inbound connections, and closing, to the shared layer.
type dialOnlyLayer struct {
	*streamLayer
	closed chan struct{}
}

// Accept implements net.Listener. It waits until Close.
func (l dialOnlyLayer) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

// Close implements net.Listener. The library calls it only once.
func (l dialOnlyLayer) Close() error {
	close(l.closed)
	return nil
}

// sendHeartbeat sends one heartbeat. A response extends the deadlines of other requests to the peer.
func (t *Transport) sendHeartbeat(
	to raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	t.pacer.wait(to, q.Term, t.suspended)
	began := time.Now()
	if err := t.network.heartbeatNet.AppendEntries(to, a, q, r); err != nil {
		if timedOut := time.Since(began) >= rpcTimeout; timedOut {
			t.network.layer.expireIdleStreams(t.dialedAddress(to, a))
		}
		return err
	}
	t.network.layer.markAlive(t.dialedAddress(to, a))
	return nil
}

// dialedAddress returns the address at which the library dials a peer. Options.Addrs overrides the one in
// Raft's configuration, and the library applies it only when it encodes an address.
func (t *Transport) dialedAddress(peer raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	return t.DecodePeer(t.EncodePeer(peer, configured))
}
