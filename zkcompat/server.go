package zkcompat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/loglimit"
	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Config holds a Server's dependencies and limits. Zero values select the defaults, shown in
// parentheses.
type Config struct {
	Backend Backend      // required
	Clock   clock.Clock  // default: the system's
	Log     *slog.Logger // default: slog.Default

	MinTimeout       time.Duration // minimum session timeout (4 s, or 2 ticks)
	MaxTimeout       time.Duration // maximum session timeout (40 s, or 20 ticks)
	AheadWait        time.Duration // wait for this node to reach a client's last zxid (1 s)
	HandshakeTimeout time.Duration // from accept to a complete connect request (10 s)
	TakeTimeout      time.Duration // socket write timeout (10 s)
	ConnectTimeout   time.Duration // for attaching the session (2.5 s); 4x while the Raft leader responds
	MaxQueuedBytes   int           // queued requests per connection (4 MiB, about 30,000 small ones)
	MaxBorrowed      int           // shared bytes beyond MaxQueuedBytes, half per connection; then reads pause (64 MiB)
	MaxPending       int           // total bytes of pending requests; see shedRequests (128 MiB)
	MaxOutput        int           // unsent bytes per connection before its next request waits (1 MiB)
	MaxUnsent        int           // total unsent bytes before stalled clients are disconnected (64 MiB)
	MaxUnfinished    int           // total bytes of partial requests before the oldest is disconnected (128 MiB)
	MaxWatches       int           // watches per connection before it is closed (200,000)
	MaxWatchBytes    int           // total watch memory before its largest user is disconnected (256 MiB)
	ReadRate         int           // reads per second per group member, against busy loops (5,000)
	ReadBurst        int           // reads allowed before ReadRate applies (20,000)

	// BrokerSessionTimeout is how long this node may be silent before the controller fences it. See outageLimit.
	BrokerSessionTimeout time.Duration

	// MemoryLimit is the node's memory in bytes. It scales down the defaults of the bounds on all connections. 0: unlimited.
	MemoryLimit int64

	// DataDir, MaxOpenFiles and MaxClientConnections (per address) are only reported, by conf and mntr.
	DataDir                            string
	MaxOpenFiles, MaxClientConnections int
	// CurrentClientConnections, if set, returns the dynamic value of MaxClientConnections.
	CurrentClientConnections func() int

	// AwaitReceived, if set, is called before a read that arrived at the boot time asked. It briefly
	// waits for the unapplied commands that affects selects (raftmeta.Node.AwaitReceived).
	AwaitReceived func(ctx context.Context, asked time.Duration, affects func(*state.View, *statepb.Command) bool)

	// Self returns this broker's ID. It may be nil.
	Self func() id.BrokerID
	// Words is the whitelist of four-letter words, or "*" for all. nil: all but wchc and wchp.
	Words []string

	// Chroots are aliases of the root, such as /kafka for zookeeper.connect=host:2181/kafka.
	Chroots []string

	// Authorizer decides what clients may do with Kafka's nodes. nil: everything.
	Authorizer *authorizer.Authorizer
	// SetACL is zookeeper.set.acl: only administrators may change Kafka's znodes outside /consumers, or read credentials.
	SetACL bool
	// Admins are the principals of those administrators. nil: every authenticated client.
	Admins []string
	// RequireSASL closes the connection of a client that sends a request before it has authenticated with SASL.
	RequireSASL bool
	// SkipACL disables enforcement of znode ACLs. They are still stored and returned.
	SkipACL bool
	// SuperDigest identifies the user who bypasses znode ACLs: user:base64(sha1(user:password)).
	SuperDigest string
	// ReadOnly enables read-only sessions while the Raft leader is unreachable.
	ReadOnly bool
	// Alone means that this server has never reached a Raft leader and never will.
	Alone bool
	// Names maps client certificates to user names.
	Names authorizer.NameRule
	// Users maps DIGEST-MD5 user names to passwords.
	Users map[string]string
	// Kerberos enables GSSAPI authentication if not nil.
	Kerberos *kerberos.Acceptor

	// UngatedPings replies to pings without contact with the Raft leader. It is for tests only: a
	// partitioned node would confirm sessions that the leader has expired.
	UngatedPings bool
}

