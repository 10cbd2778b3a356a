// Package connlimit bounds the connections of a port: in all, and from one address. Each takes one of the files that a process may open,
// and whoever connects and says nothing must not take them from others.
//
// When all places are taken, a connection gives its place to a new one if it has said nothing since it was opened, or nothing for long while
// nothing was owed to it. Clients open such connections again when they need them.
//
// Those that wait for a place stand in one line. An address whose silent connections have held it up for two rounds is hurried for a while:
// where places are few, its next ones give way sooner.
//
// Where several listeners share the places, half of them are kept for one listener each, in equal parts. So the clients of one cannot keep out those of another.
package connlimit

import (
	"cmp"
	"container/list"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/loglimit"
)

const (
	// muteFor is how long a connection may be silent from its beginning on (Config.Mute), and idleFor later (Config.Idle), before it may have to give way.
	defaultMute = 2 * time.Second
	defaultIdle = time.Minute
	// look is how often it is looked for a place while there is none.
	pollInterval = 100 * time.Millisecond
	// hurryFor is how long an address is hurried. Meanwhile its connections may be silent for hurryStep times the places of their listener.
	penaltyDuration     = 10 * time.Second
	penaltyGracePerSlot = 10 * time.Millisecond
)

// Config says how many connections there may be.
type Config struct {
	// Clients names whose connections they are, for the log.
	Clients string
	// Max is for all together, PerIP for one address, IPs for single addresses in its place. 0 lets nobody in.
	Max, PerIP int
	IPs        map[netip.Addr]int
	// Few, unless 0, is how many an address may have in any case. It gets more only while it has fewer than are free, so that several addresses leave places too.
	Few int
	// Wait lets those beyond Max wait until there is a place. Otherwise they are closed at once, so that their clients try another node.
	Wait bool
	// Asks: the server calls Asked of a connection when a request is whole. What is less says nothing. Otherwise each byte does.
	Asks bool
	// Mute is how long a connection that has said nothing yet keeps its place from others. Those that wait for a place are let in no faster than
	// silent ones give theirs: where places are few it must be short. Default two seconds.
	Mute time.Duration
	// Idle is how long a connection to which nothing is owed keeps its place from others. Default a minute.
	Idle time.Duration
	Log  *slog.Logger
}

// Limit counts the connections of any number of listeners. All may call it.
type Limit struct {
	cfg      Config
	logLimit loglimit.Limit[logKey]

	mu        sync.Mutex
	all       map[*conn]struct{}
	setIPs    map[netip.Addr]int // see Set
	byIP      map[netip.Addr]int
	mute      list.List // of *conn that have said nothing yet, the oldest first
	listeners []*listener
	suspended atomic.Bool
}

// refusal is the kind of a line.
type logKey struct {
	at  *listener
	ip  netip.Addr
	why string
}

// New returns a limit without connections.
func New(cfg Config) *Limit {
	cfg.Mute, cfg.Idle = cmp.Or(cfg.Mute, defaultMute), cmp.Or(cfg.Idle, defaultIdle)
	return &Limit{cfg: cfg, all: map[*conn]struct{}{}, byIP: map[netip.Addr]int{}}
}

// Listener returns ln with the limit: its Accept returns only connections that have a place.
func (l *Limit) Listener(ln net.Listener) net.Listener { return l.BoundedListener(ln, math.MaxInt) }

// BoundedListener is a Listener that has no more than most of the places.
func (l *Limit) BoundedListener(ln net.Listener, most int) net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	bounded := &listener{Listener: ln, socket: ln, limit: l, maxConns: most, closed: make(chan struct{})}
	l.listeners = append(l.listeners, bounded)
	return bounded
}

type listener struct {
	net.Listener
	limit    *Limit
	maxConns int
	once     sync.Once
	closed   chan struct{}

	// guarded by limit.mu
	socket       net.Listener // replaces Listener after a suspension; nil during one
	count        int          // connections
	lastIdleScan time.Time    // when all were last asked for an idle one
	silent       silentStreak
}

// silence is the address whose connections were the last to give way without a word.
type silentStreak struct {
	ip         netip.Addr
	inRow      int       // how many did, after all the time that they may take
	last       time.Time // when
	penaltyEnd time.Time // until when
}

