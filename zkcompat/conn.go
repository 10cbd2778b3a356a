package zkcompat

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/optional"
	"github.com/barnabas-mq/barnabas/internal/ratelimit"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// maxConnectFrame bounds the first frame: 45 bytes and a password of 16.
const maxConnectFrame = 1024

// conn is a client connection with up to three goroutines: run reads frames, drain executes queued
// requests in order, and flush writes output. The last two exit when they have no work, so an idle
// connection costs one goroutine.
type conn struct {
	s      *Server
	nc     net.Conn
	ctx    context.Context // ends with the connection; its cause says why
	cancel context.CancelCauseFunc

	// Set by the handshake, before drain or flush starts.
	caller   Caller
	timeout  time.Duration
	attached time.Duration // boot time just before attaching; the session lease starts here
	since    time.Time
	readOnly bool // the session is local to this node (readonly.go)

	lastSeen    atomic.Int64 // boot time in ns of the client's last activity
	who         atomic.Pointer[identity]
	sentRequest atomic.Bool           // the client has sent a request other than authentication
	checkedACLs atomic.Uint64         // Kafka ACL version + 1 last checked by revokeSessions; 0: recheck
	activeWrite atomic.Pointer[Write] // in progress; the group coordinator may hold it for seconds

	// Only drain touches these.
	nonce  string          // of the DIGEST-MD5 exchange in progress
	ticket *kerberos.Login // Kerberos exchange in progress
	large  bool            // holds Server.large until the response is counted in unsent
	reads  ratelimit.Limiter
	// listed is the generation from which the client last listed its group's members.
	listed *state.Legacy

	consumer consumerTracker

	// Guarded by watches.mu.
	armed [tables]map[string]struct{}
	gone  bool

	mu           sync.Mutex
	cond         sync.Cond // signals that the queue or output shrank, or that closed was set
	queue        []request
	queued       int // bytes
	borrowed     int // this connection's share of Server.borrowed
	pending      int // share of Server.pending: queued plus a request waiting to be queued
	out          []byte
	spare        []byte
	unsent       int           // bytes of out, of held, and of what is being written
	lastProgress time.Duration // boot time when a write last progressed or the output was empty
	held         []byte        // watch events deferred until after the reply being built
	answering    bool
	lease        lease.Session
	traffic      traffic
	zxid         id.ZXID // no reply carries a lower one
	readPaused   bool    // run is blocked by backpressure
	draining     bool
	flushing     bool
	writing      bool // flush is writing to the socket, not waiting for the Raft leader
	ending       bool // a closeSession is executing, and its reply must still be sent
	finishing    bool // accept no more output, and close once out is sent
	closed       bool
	wg           sync.WaitGroup // drain and flush
}

type request struct {
	jute.RequestHeader
	body     []byte
	received time.Duration // boot time
}

// size estimates the memory of a queued request in bytes.
func (r *request) size() int { return len(r.body) + 100 }

func newConn(ctx context.Context, s *Server, nc net.Conn) *conn {
	c := &conn{s: s, nc: nc, since: s.cfg.Clock.Now()}
	c.cond.L = &c.mu
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	return c
}

func (c *conn) observer() ztree.Observer { return ztree.Observer{Session: c.caller.Session} }

// reader returns the observer for reading a znode. Only drain may call it.
func (c *conn) reader() ztree.Observer {
	return ztree.Observer{Session: c.caller.Session, Listed: c.listed}
}

// closeReason is why the server closed a connection. Quiet reasons are not logged.
type closeReason struct {
	why   string
	quiet bool
}

func (e *closeReason) Error() string { return e.why }

// run serves the connection until it closes, then releases its resources.
func (c *conn) run() {
	err := c.serve()
	c.logClose(err, context.Cause(c.ctx))
	c.kill("closed by the client")
	c.wg.Wait()
	c.s.borrowed.Add(int64(-c.borrowed))
	c.s.unbind(c)
	c.s.authorizeOnClose(c)
}

// logClose logs why the connection ended. err is the reader's error, and ours the server's reason
// for closing, if any.
func (c *conn) logClose(err, ours error) {
	level, reason := slog.LevelWarn, err
	k := logKey{host: hostOf(c.nc), session: c.caller.Session != 0}
	var e *closeReason
	switch {
	case errors.As(ours, &e) && e.quiet, errors.Is(ours, context.Canceled):
		return
	case ours != nil:
		level, reason, k.why = slog.LevelInfo, ours, ours.Error()
	case err == nil:
		return
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		level, k.why = slog.LevelDebug, "left"
	}
	c.s.logLimited(level, k, "connection ended", "remote", c.nc.RemoteAddr(), "session", c.sessionName(), "reason", reason)
}

