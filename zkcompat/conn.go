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
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// maxConnectFrame bounds the first frame: 45 bytes and a password of 16.
const maxConnectFrame = 1024

// conn is one client connection. Three activities: run reads frames; drain answers the queue in order,
// and exists only while there is one; flush writes output and exists only while there is some. So an idle
// connection is one goroutine.
type conn struct {
	s      *Server
	nc     net.Conn
	ctx    context.Context // ends with the connection; its cause says why
	cancel context.CancelCauseFunc

	// Set by the handshake, before any other activity.
	caller   Caller
	timeout  time.Duration
	attached time.Duration // boot time before the leader took the session; it counts from then
	since    time.Time
	readOnly bool // its session is this node's alone (readonly.go)

	lastSeen    atomic.Int64 // boot time, ns, of the last sign that the client lives
	who         atomic.Pointer[identity]
	sentRequest atomic.Bool           // for something else than to log in
	checkedACLs atomic.Uint64         // by which access control lists Server.takeBack has looked at it
	activeWrite atomic.Pointer[Write] // what it waits for; the group coordinator may hold it for seconds

	// Only drain touches these.
	nonce  string          // of the login by DIGEST-MD5 that has begun
	ticket *kerberos.Login // that has begun
	large  bool            // it has Server.large, until its answer is counted
	reads  bucket
	// listed is the generation of the last list of a group's members that it read.
	listed *state.Legacy

	// Guarded by watches.mu.
	armed [tables]map[string]struct{}
	gone  bool

	mu           sync.Mutex
	cond         sync.Cond // queue or output shrank, or closed
	queue        []request
	queued       int // bytes
	borrowed     int // of Server.borrowed
	pending      int // of Server.pending: queued, and the request that waits for room there
	out          []byte
	spare        []byte
	unsent       int           // bytes of out, of held, and of what is being written
	lastProgress time.Duration // boot time when the client last took something, or had nothing to take
	held         []byte        // events that go behind the answer that is being made
	answering    bool
	lease        lease.Session
	traffic      traffic
	zxid         id.ZXID // no reply carries a lower one
	readPaused   bool    // run waits, and reads no frame
	draining     bool
	flushing     bool
	writing      bool // flush waits for the client, not for the leader
	ending       bool // the head is a closeSession: its reply is still to be sent
	finishing    bool // nothing may be appended any more; close when out is sent
	closed       bool
	wg           sync.WaitGroup // drain and flush
}

type request struct {
	jute.RequestHeader
	body     []byte
	received time.Duration // boot time
}

// size is about what a request takes of memory while it waits.
func (r *request) size() int { return len(r.body) + 100 }

func newConn(ctx context.Context, s *Server, nc net.Conn) *conn {
	c := &conn{s: s, nc: nc, since: s.cfg.Clock.Now()}
	c.cond.L = &c.mu
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	return c
}

func (c *conn) observer() ztree.Observer { return ztree.Observer{Session: c.caller.Session} }

// reader is the observer for a read of a node. Only drain may ask.
func (c *conn) reader() ztree.Observer {
	return ztree.Observer{Session: c.caller.Session, Listed: c.listed}
}

// ending is why this side ended a connection. A quiet one is no news.
type closeReason struct {
	why   string
	quiet bool
}

func (e *closeReason) Error() string { return e.why }

// run is the life of the connection.
func (c *conn) run() {
	err := c.serve()
	c.logClose(err, context.Cause(c.ctx))
	c.kill("closed by the client")
	c.wg.Wait()
	c.s.borrowed.Add(int64(-c.borrowed))
	c.s.unbind(c)
	c.s.authorizeOnClose(c)
}

// note logs the end of the connection, in one line: err is what its reader met, ours why this side ended it.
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

// keepPlace says that a frame is whole. Who has sent less gives way when there are too many connections.
func (c *conn) markActive() {
	if place, ok := c.nc.(interface{ Asked() }); ok {
		place.Asked()
	}
}

