package transport

import (
	"bufio"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// maxDeferredWait limits a read's wait for deferred entries. They take a few milliseconds unless the leader hangs.
const maxDeferredWait = 25 * time.Millisecond

// upstream is a follower's end of a stream.
type upstream struct {
	stream
	leader  raft.RPCHeader
	term    uint64
	writing chan struct{} // capacity 1; full during a write

	reported atomic.Pointer[time.Time]     // when frameReaders was last sent
	caughtUp atomic.Pointer[chan struct{}] // nil unless the leader may be deferring entries; closed when that ends
}

func (u *upstream) write(kind byte, body []byte) error {
	u.writing <- struct{}{}
	defer func() { <-u.writing }()
	return u.writeFrame(append(u.beginFrame(kind), body...))
}

// serveStream passes the requests of a stream to Raft until one fails. The leader reports the failure.
func (t *Transport) serveStream(c *conn, in io.Reader) {
	u := &upstream{conn: c, in: bufio.NewReaderSize(in, socketBytes), writing: make(chan struct{}, 1)}
	_, hello, err := u.readFrame()
	if err != nil || len(hello) < 9 || len(hello)-9 < int(hello[8]) {
		return
	}
	u.term = bigEndian.Uint64(hello)
	u.leader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: hello[9:][:hello[8]], Addr: hello[9:][hello[8]:]}
	if u.term >= t.raft.CurrentTerm() {
		t.upstream.Swap(u).close()
	}
	responses := make(chan raft.RPCResponse, 1)
	for err == nil {
		err = t.serveFrame(u, responses)
	}
	t.upstream.CompareAndSwap(u, nil)
	u.setDeferring(false)
	t.opts.OnStreamEnd()
}

// close ends serveStream, and a write that waits for a hung leader. u may be nil.
func (u *upstream) close() {
	if u != nil {
		_ = u.Close() // the leader may have closed it first
	}
}

func (t *Transport) serveFrame(u *upstream, responses chan raft.RPCResponse) error {
	kind, b, err := u.readFrame()
	if err != nil {
		return err
	}
	q := &raft.AppendEntriesRequest{RPCHeader: u.leader, Term: u.term}
	isAppend := kind == frameAppend || kind == frameDeferring
	if !isAppend || decodeAppend(q, b) != nil {
		return errFrame
	}
	rpc, needsResponse := raft.RPC{Command: q, RespChan: responses}, len(q.Entries) > 0
	if !needsResponse {
		rpc = localRPC(q)
	}
	t.receiveInOrder(rpc)
	u.setDeferring(kind == frameDeferring)
	if !needsResponse {
		return nil
	}
	response := <-responses
	if response.Error != nil {
		return response.Error
	}
	r := response.Response.(*raft.AppendEntriesResponse)
	if kind = frameRejected; r.Success {
		kind = frameAccepted
	}
	return u.write(kind, bigEndian.AppendUint64(make([]byte, 0, 8), r.Term))
}

func (u *upstream) setDeferring(deferring bool) {
	switch caughtUp := u.caughtUp.Load(); {
	case deferring && caughtUp == nil:
		u.caughtUp.Store(new(make(chan struct{})))
	case !deferring && caughtUp != nil:
		u.caughtUp.Store(nil)
		close(*caughtUp)
	}
}

// Forward sends a batch of commands on the stream of a term's leader. No response follows.
// Acknowledgements wait behind the batch, so it must be small.
func (t *Transport) Forward(term id.Term, batch []byte) error {
	u := t.upstream.Load()
	if u == nil || u.term != uint64(term) {
		return net.ErrClosed
	}
	return u.write(frameForward, batch)
}

// AwaitDeferred waits until Options.OnEntries has seen the entries that the leader has deferred for this
// follower. The leader then defers nothing while calls continue.
func (t *Transport) AwaitDeferred() {
	u := t.upstream.Load()
	if u == nil {
		return
	}
	last := u.reported.Load()
	isOutdated := last == nil || time.Since(*last) > readersFor/2
	if isOutdated && u.reported.CompareAndSwap(last, new(time.Now())) {
		go u.write(frameReaders, nil) // serveStream sees a broken connection too
	}
	if caughtUp := u.caughtUp.Load(); caughtUp != nil {
		select {
		case <-*caughtUp:
		case <-time.After(maxDeferredWait - time.Since(*u.reported.Load())):
		}
	}
}
