package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// This file has the calling side of a pooled RPC connection. Each request frame has a call number, which its reply
// repeats. One goroutine normally reads the replies and passes them to the waiting callers. A lane is instead used by
// one caller at a time, which reads its own reply (lane.go). contacts records when each peer was last heard from, and
// an arena owns the recycled buffers of a large reply.

// peerConn is the calling side of one RPC connection.
//
// It is dialing until ready is closed, and then has either failed (err) or is established (conn). Neither
// field changes afterwards. An established one is retired when a new connection must take its place: it
// leaves Cluster.peers, rejects new calls with errRetired, and closes once the pending ones have ended.
type peerConn struct {
	key    peerKey
	opened time.Time       // when the dial began
	ctx    context.Context // ends the dial
	cancel context.CancelFunc
	ready  chan struct{} // closed when conn or err is set
	err    error
	conn   *conn
	lane   *lane // set with conn; nil unless the caller reads the replies

	mu      sync.Mutex
	peer    Peer
	next    uint64 // the latest call number
	pending map[uint64]pendingCall
	retired bool // ends with its last call

	// silentSince is the time of the first call after the last reply, or nil. replaceIfSilentLocked (silence.go)
	// sets it, on control connections only, and each reply clears it.
	silentSince atomic.Pointer[time.Time]
}

// pendingCall waits for its reply.
type pendingCall struct {
	ctx   context.Context
	reply chan frame // buffered; nil on a lane
}

// established returns the connection once the dial has succeeded, else nil.
func (p *peerConn) established() *conn {
	select {
	case <-p.ready:
		return p.conn
	default:
		return nil
	}
}

func (p *peerConn) currentPeer() Peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peer
}

// runPeer dials, then reads replies until the connection ends.
func (c *Cluster) runPeer(k peerKey, p *peerConn, addr string) {
	defer p.cancel()
	nc, peer, err := c.dial(p.ctx, kindRPC, addr, k.dir)
	if err != nil {
		p.err = err
		if c.ctx.Err() != nil {
			p.err = ErrStopped
		}
		c.remove(k, p) // before ready, so that a retry dials again
		close(p.ready)
		return
	}
	p.peer = peer
	p.conn = newConn(c.ctx, nc, &c.cfg)
	p.conn.sending.report = p.progress // restarts the idle timeouts of the pending calls
	if k.class.isLane() {
		p.conn.isLane = true
		p.lane = &lane{nc: nc, contacts: &c.contacts, replies: newReplyReader(nc, p.progress)}
	}
	// changeSelf sends each new identity to the established connections under c.mu. Sending the current one and
	// closing ready under that lock ensures that the peer misses no change, and receives them in order.
	c.mu.Lock()
	p.conn.push(frameIdentity, 0, c.self.append(nil)) // the identity may have changed since the handshake
	close(p.ready)
	c.mu.Unlock()
	if p.ctx.Err() != nil {
		p.conn.fail(ErrLost)
	}
	if p.lane != nil { // its callers read
		p.conn.runWriter()
		p.conn.fail(ErrStopped) // if the node is stopping, nothing else may close the socket
		c.remove(k, p)
		return
	}
	c.wg.Go(p.conn.runWriter)
	err = p.readReplies(nc, k.class, &c.contacts)
	c.contacts.noteEnd(p.currentPeer(), p.conn, err)
	p.conn.fail(fmt.Errorf("%w: %s: %w", ErrLost, addr, err))
	c.remove(k, p)
	if k.class == classBulk {
		c.retireLanes(k)
	}
	if !errors.Is(p.conn.cause(), ErrStopped) && p.ctx.Err() == nil {
		c.log.Info("cluster: connection lost", "addr", addr, "directory", peer.Directory, "error", p.conn.cause())
		c.peerLost(p.currentPeer())
	}
}

func (c *Cluster) remove(k peerKey, p *peerConn) {
	c.mu.Lock()
	if c.peers[k] == p {
		delete(c.peers, k)
	}
	c.mu.Unlock()
}