func (c Config) withDefaults() Config {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	num := func(n *int, v int) {
		if *n == 0 {
			*n = v
		}
	}
	size := func(p memory.Pool) int { return int(memory.Limit(c.MemoryLimit).Size(p)) }
	def(&c.MinTimeout, 4*time.Second)
	def(&c.MaxTimeout, 40*time.Second)
	def(&c.AheadWait, time.Second)
	def(&c.HandshakeTimeout, 10*time.Second)
	def(&c.TakeTimeout, 10*time.Second)
	def(&c.ConnectTimeout, 2500*time.Millisecond)
	num(&c.MaxQueuedBytes, 4<<20)
	num(&c.MaxBorrowed, size(memory.ZKReadAhead))
	num(&c.MaxPending, size(memory.ZKRequests))
	num(&c.MaxOutput, 1<<20)
	num(&c.MaxUnsent, size(memory.ZKResponses))
	num(&c.MaxUnfinished, size(memory.ZKPartialRequests))
	num(&c.MaxWatches, 200_000)
	num(&c.MaxWatchBytes, size(memory.ZKWatches))
	num(&c.ReadRate, 5000)
	num(&c.ReadBurst, 20_000)
	if c.Clock == nil {
		c.Clock = clock.System{}
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	if c.Words == nil {
		c.Words = defaultWords
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.Backend == nil:
		return errors.New("zkcompat: Config.Backend is missing")
	case c.MinTimeout <= 0 || c.MaxTimeout < c.MinTimeout:
		return fmt.Errorf("zkcompat: invalid session timeout range: minimum %v, maximum %v", c.MinTimeout, c.MaxTimeout)
	case c.MaxQueuedBytes < 1 ||
		c.MaxBorrowed < 1 ||
		c.MaxPending < 1 ||
		c.MaxOutput < 1 ||
		c.MaxUnsent < 1 ||
		c.MaxUnfinished < 1 ||
		c.MaxWatches < 1 ||
		c.MaxWatchBytes < 1 ||
		c.ReadRate < 1 ||
		c.ReadBurst < 1:
		return errors.New("zkcompat: every limit must be at least 1")
	}
	for _, root := range c.Chroots {
		if root == "/" || !validPath(root) {
			return fmt.Errorf("zkcompat: invalid chroot %q: use an absolute path such as /kafka", root)
		}
	}
	return nil
}

// Server serves ZooKeeper clients. Create it with New and run it with Serve.
type Server struct {
	cfg     Config
	watches *watches

	// gate orders events and replies: see the package comment. It guards tree and bySession.
	gate        sync.RWMutex
	tree        Tree
	bySession   map[id.SessionID]*conn
	waiters     map[*waiter]struct{}
	watchBudget watchBudget // of the update being applied

	large sync.Mutex // serializes reads of many znodes, which are costly in memory and CPU
	bulk  sync.Mutex // serializes transactions above bulkBytes

	listings chan struct{} // semaphore of limitListings

	unfinished unfinished
	borrowed   atomic.Int64  // bytes of requests: see MaxBorrowed
	pending    atomic.Int64  // bytes of requests: see MaxPending
	unsent     atomic.Int64  // bytes of replies and events, of all connections
	outputFull chan struct{} // signals that unsent exceeds MaxUnsent

	conns struct {
		sync.Mutex
		all  map[*conn]struct{}
		done bool
		port string  // of the listener
		took latency // of closed connections
	}
	wg sync.WaitGroup // one per connection

	logLimit     loglimit.Limit[logKey]
	disconnected disconnectedSessions
	unauthorized unauthorizedConns

	acked atomic.Int64                  // boot time in ns when the last acknowledged report was sent
	acks  atomic.Pointer[chan struct{}] // closed and replaced by each AckTouches
	stats counters
}

type counters struct {
	received, sent, started atomic.Int64
	slowed, slowedFor       atomic.Int64 // throttled reads, and their total delay in ns

	receivedBefore, sentBefore atomic.Int64 // values at the last `srst`
}

type waiter struct {
	ok func(Tree) bool
	ch chan struct{}
}

// New makes a server; it does nothing before Serve.
func New(cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, watches: newWatches(cfg.MaxWatchBytes), bySession: make(map[id.SessionID]*conn),
		waiters: make(map[*waiter]struct{}), outputFull: make(chan struct{}, 1), listings: make(chan struct{}, maxListings)}
	s.unfinished.limit = cfg.MaxUnfinished
	s.unauthorized.of = make(map[id.SessionID]int)
	s.conns.all = make(map[*conn]struct{})
	s.acked.Store(int64(cfg.Clock.Boot()))
	s.acks.Store(new(make(chan struct{})))
	return s, nil
}