// silentLocked returns a connection that has said nothing yet, and has to give its place to one of this listener; nil if none has.
func (ln *listener) silentLocked(now time.Time) *conn {
	l, s, places := ln.limit, &ln.silent, ln.slotsLocked()
	if short := time.Duration(places) * penaltyGracePerSlot; now.Before(s.penaltyEnd) && short < l.cfg.Mute {
		if c := l.muteLocked(now, short, func(c *conn) bool { return c.from == ln && c.ip == s.ip }); c != nil {
			return c
		}
	}
	c := l.muteLocked(now, l.cfg.Mute, ln.gainsSlotLocked)
	if c == nil || !l.cfg.Wait || now.Before(s.penaltyEnd) {
		return c
	}
	if c.ip != s.ip || now.Sub(s.last) > 2*l.cfg.Mute {
		*s = silentStreak{ip: c.ip}
	}
	if s.inRow, s.last = s.inRow+1, now; s.inRow >= 2*places { // those of the first round may have lain there for long
		*s = silentStreak{ip: c.ip, penaltyEnd: now.Add(penaltyDuration)}
	}
	return c
}

// keptLocked is how many places are for this listener alone.
func (ln *listener) reservedLocked() int {
	return min(ln.maxConns, ln.limit.cfg.Max/(2*len(ln.limit.listeners)))
}

// placesLocked is how many connections it may have now.
func (ln *listener) slotsLocked() int {
	left := ln.limit.cfg.Max
	for _, other := range ln.limit.listeners {
		if other != ln {
			left -= max(other.count, other.reservedLocked())
		}
	}
	return min(left, ln.maxConns)
}

// gainsLocked says whether the place of a connection would be free for this listener.
func (ln *listener) gainsSlotLocked(c *conn) bool {
	return c.from == ln || ln.count < ln.maxConns && c.from.count > c.from.reservedLocked()
}

func (ln *listener) Close() error {
	ln.once.Do(func() { close(ln.closed) })
	ln.limit.mu.Lock()
	defer ln.limit.mu.Unlock()
	return ln.unbindLocked()
}

func (ln *listener) Accept() (net.Conn, error) {
	for {
		nc, err := ln.acceptNext()
		if err != nil {
			return nil, err
		}
		if c := ln.limit.admit(nc, ln); c != nil {
			if !ln.limit.suspended.Load() { // after admit, so that Suspend misses none
				return c, nil
			}
			ln.limit.leave(c)
		}
		_ = nc.Close()
	}
}

// admit finds a place for a connection; nil: there is none.
func (l *Limit) admit(nc net.Conn, from *listener) *conn {
	c := &conn{Conn: nc, limit: l, from: from, ip: addressOf(nc)}
	for {
		now := time.Now()
		full, most := l.enter(c, now)
		switch {
		case !full:
			return c
		case most >= 0:
			l.warn(from, c.ip, "address", now, "connection refused: per-address connection limit reached", "max", most)
			return nil
		case !l.cfg.Wait:
			l.warn(from, c.ip, "all", now, "connection refused: connection limit reached", "max", from.slots())
			return nil
		}
		l.warn(from, netip.Addr{}, "wait", now, "new connections are waiting: connection limit reached", "max", from.slots())
		select {
		case <-time.After(pollInterval):
		case <-from.closed:
			return nil
		}
	}
}

// Set changes Max and PerIP. ips, unless nil, count in the place of IPs. Connections that are there stay.
func (l *Limit) Set(all, perIP int, ips map[netip.Addr]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg.Max, l.cfg.PerIP, l.setIPs = all, perIP, ips
}

func (ln *listener) slots() int {
	ln.limit.mu.Lock()
	defer ln.limit.mu.Unlock()
	return max(ln.slotsLocked(), 0)
}

func (l *Limit) warn(at *listener, ip netip.Addr, why string, now time.Time, what string, args ...any) {
	l.logLimit.Log(l.cfg.Log, slog.LevelWarn, logKey{at, ip, why}, now, l.cfg.Clients+": "+what, append(args, "address", ip, "at", at.Addr())...)
}

// enter takes a place, if need be that of another. full: there is none; most is the limit of the address, if that is why, or -1.
func (l *Limit) enter(c *conn, now time.Time) (full bool, most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	most, own := l.cfg.IPs[c.ip]
	if l.setIPs != nil {
		most, own = l.setIPs[c.ip]
	}
	if !own {
		most = l.cfg.PerIP
	}
	if l.cfg.Few > 0 {
		most = min(most, max(l.cfg.Few, l.cfg.Max-len(l.all)))
	}
	if l.byIP[c.ip] >= most && !l.evictLocked(l.muteLocked(now, l.cfg.Mute, func(other *conn) bool { return other.ip == c.ip })) {
		return true, most
	}
	if ln := c.from; ln.count >= ln.slotsLocked() && !l.evictLocked(ln.silentLocked(now)) && !l.evictLocked(l.idleLocked(now, ln)) {
		return true, -1
	}
	c.lastRequest.Store(now.UnixNano())
	l.all[c] = struct{}{}
	l.byIP[c.ip]++
	c.from.count++
	c.mute = l.mute.PushBack(c)
	return false, -1
}

