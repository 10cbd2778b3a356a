package raftmeta

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errReopening      = errors.New("raftmeta: Raft is reopening after installing a snapshot")
	errTransportEnded = errors.New("raftmeta: the raft instance has ended")
)

const (
	rpcTimeout      = time.Second
	connPool        = 5
	appendRetry     = 50 * time.Millisecond
	snapStallLimit  = 5 * time.Second // a received snapshot that makes no progress for so long is given up
	snapPipeReadLen = 64 << 10
)

// transport is raft's network, alive from Start to Stop. Each raft instance sees a port of it: raft closes the port with
// itself, and an instance opened later goes on with the same connections.
type transport struct {
	net   *raft.NetworkTransport
	layer *trackedLayer
	log   *slog.Logger
	id    raft.ServerID
	pace  pace // of heartbeats; set before the first port is opened

	// admit answers requests that raft is not to see, and mayStand says whether this node may ask for votes; nil: it takes part in
	// everything. Set before the first port is opened.
	admit    func(q any) (answer any, err error, ok bool)
	mayStand func() bool

	withdrawn func() bool // see Node.Withdraw
	slowDisk  func() bool // whether the last write of the log was slow

	// installing is the last index of the InstallSnapshot that raft is handling, 0 if none.
	installing atomic.Uint64

	wg sync.WaitGroup // handlers of received snapshots
}

func newTransport(id raft.ServerID, layer raft.StreamLayer, addrs raft.ServerAddressProvider, log *slog.Logger) *transport {
	t := &transport{id: id, log: log, layer: &trackedLayer{StreamLayer: layer, conns: map[*trackedConn]struct{}{}, alive: map[raft.ServerAddress]time.Time{}}}
	t.withdrawn, t.slowDisk = func() bool { return false }, func() bool { return false }
	t.layer.muted = func() bool { return t.withdrawn() }
	t.net = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: t.layer, ServerAddressProvider: addrs, MaxPool: connPool, Timeout: rpcTimeout,
		Logger: newHclog(log, "raft-net"),
	})
	return t
}

// header is the header that raft itself gives its messages. In another one a follower would see another leader (raft tells it by
// the address): at each of our messages, and at raft's next one again.
func (t *transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: t.net.EncodePeer(t.id, t.net.LocalAddr())}
}

// close ends the transport and waits for its handlers; no port may be open.
func (t *transport) close() error {
	err := t.net.Close() // closes layer
	t.wg.Wait()
	return err
}

// port is the raft.Transport of one raft instance. It keeps pre-vote (raft silently drops pre-vote otherwise) and Close,
// ignores SetHeartbeatHandler (hashicorp/raft #695: asynchronous heartbeats can raise the term under an appending
// leader), buffers the pipeline's answers, and keeps InstallSnapshot requests that would lead back away from raft.
type port struct {
	*raft.NetworkTransport
	t     *transport
	rpc   chan raft.RPC
	facts atomic.Pointer[raftFacts] // set by run

	heartbeats chan raft.RPC                 // capacity 1: responded to, and not yet seen by Raft
	election   atomic.Pointer[electionTimer] // nil until Raft exists

	fedMu sync.Mutex
	fed   map[raft.ServerID]uint64    // how far AppendEntries outside of a pipeline has brought each follower
	pipes map[raft.ServerID]*pipeline // the newest to each

	held     chan struct{} // closed by hold
	holdOnce sync.Once
	quit     chan struct{} // closed by leave
	quitOnce sync.Once
	done     chan struct{}
	doneOnce sync.Once
	wg       sync.WaitGroup
}

var (
	_ raft.Transport   = (*port)(nil)
	_ raft.WithPreVote = (*port)(nil)
	_ raft.WithClose   = (*port)(nil)
)

// raftFacts is what a port has to know of its raft instance.
type raftFacts struct {
	applied, term func() uint64
	last          func() uint64                            // index of the log's end
	feeds         func(id raft.ServerID, term uint64) bool // leads that term, and the server is a member
}

