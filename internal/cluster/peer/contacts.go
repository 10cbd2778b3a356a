package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// Proof of death is evidence that a member's process has exited, such as a refused connection. It allows a failover
// before the member's lease has expired.
//
// A node records when it last received a frame from each member, and when that member's host last closed a connection
// in an orderly way, with FIN. The kernel does that for the idle connections of a process that exits, whereas a
// firewall can only reset them. A running node resets the connections that it gives up (conn.fail).
//
// Releases up to 0.10.0 also close connections with FIN while they run. Such a member counts as exited until its
// next frames arrive.

// closeSlack is how long after the end of one connection the last frames of another may still be read.
const closeSlack = 200 * time.Millisecond

// peerState is what the RPC connections have shown of a member's process.
type peerState uint8

const (
	peerUnknown peerState = iota // no frame has arrived since this node started, or since an earlier exit
	peerActive                   // a frame has arrived within lease.Duration
	peerSilent                   // the last frame is older, and no orderly close has followed it
	peerExited                   // an orderly close has followed the last frame, within lease.Duration
)

// contact holds the times of one member, as returned by contacts.now. 0 means never.
type contact struct {
	received atomic.Int64 // the last frame on any RPC connection
	closed   atomic.Int64 // the last orderly close of such a connection
}

// contacts is safe for concurrent use.
type contacts struct {
	created time.Time
	members sync.Map // from id.DirectoryID to *contact
}

// now returns the nanoseconds since created, counted from 1.
func (cs *contacts) now() int64 { return int64(time.Since(cs.created)) + 1 }

// of returns nil for a peer that is no member, so that unauthenticated clients cannot fill the table.
func (cs *contacts) of(p Peer) *contact {
	if !p.Member {
		return nil
	}
	c, known := cs.members.Load(p.Directory)
	if !known {
		c, _ = cs.members.LoadOrStore(p.Directory, new(contact))
	}
	return c.(*contact)
}

// noteFrame records that a frame has arrived on a connection.
func (cs *contacts) noteFrame(from Peer, cn *conn) {
	cn.receivedFrame = true
	if c := cs.of(from); c != nil {
		c.received.Store(cs.now())
	}
}

// noteAnswered records that a lane has delivered the reply to a request. That shows the process only at the time of
// the request: its host may still be sending a large reply long after the exit, and no reader sees the FIN behind it.
func (cs *contacts) noteAnswered(from Peer, asked int64) {
	c := cs.of(from)
	if c == nil {
		return
	}
	for last := c.received.Load(); last < asked; last = c.received.Load() {
		c.received.CompareAndSwap(last, asked)
	}
}

// noteEnd records the error that has ended a connection's reader. The socket must not have been closed for it yet.
//
// Both sides send a frame right after the handshake. An end before that frame shows no exit: a running node closes
// each dial that times out, and a node that resumes after a pause finds those connections in its backlog.
func (cs *contacts) noteEnd(from Peer, cn *conn, readErr error) {
	if c := cs.of(from); c != nil && cn.receivedFrame && cn.wasClosedInOrder(readErr) {
		c.closed.Store(cs.now())
	}
}

func (cs *contacts) state(d id.DirectoryID) peerState {
	entry, known := cs.members.Load(d)
	if !known {
		return peerUnknown
	}
	c := entry.(*contact)
	received, closed := c.received.Load(), c.closed.Load()
	isRecent := func(at int64) bool { return cs.now()-at < int64(lease.Duration) }
	endedInOrder := closed != 0 && received <= closed+int64(closeSlack)
	switch {
	case endedInOrder && isRecent(closed):
		return peerExited
	case endedInOrder || received == 0:
		return peerUnknown // another process may have started since
	case isRecent(received):
		return peerActive
	}
	return peerSilent
}

// ProbeExit is Probe for a member that may have exited. It returns ErrRefused only as proof of that
// (docs/dev/design/leases.md "Proof of death"): a member whose frames this node has received must also have closed a
// connection in an orderly way.
func (c *Cluster) ProbeExit(ctx context.Context, d id.DirectoryID) error {
	_, err := c.Probe(ctx, ToDirectory(d))
	state := c.contacts.state(d)
	mayRun := state == peerActive || state == peerSilent
	//plant:refusal-is-death condition mayRun && false
	if mayRun && errors.Is(err, ErrRefused) {
		return fmt.Errorf("cluster: %s: %w: a firewall may be rejecting connections", d, ErrUnreachable)
	}
	return err
}

// wasClosedInOrder reports whether the error of the connection's reader stands for the peer's FIN.
func (c *conn) wasClosedInOrder(readErr error) bool {
	endOfStream := errors.Is(readErr, io.EOF) || errors.Is(readErr, io.ErrUnexpectedEOF)
	if !endOfStream || c.raw == nil {
		return endOfStream
	}
	// The kernel reports a reset only once. If the writer has received that error, the reader gets EOF.
	connected := false
	err := c.raw.Control(func(fd uintptr) { connected = platform.HasPeer(fd) })
	return err == nil && connected
}