// hostOf is the other end's address without its port.
func hostOf(nc net.Conn) string {
	addr := nc.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

func (c *conn) sessionName() string { return fmt.Sprintf("0x%x", uint64(c.caller.Session)) }

func (c *conn) serve() error {
	r := &frameReader{r: c.nc, holds: func(bytes int) { c.s.unfinished.holds(c, bytes) }}
	deadline := time.AfterFunc(c.s.cfg.HandshakeTimeout, func() {
		c.kill("no connect request within " + c.s.cfg.HandshakeTimeout.String())
	})
	defer deadline.Stop()
	first, err := r.length()
	if err != nil {
		return err
	}
	if err := c.identify(); err != nil {
		return err
	}
	if c.s.word(c, first) {
		return nil
	}
	body, err := r.body(first, maxConnectFrame)
	if err != nil {
		return err
	}
	deadline.Stop()
	c.markActive()
	if ok, err := c.handshake(body); !ok || err != nil {
		return err
	}
	for {
		n, err := r.length()
		if err != nil {
			return err
		}
		body, err := r.body(n, jute.MaxFrame)
		if err != nil {
			return err
		}
		if err := c.receive(body); err != nil {
			return err
		}
	}
}

// markActive reports a complete frame to the connection limiter, which evicts connections that have
// not sent one first.
func (c *conn) markActive() {
	if place, ok := c.nc.(optional.ReservingConn); ok {
		place.Asked()
	}
}

// receive handles one frame. It replies to pings directly and queues other requests.
func (c *conn) receive(body []byte) error {
	c.markActive()
	now := c.s.cfg.Clock.Boot()
	c.lastSeen.Store(int64(now))
	c.s.stats.received.Add(1)
	c.mu.Lock()
	c.traffic.received++
	c.mu.Unlock()
	h, rest, err := jute.DecodeRequest(body)
	if err != nil {
		return fmt.Errorf("request of %d bytes has an incomplete header: %w", len(body), err)
	}
	if h.Op == jute.OpPing {
		lasts := c.readOnly || c.s.cfg.UngatedPings || c.awaitLease()
		if !lasts {
			return errors.New("ping arrived too late to guarantee the session; the client must reconnect")
		}
		if c.awaitOutputSpace() {
			c.replyToPing()
		}
		return nil
	}
	c.enqueue(request{h, rest, now})
	return nil
}

// awaitOutputSpace waits until unsent output is within MaxOutput. It returns false if the
// connection closed.
func (c *conn) awaitOutputSpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauseLocked(func() bool { return c.unsent-len(c.held) > c.s.cfg.MaxOutput })
	return !c.closed
}

// pauseLocked blocks run while full returns true. Pings go unread meanwhile, so a live client looks
// like a dead one and the session is not renewed. The connection is closed with a third of the
// timeout left, which lets a live client reconnect.
func (c *conn) pauseLocked(full func() bool) {
	for !c.closed && full() {
		left := time.Duration(c.lastSeen.Load()) + c.timeout*2/3 - c.s.cfg.Clock.Boot()
		if left <= 0 {
			c.mu.Unlock()
			c.kill("request or response backlog blocked reads for two thirds of the session timeout")
			c.mu.Lock()
			return
		}
		alarm := time.AfterFunc(left, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.cond.Broadcast()
		})
		c.readPaused = true
		c.cond.Wait()
		c.readPaused = false
		alarm.Stop()
	}
}

// enqueue adds a request, waiting while the queue is full.
func (c *conn) enqueue(r request) {
	c.mu.Lock()
	c.addPendingLocked(r.size())
	c.mu.Unlock()
	c.s.shedRequests()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauseLocked(func() bool { return len(c.queue) > 0 && !c.borrowLocked(c.queued+r.size()) })
	if c.closed || c.finishing {
		c.addPendingLocked(-r.size())
		return
	}
	c.queue = append(c.queue, r)
	c.queued += r.size()
	if !c.draining {
		c.draining = true
		c.wg.Go(c.drain)
	}
}