func factsOf(r *raft.Raft) raftFacts {
	return raftFacts{applied: r.AppliedIndex, term: r.CurrentTerm, last: r.LastIndex, feeds: func(id raft.ServerID, term uint64) bool {
		if r.State() != raft.Leader || r.CurrentTerm() != term {
			return false
		}
		conf := r.GetConfiguration()
		if conf.Error() != nil {
			return false
		}
		return slices.ContainsFunc(conf.Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
	}}
}

func (p *port) feeds(id raft.ServerID, term uint64) bool {
	f := p.facts.Load()
	return f != nil && f.feeds(id, term)
}

// open makes a port; run starts it once raft exists.
func (t *transport) open() *port {
	return &port{NetworkTransport: t.net, t: t, rpc: make(chan raft.RPC), fed: map[raft.ServerID]uint64{}, pipes: map[raft.ServerID]*pipeline{},
		heartbeats: make(chan raft.RPC, 1), held: make(chan struct{}), quit: make(chan struct{}), done: make(chan struct{})}
}

func (p *port) run(f raftFacts) {
	p.facts.Store(&f)
	p.t.net.SetHeartbeatHandler(p.receiveHeartbeat)
	p.wg.Add(1)
	go p.pump()
}

// hold keeps every further request away from raft until the port is closed. It does not wait.
func (p *port) hold() { p.holdOnce.Do(func() { close(p.held) }) }

// leave ends repeated sending; to be called before raft's Shutdown, which waits for the senders.
func (p *port) leave() { p.quitOnce.Do(func() { close(p.quit) }) }

// Close implements raft.WithClose: it ends this port, not the connections.
func (p *port) Close() error {
	p.doneOnce.Do(func() { close(p.done) })
	p.wg.Wait()
	return nil
}

// Consumer implements raft.Transport.
func (p *port) Consumer() <-chan raft.RPC { return p.rpc }

// SetHeartbeatHandler implements raft.Transport: Raft's own handler is not used, see receiveHeartbeat.
func (p *port) SetHeartbeatHandler(func(raft.RPC)) {}

// pump hands requests to raft's main goroutine, which takes one when it has synced what the one before brought.
func (p *port) pump() {
	defer p.wg.Done()
	for {
		select {
		case r := <-p.t.net.Consumer():
			p.hand(r)
		case r := <-p.heartbeats:
			p.hand(r)
		case <-p.done:
			return
		}
	}
}

func (p *port) hand(r raft.RPC) {
	if q, install := r.Command.(*raft.InstallSnapshotRequest); install {
		var pass bool
		if r, pass = p.install(r, q); !pass {
			return
		}
	}
	if !p.admits(r) {
		return
	}
	if q, ok := r.Command.(*raft.AppendEntriesRequest); ok && len(q.Entries) > 0 && p.t.slowDisk() {
		// Raft advances the commit index only after it has synced the new entries. Earlier entries need not wait for that.
		commit := *q
		commit.Entries, commit.LeaderCommitIndex = nil, min(q.LeaderCommitIndex, q.PrevLogEntry)
		p.deliver(raft.RPC{Command: &commit, RespChan: make(chan raft.RPCResponse, 1)})
	}
	p.deliver(r)
}

// admits reports whether Raft may see the request. If not, it has responded.
func (p *port) admits(r raft.RPC) bool {
	if p.t.admit != nil {
		if answer, err, ok := p.t.admit(r.Command); !ok {
			r.Respond(answer, err)
			return false
		}
	}
	select {
	case <-p.held: // even if raft would take it
		r.Respond(nil, errReopening)
		return false
	default:
		return true
	}
}

func (p *port) deliver(r raft.RPC) {
	select {
	case p.rpc <- r:
	case <-p.held:
		r.Respond(nil, errReopening)
	case <-p.done:
		r.Respond(nil, errTransportEnded)
	}
}

// install passes an InstallSnapshot on, unless this node has applied all of it: then it is not installed, since the state
// would go back, and the leader is told what is true, that this node holds everything up to there.
func (p *port) install(r raft.RPC, q *raft.InstallSnapshotRequest) (_ raft.RPC, pass bool) {
	source, respond := r.Reader, r.RespChan
	in, out := net.Pipe()
	fed := make(chan struct{})
	p.t.wg.Add(1)
	go func() { // reads the snapshot off the connection, whatever becomes of it
		defer p.t.wg.Done()
		defer close(fed)
		_, err := io.CopyBuffer(in, source, make([]byte, snapPipeReadLen))
		_ = in.Close()
		if err != nil {
			_, _ = io.Copy(io.Discard, source)
		}
	}()
	answer := make(chan raft.RPCResponse, 1)
	p.t.wg.Add(1)
	go func() { // the connection is used again once the answer is written, so the snapshot must be off it
		defer p.t.wg.Done()
		a := <-answer
		p.t.installing.CompareAndSwap(q.LastLogIndex, 0)
		_ = out.Close()
		<-fed
		respond <- a
	}()
	if applied := p.facts.Load().applied(); q.LastLogIndex <= applied {
		term := p.facts.Load().term()
		p.t.log.Info("ignoring a received snapshot that is not newer than the applied state", "snapshot", q.LastLogIndex,
			"applied", applied, "from", string(q.ID))
		answer <- raft.RPCResponse{Response: &raft.InstallSnapshotResponse{
			RPCHeader: p.t.header(), Term: term, Success: q.Term >= term,
		}}
		return r, false
	}
	p.t.installing.Store(q.LastLogIndex)
	r.Reader, r.RespChan = &stallReader{c: out, limit: snapStallLimit}, answer
	return r, true
}

// stallReader gives up when its source makes no progress, so that a leader frozen in the middle of a snapshot does not
// keep this node's main loop, and with it every election, for ever.
type stallReader struct {
	c     net.Conn
	limit time.Duration
	err   error
}

func (s *stallReader) Read(b []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	_ = s.c.SetReadDeadline(time.Now().Add(s.limit)) // fails only when the source has ended; then Read tells
	n, err := s.c.Read(b)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("raftmeta: received snapshot stopped: %w", err)
	}
	s.err = err
	return n, err
}

