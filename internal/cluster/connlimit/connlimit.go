// Package connlimit limits client connections, in total and per IP address, so that inactive ones
// cannot use up the process's file descriptors. A Limit holds the connection slots and wraps
// listeners. It is safe for concurrent use.
//
// When all slots are taken, a new connection evicts one that is mute (it has sent no request since
// it opened) or idle (long inactive, with no response outstanding). Clients reopen such connections
// on demand. Failing that, it displaces one of the address that has the most (share.go).
//
// Connections wait for a slot in accept order. An address whose mute connections have filled all
// slots twice in a row is penalized for a while: on listeners with few slots, its mute connections
// are evicted sooner.
//
// If several listeners share a Limit, half of the slots are reserved for them in equal parts, so
// that the clients of one cannot lock out those of another.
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

	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/base/netconn"
)

const (
	defaultMute = 2 * time.Second
	defaultIdle = time.Minute
	// pollInterval is the delay between attempts to find a slot or to reopen a port.
	pollInterval = 100 * time.Millisecond
	// For penaltyDuration, a penalized address's connections may stay mute for only
	// penaltyGracePerSlot times the listener's slots.
	penaltyDuration     = 10 * time.Second
	penaltyGracePerSlot = 10 * time.Millisecond
)

// Config holds the limits and the eviction policy.
type Config struct {
	// Clients is the prefix of log messages.
	Clients string
	// Max is the total limit, and PerIP the limit per address, which IPs overrides. 0 admits no
	// connections.
	Max, PerIP int
	IPs        map[netip.Addr]int
	// Few, if positive, enables fair sharing: an address gets more than Few connections only while
	// it has fewer than there are free slots.
	Few int
	// Wait makes connections beyond Max wait for a slot. Otherwise they are closed immediately, so
	// that their clients try another node.
	Wait bool
	// Asks means that only complete requests count as activity, which the server reports by calling
	// the connection's Asked method. Otherwise any byte counts.
	Asks bool
	// Mute is how long a connection that has sent no request is safe from eviction. It bounds the
	// rate at which waiting connections get in, so keep it short if slots are few. Default 2 s.
	Mute time.Duration
	// Idle is how long after its last response a connection is safe from eviction. Default 1 min.
	Idle time.Duration
	// Network reopens the ports after a suspension. Default machine.TCP.
	Network machine.Network
	Log     *slog.Logger
}

// Limit shares connection slots among any number of listeners.
//
// Every connection in all is counted once in byIP and once in its listener's count. Only enter and
// leaveLocked change the three. mu guards the fields below it, and cfg.Max and cfg.PerIP. suspended is
// written under mu, but may be read without it.
type Limit struct {
	cfg      Config
	logLimit loglimit.Limit[logKey]

	mu        sync.Mutex
	all       map[*conn]struct{}
	setIPs    map[netip.Addr]int // see Set
	byIP      map[netip.Addr]int
	mute      list.List // of *conn that have sent no request, oldest first
	listeners []*listener
	suspended atomic.Bool
}

// logKey groups log lines for rate limiting.
type logKey struct {
	at  *listener
	ip  netip.Addr
	why string
}

// New returns a limit without connections.
func New(cfg Config) *Limit {
	cfg.Mute, cfg.Idle = cmp.Or(cfg.Mute, defaultMute), cmp.Or(cfg.Idle, defaultIdle)
	cfg.Network = cmp.Or(cfg.Network, machine.TCP())
	return &Limit{cfg: cfg, all: map[*conn]struct{}{}, byIP: map[netip.Addr]int{}}
}

// Listener wraps ln so that Accept returns only connections that got a slot.
func (l *Limit) Listener(ln net.Listener) net.Listener { return l.BoundedListener(ln, math.MaxInt) }

// BoundedListener is like Listener, with an additional limit on this listener's connections.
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
	lastIdleScan time.Time
	silent       silentStreak
}

// silentStreak tracks consecutive evictions of mute connections from one address.
type silentStreak struct {
	ip         netip.Addr
	inRow      int       // evictions after the full Config.Mute
	last       time.Time // time of the latest
	penaltyEnd time.Time
}

// silentLocked returns a mute connection to evict for this listener, or nil, and updates the
// penalty state.
func (ln *listener) silentLocked(now time.Time) *conn {
	l, s, places := ln.limit, &ln.silent, ln.slotsLocked()
	// During a penalty, the penalized address's connections go first, after a shorter wait.
	if short := time.Duration(places) * penaltyGracePerSlot; now.Before(s.penaltyEnd) && short < l.cfg.Mute {
		if c := l.muteLocked(now, short, func(c *conn) bool { return c.from == ln && c.ip == s.ip }); c != nil {
			return c
		}
	}
	c := l.muteLocked(now, l.cfg.Mute, ln.gainsSlotLocked)
	// A streak is counted only if connections wait in the accept queue, and no penalty is in force.
	if c == nil || !l.cfg.Wait || now.Before(s.penaltyEnd) {
		return c
	}
	if c.ip != s.ip || now.Sub(s.last) > 2*l.cfg.Mute {
		*s = silentStreak{ip: c.ip}
	}
	if s.inRow, s.last = s.inRow+1, now; s.inRow >= 2*places { // two rounds, since the first may consist of old connections
		*s = silentStreak{ip: c.ip, penaltyEnd: now.Add(penaltyDuration)}
	}
	return c
}