// addPendingLocked adjusts the bytes of pending requests. A closed connection counts none.
func (c *conn) addPendingLocked(more int) {
	if !c.closed {
		c.pending += more
		c.s.pending.Add(int64(more))
	}
}

// borrowLocked resizes the connection's share of the read-ahead pool to fit a queue of the given
// size, and reports whether it could. Reading ahead matters because requests left in the socket
// would later renew the session of a client that has since frozen. One connection may take at most
// half of the pool.
func (c *conn) borrowLocked(bytes int) bool {
	more := int64(max(bytes-c.s.cfg.MaxQueuedBytes, 0) - c.borrowed)
	if more == 0 {
		return true
	}
	if c.borrowed+int(more) > c.s.cfg.MaxBorrowed/2 {
		return false
	}
	if c.s.borrowed.Add(more) > int64(c.s.cfg.MaxBorrowed) && more > 0 {
		c.s.borrowed.Add(-more)
		return false
	}
	c.borrowed += int(more)
	return true
}

// drain executes requests in order until the queue is empty. Closing the connection cancels a
// blocked request.
func (c *conn) drain() {
	for {
		c.mu.Lock()
		for !c.closed && c.unsent > c.s.cfg.MaxOutput {
			c.cond.Wait()
		}
		if c.closed || c.finishing || len(c.queue) == 0 || c.ctx.Err() != nil {
			c.draining = false
			c.queue = nil
			c.mu.Unlock()
			return
		}
		r := c.queue[0]
		c.ending = r.Op == jute.OpClose
		c.mu.Unlock()

		done := c.executePipelined()
		if done == 0 {
			c.execute(r)
			done = 1
		}
		c.s.shed()
		if c.large {
			c.large = false
			c.s.large.Unlock()
		}
		c.dequeue(done)
	}
}

// dequeue removes the first n requests, which have been answered.
func (c *conn) dequeue(n int) {
	boot, now := c.s.cfg.Clock.Boot(), c.s.cfg.Clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		n = 1 // end has cleared the others
	}
	for i := range n {
		r := &c.queue[i]
		c.traffic.done(r, boot-r.received, now)
		c.queued -= r.size()
		c.addPendingLocked(-r.size())
	}
	clear(c.queue[:n])
	c.queue = c.queue[n:]
	if c.borrowed > 0 {
		c.borrowLocked(c.queued)
	}
	if c.readPaused { // while reading is paused, progress of the queue renews the session
		c.lastSeen.Store(int64(boot))
	}
	c.cond.Broadcast()
}

// awaitLarge acquires Server.large. drain releases it after the current request.
func (c *conn) awaitLarge() {
	if !c.large {
		c.s.large.Lock()
		c.large = true
	}
}

// eventBacklogFactor times MaxOutput is the unsent output above which a watch event closes the
// connection. Persistent watches fire without new requests, so backpressure cannot limit them.
const eventBacklogFactor = 64

// event queues a watch event's frame. The caller holds Server.gate.
func (c *conn) event(frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed || c.finishing:
	case c.unsent > eventBacklogFactor*c.s.cfg.MaxOutput:
		c.finishing = true
		c.wakeLocked()
		c.cancel(&closeReason{why: fmt.Sprintf("slow client: %d bytes of responses and watch events are unread", c.unsent)})
	case c.answering:
		c.held = append(c.held, frame...)
		c.addUnsentLocked(len(frame))
	default:
		c.setOutputLocked(append(c.out, frame...))
	}
}

// reply appends a reply without a body.
func (c *conn) reply(xid int32, code jute.Code) {
	c.replyWith(func(Tree) (int32, jute.Code) { return xid, code }, nil)
}

// replyWith queues a reply based on the published tree. head returns the xid and code, and body
// appends the payload on success. Server.gate is read-locked throughout, so all of that tree's
// watch events precede the reply.
func (c *conn) replyWith(head func(Tree) (int32, jute.Code), body func([]byte) []byte) {
	c.replyAt(0, head, body)
}

// replyAt is replyWith for a write with a zxid of its own. Zero stands for the published tree's.
func (c *conn) replyAt(zxid id.ZXID, head func(Tree) (int32, jute.Code), body func([]byte) []byte) {
	c.s.gate.RLock()
	defer c.s.gate.RUnlock()
	xid, code := head(c.s.tree)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && !c.finishing {
		c.frameLocked(cmp.Or(zxid, c.s.tree.Zxid()), xid, code, body)
	}
}