func (p *peerConn) readReplies(nc net.Conn, cl class, contacts *contacts) error {
	replies := newReplyReader(nc, p.progress)
	for {
		// The argument makes the classes with large replies read them into recycled buffers, which f.arena holds.
		f, err := replies.next(cl == classBulk || cl == classBacklog)
		if err != nil {
			return err
		}
		contacts.noteFrame(p.currentPeer(), p.conn)
		switch f.typ {
		case frameReply, frameError:
			p.silentSince.Store(nil)
			p.mu.Lock()
			if ch := p.pending[f.call].reply; ch != nil { // else the caller has gone
				ch <- f // buffered, so it never blocks
			}
			p.doneLocked(f.call)
			p.mu.Unlock()
		case frameIdentity:
			p.noteIdentity(f.body)
		default:
			return fmt.Errorf("unexpected frame type %d", f.typ)
		}
	}
}

// noteIdentity applies the body of a frameIdentity.
func (p *peerConn) noteIdentity(body []byte) {
	r := &reader{b: body}
	if identity := readIdentity(r); !r.bad {
		p.mu.Lock()
		p.peer.Identity = identity
		p.mu.Unlock()
	}
}

func (p *peerConn) call(ctx context.Context, method string, payload []byte) ([]byte, error) {
	var ch chan frame
	if p.lane == nil {
		ch = make(chan frame, 1)
	} else {
		p.lane.inUse.Lock()
		defer p.lane.inUse.Unlock()
	}
	p.mu.Lock()
	if p.retired {
		p.mu.Unlock()
		return nil, errRetired
	}
	p.next++
	call := p.next
	p.pending[call] = pendingCall{ctx, ch}
	p.mu.Unlock()
	// The payload follows this header:
	//
	//  bytes 0-3  the timeout in milliseconds, big-endian; 0 means none
	//  byte  4    the length of the method's name
	//  bytes 5-   the name, of at most 255 bytes
	var fixed [5 + 255]byte
	if d, ok := ctx.Deadline(); ok {
		binary.BigEndian.PutUint32(fixed[:], uint32(min(max(time.Until(d).Milliseconds(), 1), 1<<31)))
	}
	fixed[4] = byte(len(method))
	n := 5 + copy(fixed[5:], method)
	request := outgoing{typ: frameRequest, call: call, fixed: fixed[:n], payload: [][]byte{payload}}
	if err := p.conn.enqueue(ctx, request); err != nil {
		p.forget(call)
		if ctx.Err() != nil {
			return nil, ctxError(ctx, method)
		}
		return nil, fmt.Errorf("cluster: %s: %w: %w", method, ErrUnreachable, err) // not queued, so not sent
	}
	if p.lane != nil {
		return p.readReply(ctx, call, method)
	}
	select {
	case f := <-ch:
		// The caller's arena, if it has one, takes over the reply's buffer and recycles it on release.
		memory.ArenaFrom(ctx).Take(&f.arena)
		return decodeReply(f)
	case <-ctx.Done():
		p.forget(call)
		p.conn.push(frameCancel, call, nil)
		return nil, ctxError(ctx, method)
	case <-p.conn.ctx.Done():
		p.forget(call)
		select {
		case f := <-ch: // the reply came first
			// No arena takes this buffer, so it stays valid and is garbage collected instead of recycled.
			return decodeReply(f)
		default:
		}
		return nil, fmt.Errorf("cluster: %s: %w", method, p.conn.cause())
	}
}

func (p *peerConn) forget(call uint64) {
	p.mu.Lock()
	p.doneLocked(call)
	p.mu.Unlock()
}

// errRetired: the call was not sent, since a newer connection takes its place.
var errRetired = errors.New("connection retired")

// retire rejects new calls, and closes the connection once the pending ones finish.
func (p *peerConn) retire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = true
	p.endLocked()
}

func (p *peerConn) doneLocked(call uint64) {
	delete(p.pending, call)
	p.endLocked()
}

func (p *peerConn) endLocked() {
	if p.retired && len(p.pending) == 0 {
		p.cancel() // a deliberate close: suppresses OnPeerLost
		p.conn.fail(errRetired)
	}
}

func decodeReply(f frame) ([]byte, error) {
	if f.typ == frameReply {
		return f.body, nil
	}
	r := &reader{b: f.body}
	code := Code(r.uint16())
	return nil, &Error{Code: code, Message: string(r.b)}
}