// receive takes one frame: pings are answered here, everything else waits its turn.
func (c *conn) receive(body []byte) error {
	c.markActive()
	now := c.s.cfg.Clock.Boot()
	c.lastSeen.Store(int64(now))
	c.s.stats.received.Add(1)
	c.mu.Lock()
	c.traffic.received++
	lasts := c.readOnly || c.s.cfg.UngatedPings || c.lease.Lasts(now)
	c.mu.Unlock()
	h, rest, err := jute.DecodeRequest(body)
	if err != nil {
		return fmt.Errorf("request of %d bytes has an incomplete header: %w", len(body), err)
	}
	if h.Op == jute.OpPing {
		if !c.readOnly && !c.s.leaderAcked(c, c.timeout/3) {
			return errors.New("cannot respond to a ping: this node has no contact with the Raft leader")
		}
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

// room waits until the client has read enough of what it was sent; false if the connection ended.
func (c *conn) awaitOutputSpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauseLocked(func() bool { return c.unsent-len(c.held) > c.s.cfg.MaxOutput })
	return !c.closed
}

// pauseLocked keeps run from reading while something is full. Pings may wait in the socket meanwhile, or the client may be dead. So its session is not
// renewed, and the connection ends while a third of the timeout is left: a client that lives connects again.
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

// pendLocked counts requests that are not answered. A connection that has ended has none.
func (c *conn) addPendingLocked(more int) {
	if !c.closed {
		c.pending += more
		c.s.pending.Add(int64(more))
	}
}

// borrowLocked takes or gives back room, so that the queue may have some bytes; false if there is too little. What is left in the socket would be read late, and
// renew the session of a client that has frozen since. One connection gets half at most: who sends without an end would take all.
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

// drain answers requests in order until none is left. A request that waits parks the whole queue with it; the
// connection's end cancels it.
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
	if c.readPaused { // a large request waits for room: each answer before it renews the session
		c.lastSeen.Store(int64(boot))
	}
	c.cond.Broadcast()
}

// awaitLarge waits until no other client is given a large answer. The turn ends with the request.
func (c *conn) awaitLarge() {
	if !c.large {
		c.s.large.Lock()
		c.large = true
	}
}

// mostEvents is how many times MaxOutput may wait to be sent when one more event comes: persistent watches tell on, whether the client asks for more or not.
const eventBacklogFactor = 64

// event appends an event's frame. Gate held.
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

// replyWith appends a reply made from the published tree: head decides on it, body (when the code is OK) appends what
// follows the header. The gate is held for reading throughout, so that every event of the tree is ahead of it.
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

// answer appends a reply that may take long to make. begin decides on it, with the gate held. body makes it from the same tree, while others may change the
// cluster: the client hears of that behind the reply. Only drain may call it.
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
	if (code == jute.OK || code == jute.AuthFailed) && body != nil { // see refuseLogin
		b = body(b)
	}
	c.s.stats.sent.Add(1)
	c.traffic.sent, c.traffic.zxid = c.traffic.sent+1, int64(c.zxid)
	c.setOutputLocked(jute.EndFrame(b, start))
}

// saidLocked has the client sent what out has become.
func (c *conn) setOutputLocked(out []byte) {
	c.addUnsentLocked(len(out) - len(c.out))
	c.out = out
	c.wakeLocked()
}

// countLocked keeps in mind what the client has still to take.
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

// lastWord sends b, which is all that the client is ever told, and then closes.
func (c *conn) sendAndClose(b []byte) {
	c.mu.Lock()
	if !c.closed {
		c.setOutputLocked(b)
		c.finishLocked()
	}
	c.mu.Unlock()
	<-c.ctx.Done()
}

// lastWordTimeout bounds how long a client may take to read what it is told before its connection is closed.
const finalWriteTimeout = 5 * time.Second

// finishLocked lets nothing more be appended and closes when all is sent.
func (c *conn) finishLocked() {
	c.finishing = true
	_ = c.nc.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	c.wakeLocked()
}

// sessionEnded is told by the state: at once, unless the client's own closeSession is being answered. Gate held.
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

// awaitLeaderLocked waits while the leader does not hear from this node: an answer tells the client that its session lasts.
// An answered report that was sent after this call ends the wait, however long it took: it has named the session. False if the connection ended.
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

// stretch is what a client has to take at a time, so that a slow one lives.
const writeChunk = 64 << 10

func (c *conn) put(b []byte) error {
	for len(b) > 0 {
		c.mu.Lock()
		c.lastProgress, c.writing = c.s.cfg.Clock.Boot(), true
		if c.readPaused && c.unsent > c.s.cfg.MaxOutput { // a dead client's socket takes little, but not so much for long
			c.lastSeen.Store(int64(c.lastProgress))
		}
		if !c.finishing { // else it has its last moment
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

// kill ends the connection now. The first reason stays.
func (c *conn) kill(why string) { c.end(&closeReason{why: why}) }

func (c *conn) end(why *closeReason) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.addPendingLocked(-c.pending)
	clear(c.queue[min(1, len(c.queue)):]) // drain may be busy with the first for long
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
	holds func(bytes int) // is told how much memory a large frame takes until it is whole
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