// replyToPing repeats the last zxid if the ping overtakes a request, whose reply may be older than
// the published tree.
func (c *conn) replyToPing() {
	var zxid id.ZXID
	c.mu.Lock()
	if len(c.queue) > 0 {
		zxid = c.zxid
	}
	c.mu.Unlock()
	c.replyAt(zxid, func(Tree) (int32, jute.Code) { return jute.XidPing, jute.OK }, nil)
}

// answer is replyWith for replies that are slow to build. Only begin runs under Server.gate; body
// then reads the same tree without it. Watch events that fire meanwhile are sent after the reply.
// Only drain may call it.
func (c *conn) answer(begin func(Tree) (int32, jute.Code), body func(Tree, []byte) []byte) {
	c.s.gate.RLock()
	t := c.s.tree
	xid, code := begin(t)
	c.mu.Lock()
	c.answering = true
	c.mu.Unlock()
	c.s.gate.RUnlock()
	var made []byte
	if code == jute.OK {
		made = body(t, nil)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.held
	c.answering, c.held = false, nil
	if c.closed || c.finishing {
		return
	}
	c.addUnsentLocked(-len(held))
	c.frameLocked(t.Zxid(), xid, code, func(b []byte) []byte { return append(b, made...) })
	c.setOutputLocked(append(c.out, held...))
}

func (c *conn) frameLocked(zxid id.ZXID, xid int32, code jute.Code, body func([]byte) []byte) {
	c.zxid = max(c.zxid, zxid)
	b, start := jute.BeginFrame(c.out)
	b = jute.ReplyHeader{Xid: xid, Zxid: int64(c.zxid), Err: code}.Append(b)
	if (code == jute.OK || code == jute.AuthFailed) && body != nil { // see rejectAuth
		b = body(b)
	}
	c.s.stats.sent.Add(1)
	c.traffic.sent, c.traffic.zxid = c.traffic.sent+1, int64(c.zxid)
	c.setOutputLocked(jute.EndFrame(b, start))
}

// setOutputLocked replaces c.out with an extended buffer and starts flushing.
func (c *conn) setOutputLocked(out []byte) {
	c.addUnsentLocked(len(out) - len(c.out))
	c.out = out
	c.wakeLocked()
}

// addUnsentLocked adjusts the unsent byte counts, and wakes evictSlowClients above MaxUnsent.
func (c *conn) addUnsentLocked(more int) {
	if c.unsent == 0 {
		c.lastProgress = c.s.cfg.Clock.Boot()
	}
	c.unsent += more
	if c.s.unsent.Add(int64(more)) > int64(c.s.cfg.MaxUnsent) {
		select {
		case c.s.outputFull <- struct{}{}:
		default:
		}
	}
}

// sendAndClose sends b as the connection's only output, and waits until the connection closes.
func (c *conn) sendAndClose(b []byte) {
	c.mu.Lock()
	if !c.closed {
		c.setOutputLocked(b)
		c.finishLocked()
	}
	c.mu.Unlock()
	<-c.ctx.Done()
}

// finalWriteTimeout is how long a closing connection may take to write its remaining output.
const finalWriteTimeout = 5 * time.Second

// finishLocked lets nothing more be appended and closes when all is sent.
func (c *conn) finishLocked() {
	c.finishing = true
	_ = c.nc.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	c.wakeLocked()
}

// sessionEnded closes the connection of an ended session, unless the reply to the client's own
// closeSession is pending. The caller holds Server.gate.
func (c *conn) sessionEnded() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ending && !c.closed {
		c.finishLocked()
		c.cancel(&closeReason{why: "session expired"})
	}
}

func (c *conn) wakeLocked() {
	if !c.flushing && !c.closed {
		c.flushing = true
		c.wg.Go(c.flush)
	}
}

// awaitLeaderLocked holds output back while the Raft leader is not acknowledging touch reports,
// because clients take any response as proof that their session is alive. A report sent after this
// call covers the session, so even a slow acknowledgement of it ends the wait. It returns false if
// the connection closed.
func (c *conn) awaitLeaderLocked() bool {
	if c.finishing || c.readOnly || c.s.leaderAcked(c, lease.AnswersFor) {
		return true
	}
	for made := c.s.cfg.Clock.Boot(); !c.closed; {
		ack := *c.s.acks.Load()
		reported := time.Duration(c.s.acked.Load()) >= made && c.s.leaderAcked(c, c.timeout/3)
		if reported || c.finishing || c.s.leaderAcked(c, lease.AnswersFor) {
			return true
		}
		c.mu.Unlock()
		select {
		case <-ack:
		case <-c.ctx.Done():
			c.kill("closed while this node had no contact with the Raft leader")
		}
		c.mu.Lock()
	}
	return false
}