// endLocked takes a connection's place from it; false for nil.
func (l *Limit) evictLocked(c *conn) bool {
	if c == nil {
		return false
	}
	l.leaveLocked(c)
	_ = c.Conn.Close()
	return true
}

// muteLocked returns the oldest of some connections that has been silent from its beginning on, and for long enough.
func (l *Limit) muteLocked(now time.Time, enough time.Duration, some func(*conn) bool) *conn {
	for e := l.mute.Front(); e != nil; e = e.Next() {
		c := e.Value.(*conn)
		if now.Sub(time.Unix(0, c.lastRequest.Load())) < enough {
			break
		}
		if some(c) {
			return c
		}
	}
	return nil
}

// idleLocked returns the connection to which nothing has been owed for longest, if that is long enough, of those whose place a listener may have.
func (l *Limit) idleLocked(now time.Time, ln *listener) *conn {
	if now.Sub(ln.lastIdleScan) < pollInterval {
		return nil
	}
	ln.lastIdleScan = now
	var idlest *conn
	since := now.Add(-l.cfg.Idle).UnixNano()
	for c := range l.all {
		if told := c.lastWrite.Load(); told >= c.lastRequest.Load() && told <= since && ln.gainsSlotLocked(c) {
			idlest, since = c, told
		}
	}
	return idlest
}

func (l *Limit) leave(c *conn) {
	l.mu.Lock()
	l.leaveLocked(c)
	l.mu.Unlock()
}

func (l *Limit) leaveLocked(c *conn) {
	if _, in := l.all[c]; !in {
		return
	}
	delete(l.all, c)
	c.from.count--
	if l.byIP[c.ip]--; l.byIP[c.ip] == 0 {
		delete(l.byIP, c.ip)
	}
	l.spokeLocked(c)
}

func (l *Limit) spokeLocked(c *conn) {
	if c.mute != nil {
		l.mute.Remove(c.mute)
		c.mute = nil
	}
}

// conn is a connection with a place.
type conn struct {
	net.Conn
	limit       *Limit
	from        *listener
	ip          netip.Addr
	spoke       atomic.Bool
	lastRequest atomic.Int64  // when it was opened or last said something, ns
	lastWrite   atomic.Int64  // when it was last told something
	mute        *list.Element // guarded by limit.mu
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.limit.cfg.Asks {
		c.Asked()
	}
	return n, err
}

// Asked notes that the client has said something.
func (c *conn) Asked() {
	c.lastRequest.Store(time.Now().UnixNano())
	if !c.spoke.Swap(true) {
		c.limit.mu.Lock()
		c.limit.spokeLocked(c)
		c.limit.mu.Unlock()
	}
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if n > 0 {
		c.lastWrite.Store(time.Now().UnixNano())
	}
	return n, err
}

// WriteBuffers writes as net.Buffers does to a connection of its own kind: all pieces with one system call. What was written is taken from b.
func (c *conn) WriteBuffers(b *net.Buffers) (int64, error) {
	n, err := b.WriteTo(c.Conn)
	if n > 0 {
		c.lastWrite.Store(time.Now().UnixNano())
	}
	return n, err
}

// SyscallConn is that of the connection below, for who writes past this one: it is told nothing then.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if s, ok := c.Conn.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Close gives the place free.
func (c *conn) Close() error {
	c.limit.leave(c)
	return c.Conn.Close()
}

// SetReadBuffer, SetWriteBuffer and SetLinger are those of net.TCPConn.
func (c *conn) SetReadBuffer(n int) error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.SetReadBuffer(n)
	}
	return nil
}

func (c *conn) SetWriteBuffer(n int) error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.SetWriteBuffer(n)
	}
	return nil
}

// addressOf is the other end's address; the zero one when it has none.
func addressOf(nc net.Conn) netip.Addr {
	at, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr().Unmap().WithZone("")
}

func (c *conn) SetLinger(seconds int) error {
	if t, ok := c.Conn.(interface{ SetLinger(int) error }); ok {
		return t.SetLinger(seconds)
	}
	return nil
}