// reservedLocked returns the number of slots reserved for this listener.
func (ln *listener) reservedLocked() int {
	return min(ln.maxConns, ln.limit.cfg.Max/(2*len(ln.limit.listeners)))
}

// slotsLocked returns how many connections this listener may currently have.
func (ln *listener) slotsLocked() int {
	left := ln.limit.cfg.Max
	for _, other := range ln.limit.listeners {
		if other != ln {
			left -= max(other.count, other.reservedLocked())
		}
	}
	return min(left, ln.maxConns)
}

// gainsSlotLocked reports whether evicting c would free a slot for this listener.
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

// admit acquires a slot for nc, waiting if so configured. It returns nil on rejection.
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

// Set changes Max and PerIP. A non-nil ips replaces Config.IPs. Open connections are kept.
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

// enter takes a slot, evicting another connection if necessary. If that fails, full is true and
// most is the per-address limit that was hit, or -1 for the total limit.
func (l *Limit) enter(c *conn, now time.Time) (full bool, most int) {
	var displaced *conn
	l.mu.Lock()
	defer func() {
		l.mu.Unlock()
		if displaced != nil {
			l.logDisplaced(displaced, now)
		}
	}()
	most = l.perIPLocked(c.ip)
	if l.cfg.Few > 0 {
		most = min(most, max(l.cfg.Few, l.cfg.Max-len(l.all)))
	}
	// An address at its own limit can only replace one of its own mute connections.
	if l.byIP[c.ip] >= most && !l.evictLocked(l.muteLocked(now, l.cfg.Mute, func(other *conn) bool { return other.ip == c.ip })) {
		return true, most
	}
	// A full listener evicts a mute connection, or else an idle one, or else one of the largest address.
	if ln := c.from; ln.count >= ln.slotsLocked() && !l.evictLocked(ln.silentLocked(now)) && !l.evictLocked(l.idleLocked(now, ln)) {
		if displaced = l.displaceLocked(c); displaced == nil {
			return true, -1
		}
	}
	c.lastRequest.Store(now.UnixNano())
	l.all[c] = struct{}{}
	l.byIP[c.ip]++
	c.from.count++
	c.mute = l.mute.PushBack(c)
	return false, -1
}

// perIPLocked returns the configured limit of an address.
func (l *Limit) perIPLocked(ip netip.Addr) int {
	overrides := l.cfg.IPs
	if l.setIPs != nil {
		overrides = l.setIPs
	}
	if most, ok := overrides[ip]; ok {
		return most
	}
	return l.cfg.PerIP
}

// evictLocked closes c and frees its slot. It returns false if c is nil.
func (l *Limit) evictLocked(c *conn) bool {
	if c == nil {
		return false
	}
	l.leaveLocked(c)
	_ = c.Conn.Close()
	return true
}

// muteLocked returns the oldest connection that matches some and has been mute for at least enough.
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

// idleLocked returns the connection that has been idle longest, for at least Config.Idle, among
// those whose slot ln could use. It scans at most once per pollInterval.
func (l *Limit) idleLocked(now time.Time, ln *listener) *conn {
	if now.Sub(ln.lastIdleScan) < pollInterval {
		return nil
	}
	ln.lastIdleScan = now
	var idlest *conn
	since := now.Add(-l.cfg.Idle).UnixNano()
	for c := range l.all {
		// A write since the last request is taken to mean that no response is outstanding.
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

// leaveLocked frees c's slot. An evicted connection is closed by its server too, so a second call does
// nothing.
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

// spokeLocked removes c from the mute connections.
func (l *Limit) spokeLocked(c *conn) {
	if c.mute != nil {
		l.mute.Remove(c.mute)
		c.mute = nil
	}
}

// conn is a connection that holds a slot.
type conn struct {
	net.Conn
	limit       *Limit
	from        *listener
	ip          netip.Addr
	client      atomic.Pointer[string] // see Identify
	spoke       atomic.Bool
	lastRequest atomic.Int64  // Unix ns; initially the time of admission
	lastWrite   atomic.Int64  // Unix ns
	mute        *list.Element // guarded by limit.mu
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.limit.cfg.Asks {
		c.Asked()
	}
	return n, err
}

var (
	_ netconn.ReservingConn  = (*conn)(nil)
	_ netconn.IdentifiedConn = (*conn)(nil)
	_ netconn.LingeringConn  = (*conn)(nil)
	_ netconn.BufferedConn   = (*conn)(nil)
	_ netconn.VectoredConn   = (*conn)(nil)
	_ syscall.Conn           = (*conn)(nil)
)

// Asked records a request from the client.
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

// WriteBuffers writes and consumes b with one writev, which net.Buffers cannot do through a
// wrapper.
func (c *conn) WriteBuffers(b *net.Buffers) (int64, error) {
	n, err := b.WriteTo(c.Conn)
	if n > 0 {
		c.lastWrite.Store(time.Now().UnixNano())
	}
	return n, err
}

// SyscallConn exposes the underlying socket. Writes through it do not update lastWrite.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if s, ok := c.Conn.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Close closes the connection and frees its slot.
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

// addressOf returns the peer's IP address, or the zero Addr if it has none.
func addressOf(nc net.Conn) netip.Addr {
	at, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr().Unmap().WithZone("")
}

func (c *conn) SetLinger(seconds int) error {
	if t, ok := c.Conn.(netconn.LingeringConn); ok {
		return t.SetLinger(seconds)
	}
	return nil
}