// AppendEntries implements raft.Transport. raft backs off for up to 10 s from a peer that fails, and nothing wakes it when
// the peer is back: a restarted follower would follow that much later. So what carries the log (a heartbeat does not) is
// repeated here while this node leads that term and the peer is a member; sending it twice is harmless.
func (p *port) AppendEntries(id raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if isHeartbeat(q) {
		return p.sendHeartbeat(id, a, q, r)
	}
	for {
		err := p.NetworkTransport.AppendEntries(id, a, q, r)
		if err == nil && r.Success {
			p.fedMu.Lock()
			p.fed[id] = q.PrevLogEntry + uint64(len(q.Entries))
			p.fedMu.Unlock()
		}
		if err == nil && r.Term > q.Term && r.LastLog == 0 {
			p.adoptTerm(r)
		}
		if err == nil || !p.feeds(id, q.Term) || !p.pauseBeforeRetry() {
			return err
		}
	}
}

// adoptTerm raises Raft's term to that of a member that discarded its log after `cluster recover`, and whose term may be far ahead.
//
// Raft steps down on such a response but keeps its term, and a non-voter sends no request from which to learn it. The cluster would
// need one election for each term in between. A vote request with an empty log raises the term and is never granted.
// A member that has a log may belong to another recovery, which must not be overtaken this way (rivals.go).
func (p *port) adoptTerm(r *raft.AppendEntriesResponse) {
	request := &raft.RequestVoteRequest{RPCHeader: r.RPCHeader, Term: r.Term, LeadershipTransfer: true}
	select {
	case p.rpc <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-p.held:
	case <-p.quit:
	}
}

// pauseBeforeRetry returns false if the port is closing.
func (p *port) pauseBeforeRetry() bool {
	select {
	case <-time.After(appendRetry):
		return !p.t.layer.ended()
	case <-p.quit:
		return false
	}
}