// flush writes until there is nothing to write.
func (c *conn) flush() {
	c.mu.Lock()
	for len(c.out) > 0 && !c.closed {
		b := c.out
		c.out, c.spare = c.spare[:0], nil
		if !c.awaitLeaderLocked() {
			break
		}
		c.mu.Unlock()
		err := c.put(b)
		c.mu.Lock()
		c.writing = false
		if !c.closed {
			c.addUnsentLocked(-len(b))
		}
		if cap(b) > 16<<10 {
			b = nil // an idle connection keeps no large buffer
		}
		c.spare = b[:0]
		c.cond.Broadcast()
		if err != nil {
			c.flushing = false
			c.mu.Unlock()
			c.kill("write failed: " + err.Error())
			return
		}
	}
	c.flushing = false
	end := c.finishing
	c.mu.Unlock()
	if end {
		c.end(&closeReason{why: "last response sent", quiet: true})
	}
}

// writeChunk is the number of bytes per write deadline, so a slow client only has to make progress.
const writeChunk = 64 << 10

func (c *conn) put(b []byte) error {
	for len(b) > 0 {
		c.mu.Lock()
		c.lastProgress, c.writing = c.s.cfg.Clock.Boot(), true
		if c.readPaused && c.unsent > c.s.cfg.MaxOutput { // sustained progress proves that the client is alive
			c.lastSeen.Store(int64(c.lastProgress))
		}
		if !c.finishing { // otherwise finalWriteTimeout applies
			_ = c.nc.SetWriteDeadline(time.Now().Add(c.s.cfg.TakeTimeout))
		}
		c.mu.Unlock()
		n, err := c.nc.Write(b[:min(len(b), writeChunk)])
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// kill closes the connection immediately. Only the first reason is kept.
func (c *conn) kill(why string) { c.end(&closeReason{why: why}) }

func (c *conn) end(why *closeReason) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.addPendingLocked(-c.pending)
	clear(c.queue[min(1, len(c.queue)):]) // drain may still be executing the first
	c.closed = true
	c.addUnsentLocked(-c.unsent)
	c.out = nil
	c.cond.Broadcast()
	c.mu.Unlock()
	c.cancel(why)
	_ = c.nc.Close()
}

// frameReader reads frames with a small buffer; bodies are the caller's to keep.
type frameReader struct {
	r     io.Reader
	buf   [512]byte
	have  []byte          // of buf, not consumed
	holds func(bytes int) // reports the memory held by a large incomplete frame
}

func (f *frameReader) length() (uint32, error) {
	for len(f.have) < 4 {
		n := copy(f.buf[:], f.have)
		m, err := f.r.Read(f.buf[n:])
		f.have = f.buf[:n+m]
		if err != nil && len(f.have) < 4 {
			if len(f.have) > 0 && errors.Is(err, io.EOF) {
				err = fmt.Errorf("connection closed after %d bytes of a frame length: %w", len(f.have), io.ErrUnexpectedEOF)
			}
			return 0, err
		}
	}
	n := binary.BigEndian.Uint32(f.have)
	f.have = f.have[4:]
	return n, nil
}

// body reads n bytes. Memory grows with what arrives, not with what is announced.
func (f *frameReader) body(n uint32, limit int) ([]byte, error) {
	if int64(n) > int64(limit) {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, limit)
	}
	const step = 64 << 10
	b := make([]byte, 0, min(int(n), step))
	if n > smallFrame {
		f.holds(cap(b))
		defer f.holds(0)
	}
	take := min(int(n), len(f.have))
	b = append(b, f.have[:take]...)
	f.have = f.have[take:]
	for len(b) < int(n) {
		if len(b) == cap(b) {
			b = append(make([]byte, 0, min(int(n), 4*cap(b))), b...)
			f.holds(cap(b))
		}
		m, err := f.r.Read(b[len(b):min(cap(b), int(n))])
		b = b[:len(b)+m]
		if err != nil && len(b) < int(n) {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, fmt.Errorf("frame of %d bytes truncated after %d: %w", n, len(b), err)
		}
	}
	return b, nil
}