// Serve accepts connections until ctx ends or the listener fails, then closes all of them, waits for everything it
// started and returns nil, or the listener's error. It closes the listener.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unsubscribe := s.cfg.Backend.Subscribe(s.apply)
	defer unsubscribe()
	s.conns.Lock()
	_, s.conns.port, _ = net.SplitHostPort(l.Addr().String())
	s.conns.Unlock()
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	var helpers sync.WaitGroup
	helpers.Go(func() { s.sweep(ctx) })
	helpers.Go(func() { s.evictSlowClients(ctx) })
	helpers.Go(func() { s.revokeSessions(ctx) })
	first := s.published()
	helpers.Go(func() { s.watchTopicACLs(ctx, first) })

	err := s.accept(ctx, l)
	cancel()
	_ = l.Close()
	s.closeAll()
	s.wg.Wait()
	helpers.Wait()
	return err
}

func (s *Server) accept(ctx context.Context, l net.Listener) error {
	var delay time.Duration
	for {
		nc, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = nc.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("zkcompat: the listener %v was closed: %w", l.Addr(), err)
		case err != nil: // transient, such as EMFILE or a reset in the backlog
			delay = min(max(2*delay, 5*time.Millisecond), time.Second)
			s.cfg.Log.Warn("zookeeper: accept failed, retrying", "error", err, "delay", delay)
			select {
			case <-time.After(delay):
			case <-ctx.Done():
			}
			continue
		}
		delay = 0
		s.start(ctx, nc)
	}
}

// logKey groups log lines for rate limiting: by host, cause, and whether a session was established.
type logKey struct {
	host, why string
	session   bool
}

// logLimited logs with a rate limit per key, because failing clients reconnect indefinitely.
func (s *Server) logLimited(level slog.Level, k logKey, what string, args ...any) {
	s.logLimit.Log(s.cfg.Log, level, k, s.cfg.Clock.Now(), "zookeeper: "+what, args...)
}

func (s *Server) start(ctx context.Context, nc net.Conn) {
	s.conns.Lock()
	defer s.conns.Unlock()
	if s.conns.done {
		_ = nc.Close()
		return
	}
	c := newConn(ctx, s, nc)
	s.conns.all[c] = struct{}{}
	s.wg.Go(func() {
		c.run()
		s.conns.Lock()
		s.conns.took.merge(c.traffic.share)
		delete(s.conns.all, c)
		s.conns.Unlock()
	})
}

func (s *Server) closeAll() {
	s.conns.Lock()
	s.conns.done = true
	for c := range s.conns.all {
		c.end(&closeReason{why: "server shutting down", quiet: true})
	}
	s.conns.Unlock()
}

// apply receives the Backend's updates. It fires watches and publishes the tree atomically with
// respect to replies.
func (s *Server) apply(u Update) {
	s.gate.Lock()
	defer s.gate.Unlock()
	before := s.tree
	s.tree, s.watchBudget = u.Tree, watchBudget{}
	if u.Reset {
		s.reset(before)
		for _, c := range s.bySession {
			s.checkSession(c)
		}
	} else {
		for _, e := range u.Events {
			s.fire(e, before)
		}
		for _, id := range u.Sessions {
			if c := s.bySession[id]; c != nil {
				s.checkSession(c)
			}
		}
	}
	for w := range s.waiters {
		if w.ok(s.tree) {
			delete(s.waiters, w)
			close(w.ch)
		}
	}
}

// checkSession ends a connection whose session ended or moved to another connection. Gate held for writing.
func (s *Server) checkSession(c *conn) {
	epoch, ok := s.tree.Session(c.caller.Session)
	switch {
	case !ok:
		c.sessionEnded()
	case epoch > c.caller.AttachEpoch:
		c.kill("session moved to another connection")
	default:
		return
	}
	delete(s.bySession, c.caller.Session)
}

// published returns the tree that requests are currently served from.
func (s *Server) published() Tree {
	s.gate.RLock()
	defer s.gate.RUnlock()
	return s.tree
}

// await returns when ok is true of the published tree.
func (s *Server) await(ctx context.Context, ok func(Tree) bool) error {
	s.gate.RLock()
	now := s.tree != nil && ok(s.tree)
	s.gate.RUnlock()
	if now {
		return nil
	}
	w := &waiter{ok: ok, ch: make(chan struct{})}
	s.gate.Lock()
	if s.tree != nil && ok(s.tree) {
		s.gate.Unlock()
		return nil
	}
	s.waiters[w] = struct{}{}
	s.gate.Unlock()
	select {
	case <-w.ch:
		return nil
	case <-ctx.Done():
		s.gate.Lock()
		delete(s.waiters, w)
		s.gate.Unlock()
		return context.Cause(ctx)
	}
}

func (s *Server) awaitIndex(ctx context.Context, i id.Index) error {
	return s.await(ctx, func(t Tree) bool { return t.Index() >= i })
}

// bind makes c the connection of its session, unless the session ended or moved on since it was attached.
func (s *Server) bind(c *conn, answer func()) bool {
	s.gate.Lock()
	defer s.gate.Unlock()
	if epoch, ok := s.tree.Session(c.caller.Session); !ok || epoch != c.caller.AttachEpoch {
		return false
	}
	if old := s.bySession[c.caller.Session]; old != nil && old != c {
		old.kill("session moved to another connection")
	}
	s.bySession[c.caller.Session] = c
	answer()
	return true
}

func (s *Server) unbind(c *conn) {
	s.gate.Lock()
	if s.bySession[c.caller.Session] == c {
		delete(s.bySession, c.caller.Session)
		if lastSeen := time.Duration(c.lastSeen.Load()); lastSeen >= time.Duration(s.acked.Load()) {
			s.disconnected.add(lastHeard{c.caller.Session, lastSeen, c.timeout})
		}
	}
	s.gate.Unlock()
	s.watches.drop(c)
}

// TouchReport lists the sessions active on this node since the last acknowledged report. The caller
// sends it to the Raft leader and, once that responds, passes it to AckTouches.
type TouchReport struct {
	At       time.Duration // boot time before the sessions were collected
	Sessions []id.SessionID
	Earlier  map[id.SessionID]time.Duration // sessions with older activity, by age at At; not in Sessions
	conns    []*conn                        // connections of the reported sessions
}

// All returns the sessions of both Sessions and Earlier.
func (r TouchReport) All() []id.SessionID {
	return slices.AppendSeq(slices.Clip(r.Sessions), maps.Keys(r.Earlier))
}

func (r *TouchReport) add(session id.SessionID, lastSeen time.Duration) {
	age := r.At - lastSeen
	if age <= lease.AnswersFor {
		r.Sessions = append(r.Sessions, session)
		return
	}
	if r.Earlier == nil {
		r.Earlier = map[id.SessionID]time.Duration{}
	}
	r.Earlier[session] = age
}

// Touches makes a report. Every 200 ms is enough for the shortest session timeout.
func (s *Server) Touches() TouchReport {
	r := TouchReport{At: s.cfg.Clock.Boot()}
	since := s.acked.Load()
	s.gate.RLock()
	defer s.gate.RUnlock()
	for session, c := range s.bySession {
		if lastSeen := c.lastSeen.Load(); lastSeen >= since {
			r.add(session, time.Duration(lastSeen))
			r.conns = append(r.conns, c)
		}
	}
	for _, h := range s.disconnected.unreported(time.Duration(since), r.At) {
		if s.bySession[h.session] == nil {
			r.add(h.session, h.at)
		}
	}
	return r
}

// AckTouches records that the Raft leader accepted a report. It extends the sessions' leases and
// releases responses that were waiting for the leader.
func (s *Server) AckTouches(r TouchReport) {
	now := s.cfg.Clock.Boot()
	for _, c := range r.conns {
		c.mu.Lock()
		c.lease.Reported(r.At-r.Earlier[c.caller.Session], now)
		c.mu.Unlock()
	}
	for {
		old := s.acked.Load()
		if int64(r.At) <= old || s.acked.CompareAndSwap(old, int64(r.At)) {
			break
		}
	}
	close(*s.acks.Swap(new(make(chan struct{}))))
}

// leaderAcked reports whether an acknowledged touch report was sent, or c's session was attached,
// within the given time.
func (s *Server) leaderAcked(c *conn, within time.Duration) bool {
	last := max(time.Duration(s.acked.Load()), c.attached)
	//plant:pings return true
	return s.cfg.UngatedPings || s.cfg.Clock.Boot()-last <= within
}

// every calls f once per period until ctx ends.
func (s *Server) every(ctx context.Context, period time.Duration, f func()) {
	beat := clock.NewBeat(s.cfg.Clock, period)
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		f()
	}
}

// sweep closes connections when this node loses contact with the Raft leader, so that their clients
// can move to another node before their sessions expire.
func (s *Server) sweep(ctx context.Context) {
	if s.cfg.UngatedPings {
		return
	}
	s.every(ctx, s.cfg.MinTimeout/20, func() {
		if s.cfg.Clock.Boot()-time.Duration(s.acked.Load()) <= s.cfg.MinTimeout/3 {
			return
		}
		s.gate.RLock()
		for _, c := range s.bySession {
			if !s.leaderAcked(c, c.outageLimit()) {
				c.kill("the Raft leader does not acknowledge session heartbeats, and the client needs time to reach another node")
			}
		}
		s.gate.RUnlock()
	})
}

// evictSlowClients disconnects stalled clients whenever total unsent output exceeds MaxUnsent.
func (s *Server) evictSlowClients(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.outputFull:
		}
		for s.unsent.Load() > int64(s.cfg.MaxUnsent) {
			if s.shed(); s.closeSlowest(s.cfg.MaxUnsent, false) {
				continue
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(stallTimeout / 10):
			}
		}
	}
}

// shed enforces a hard limit of four times MaxUnsent, even if no client has stalled.
func (s *Server) shed() {
	for s.closeSlowest(4*s.cfg.MaxUnsent, true) {
	}
}

// stallTimeout is how long a write must be blocked before its client counts as stalled.
const stallTimeout = time.Second

// closeSlowest disconnects the stalled client with the most unsent output, if the total exceeds
// beyond. With force set, it falls back to clients that have not stalled.
func (s *Server) closeSlowest(beyond int, force bool) (closed bool) {
	if s.unsent.Load() <= int64(beyond) {
		return false
	}
	var slowest *conn
	most, now := 0, s.cfg.Clock.Boot()
	look := func(all bool) {
		s.eachConn(func(c *conn) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.unsent > most && (all || c.writing && now-c.lastProgress >= stallTimeout) {
				slowest, most = c, c.unsent
			}
		})
	}
	if look(false); slowest == nil && force {
		look(true)
	}
	if slowest == nil || s.unsent.Load() <= int64(beyond) { // the real offender may have closed during the scan
		return false
	}
	slowest.kill(fmt.Sprintf("response memory exhausted: this client has %d unread bytes of responses and watch events", most))
	return true
}

// shedRequests closes connections until pending requests fit in MaxPending. It ranks them by bytes
// times waiting time, which spares both a fresh large request and a small one that the group
// coordinator holds.
func (s *Server) shedRequests() {
	for s.pending.Load() > int64(s.cfg.MaxPending) {
		var heaviest *conn
		most, now := 0.0, s.cfg.Clock.Boot()
		s.eachConn(func(c *conn) {
			c.mu.Lock()
			defer c.mu.Unlock()
			waited := time.Millisecond
			if len(c.queue) > 0 {
				waited = max(waited, now-c.queue[0].received)
			}
			if weight := float64(c.pending) * waited.Seconds(); weight > most {
				heaviest, most = c, weight
			}
		})
		if heaviest == nil || s.pending.Load() <= int64(s.cfg.MaxPending) { // as in closeSlowest
			return
		}
		heaviest.kill("request memory exhausted: this client has the largest backlog")
	}
}

// Stats holds the values behind the four-letter words and metrics.
type Stats struct {
	Connections, Sessions, Watches int
	WatchBytes                     int // estimated memory of all watches
	Received, Sent, Connects       int64
	Slowed                         int64         // throttled reads
	SlowedFor                      time.Duration // their total delay
	Zxid                           int64
	MinTimeout, MaxTimeout         time.Duration
	Outstanding                    int           // queued requests
	Fastest, Average, Slowest      time.Duration // request latency since the last `srst`
}

// Stats returns the current statistics.
func (s *Server) Stats() Stats {
	st := Stats{Received: s.stats.received.Load(), Sent: s.stats.sent.Load(), Connects: s.stats.started.Load(),
		Slowed: s.stats.slowed.Load(), SlowedFor: time.Duration(s.stats.slowedFor.Load()), MinTimeout: s.cfg.MinTimeout, MaxTimeout: s.cfg.MaxTimeout}
	took := s.latency()
	st.Outstanding, st.Fastest, st.Average, st.Slowest = s.outstanding(), took.least, took.average(), took.most
	s.conns.Lock()
	st.Connections = len(s.conns.all)
	s.conns.Unlock()
	s.gate.RLock()
	st.Sessions = len(s.bySession)
	if s.tree != nil {
		st.Zxid = int64(s.tree.Zxid())
	}
	s.gate.RUnlock()
	s.watches.mu.Lock()
	st.Watches, st.WatchBytes = s.watches.count, s.watches.bytes
	s.watches.mu.Unlock()
	return st
}

// clamp bounds a session timeout that a client asks for.
func (s *Server) clamp(ms int32) time.Duration {
	return min(max(time.Duration(ms)*time.Millisecond, s.cfg.MinTimeout), s.cfg.MaxTimeout)
}
