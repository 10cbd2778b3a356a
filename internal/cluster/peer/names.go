package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Names are resolved in the background. If DNS does not lead to a member, it is dialed at the IP address
// where it last responded. The handshake proves who is there. See "Host names" in docs/dev/design/peers.md.

const (
	// lookupGrace is how long a dial that has addresses to try waits for newer ones, unless the previous
	// lookup took longer.
	lookupGrace   = 100 * time.Millisecond
	lookupTimeout = time.Minute
	// fallbackDelay is how long an attempt runs alone before the next address is tried too, as in net.Dialer.
	fallbackDelay = 300 * time.Millisecond
	// lookupProblemLifetime is how long a failed or slow lookup is reported if no other follows.
	lookupProblemLifetime = time.Minute
)

// hostName is what is known about the host in one "host:port".
type hostName struct {
	host string

	mu       sync.Mutex
	saved    string               // from Config.KnownIPs; tried only while DNS returns no address
	unlisted bool                 // the latest dial found the member although DNS denies that its host exists
	good     string               // the IP at which the member last completed a handshake, or ""
	failed   map[string]time.Time // when each IP last failed, unless it has succeeded since
	running  chan struct{}        // closed when the lookup ends; nil unless one runs
	began    time.Time            // of the latest lookup
	last     lookup               // the latest that has ended
}

type lookup struct {
	ips   []string
	err   error
	took  time.Duration
	ended time.Time
}

// notFound reports whether DNS denies that the host exists. Either the member has given up its address, as a
// stopped container does, or the name server lacks the record or the zone.
func (l lookup) notFound() bool {
	dns, ok := errors.AsType[*net.DNSError](l.err)
	return ok && dns.IsNotFound
}

// refreshName returns the state of a host name, and starts a lookup unless one runs.
func (c *Cluster) refreshName(addr, host string) *hostName {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.names[addr]
	if n == nil {
		n = &hostName{host: host, saved: c.cfg.KnownIPs[addr], failed: map[string]time.Time{}}
		c.names[addr] = n
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running == nil && !c.stopped {
		n.running, n.began = make(chan struct{}), time.Now()
		c.wg.Go(func() { c.lookUp(n) })
	}
	return n
}

func (c *Cluster) lookUp(n *hostName) {
	ctx, cancel := context.WithTimeout(c.ctx, lookupTimeout)
	defer cancel()
	ips, err := c.cfg.Lookup(ctx, n.host)
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.running)
	n.running, n.last = nil, lookup{ips, err, time.Since(n.began), time.Now()}
	maps.DeleteFunc(n.failed, func(ip string, _ time.Time) bool { return ip != n.good && !slices.Contains(ips, ip) })
}

// awaitLookup waits briefly for a running lookup, or up to limit if there is no address to try.
func (n *hostName) awaitLookup(ctx context.Context, limit time.Duration) {
	n.mu.Lock()
	running := n.running
	if hasAddress := n.good != "" || n.saved != "" || len(n.last.ips) > 0; hasAddress {
		limit = lookupGrace - time.Since(n.began)
		if n.last.took > lookupGrace {
			limit = 0
		}
	}
	n.mu.Unlock()
	if running == nil || limit <= 0 {
		return
	}
	select {
	case <-running:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}

// candidates is a snapshot of a hostName for one dial.
type candidates struct {
	lookup
	current  bool     // no lookup is pending
	good     string   // see hostName
	unlisted bool     // see hostName
	all      []string // to try; the last to have failed comes last, so a silent one cannot use up every dial
}

func (n *hostName) candidates() candidates {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := candidates{lookup: n.last, current: n.running == nil, good: n.good, unlisted: n.unlisted, all: slices.Clone(n.last.ips)}
	if remembered := cmp.Or(n.good, n.saved); remembered != "" && len(c.all) == 0 {
		c.all = []string{remembered}
	}
	if i := slices.Index(c.all, n.good); i > 0 {
		c.all[0], c.all[i] = c.all[i], c.all[0]
	}
	if n.good != "" && !slices.Contains(c.all, n.good) { // the record may be wrong
		c.all = append(c.all, n.good)
	}
	slices.SortStableFunc(c.all, func(a, b string) int { return n.failed[a].Compare(n.failed[b]) })
	return c
}

// contradicts reports whether DNS has answered, and not with ip.
func (l lookup) contradicts(ip string) bool {
	return l.notFound() || len(l.ips) > 0 && !slices.Contains(l.ips, ip)
}

// record takes the outcome of a dial. isMember means that the node with this name has responded.
func (n *hostName) record(ip string, isMember bool, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if delete(n.failed, ip); err != nil {
		n.failed[ip] = time.Now()
	}
	reassigned := err == nil && !isMember || errors.Is(err, ErrWrongPeer) || errors.Is(err, ErrOtherCluster) || errors.Is(err, ErrSelf)
	// An address becomes good only while DNS lists it, and stops being good once another node responds there.
	if err == nil && isMember && slices.Contains(n.last.ips, ip) {
		n.good = ip
	} else if reassigned && ip == n.good {
		n.good = ""
	}
	if reassigned && ip == n.saved && n.last.notFound() {
		n.saved = ""
	}
	n.unlisted = err == nil && isMember && n.last.notFound()
}

// connectFunc connects to "ip:port" and performs a handshake. A failure to connect is a connectError.
// If mayBeFreed is set, an unrelated node may have the address, and must not conclude that it is expected there.
type connectFunc func(ctx context.Context, addr string, mayBeFreed bool) (net.Conn, Peer, error)

// connectError means that no TCP connection was established.
type connectError struct{ error }

func (e connectError) Unwrap() error { return e.error }

// dialName calls connect for the IP addresses of addr until one succeeds. want is the expected
// directory, or "" for whichever node has that name.
func (c *Cluster) dialName(ctx context.Context, addr string, want id.DirectoryID, connect connectFunc) (net.Conn, Peer, error) {
	host, port, _ := net.SplitHostPort(addr) // connect reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || host == "" || c.cfg.Lookup == nil {
		return connect(ctx, addr, false)
	}
	name := c.refreshName(addr, host)
	name.awaitLookup(ctx, c.cfg.DialTimeout)
	known := name.candidates()
	won, failures := firstToConnect(ctx, known.all, func(ctx context.Context, ip string) attempt {
		nc, peer, err := connect(ctx, net.JoinHostPort(ip, port), known.contradicts(ip))
		isMember := want != "" || peer.Addr == addr
		if !errors.Is(err, context.Canceled) {
			name.record(ip, isMember, err)
		}
		if err == nil && !isMember && !slices.Contains(known.ips, ip) { // another node has the remembered address
			nc.Close()
			return attempt{ip: ip}
		}
		return attempt{ip, nc, peer, err}
	})
	if won.conn != nil {
		return won.conn, won.peer, nil
	}
	if err := known.explain(failures, c.incarnations.mayHaveMoved(want)); err != nil {
		return nil, Peer{}, err
	}
	return nil, Peer{}, &lookupError{host, cmp.Or(ctx.Err(), known.err, context.DeadlineExceeded)}
}

// attempt is the outcome of dialing one IP address. conn is nil unless it has succeeded.
type attempt struct {
	ip   string
	conn net.Conn
	peer Peer
	err  error
}

// firstToConnect tries ips in order, and starts the next when one fails or takes fallbackDelay. It
// returns when all its attempts have ended.
func firstToConnect(
	ctx context.Context, ips []string, try func(context.Context, string) attempt,
) (won attempt, failures map[string]error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failures = map[string]error{}
	ended := make(chan attempt)
	for running := 0; ; {
		var fallback <-chan time.Time
		if len(ips) > 0 && ctx.Err() == nil {
			go func(ip string) { ended <- try(ctx, ip) }(ips[0])
			ips = ips[1:]
			running++
			fallback = time.After(fallbackDelay)
		}
		if running == 0 {
			return won, failures
		}
		select {
		case <-fallback:
		case a := <-ended:
			running--
			switch {
			case a.conn == nil:
				failures[a.ip] = a.err
			case won.conn == nil:
				won = a
				cancel()
			default:
				a.conn.Close()
			}
		}
	}
}

// lookupError means that no address of a host is known to be current. It hides a refusal by a name
// server, which would count as one by the peer.
type lookupError struct {
	host  string
	cause error
}

func (e *lookupError) Error() string { return fmt.Sprintf("cannot resolve %s: %v", e.host, e.cause) }

func (e *lookupError) Is(target error) bool {
	return (target == context.DeadlineExceeded || target == context.Canceled) && errors.Is(e.cause, target)
}

// explain chooses among the errors of a dial, or returns nil if none says anything about the member. A
// refused connection is proof of death, so it counts only at an address that is not in doubt. A failed
// handshake or a timeout at another address takes precedence, since the member may be alive there.
// mayHaveMoved means that the member has called from a process that was not found at its address.
func (c candidates) explain(failures map[string]error, mayHaveMoved bool) error {
	var handshake, timeout, refused, other error
	for _, ip := range c.all {
		err, inDNS := failures[ip], slices.Contains(c.ips, ip)
		superseded := !inDNS && len(c.ips) > 0
		switch {
		case err == nil: // not tried, or another node has the address
		case errors.Is(err, context.DeadlineExceeded):
			timeout = err
		case superseded: // DNS names other addresses, so the error may be another machine's
		case !errors.As(err, new(connectError)): // connected, but the handshake failed
			if inDNS || ip == c.good && !c.notFound() {
				handshake = cmp.Or(handshake, err)
			}
		case !isRefused(err):
			other = err
		// The refusal counts if DNS has just returned the address, or if the member last responded there and
		// has shown no sign of moving.
		case inDNS && c.current || ip == c.good && !mayHaveMoved:
			refused = err
		}
	}
	return cmp.Or(handshake, timeout, refused, other)
}

// KnownIPs returns the value of Config.KnownIPs for the next start.
func (c *Cluster) KnownIPs() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	ips := map[string]string{}
	for _, addr := range c.addrs {
		ip := c.cfg.KnownIPs[addr]
		if n := c.names[addr]; n != nil {
			ip = cmp.Or(n.candidates().good, ip)
		}
		if ip != "" {
			ips[addr] = ip
		}
	}
	return ips
}

// Warnings describes a recent DNS fault that known addresses have masked.
func (c *Cluster) Warnings() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	const consequence = "; it uses the last known addresses, and is slow to find a node that moves: check DNS"
	for _, addr := range slices.Sorted(maps.Keys(c.names)) {
		n := c.names[addr]
		switch known := n.candidates(); {
		case len(known.all) == 0 || time.Since(known.ended) > lookupProblemLifetime:
		case known.notFound() && !known.unlisted: // a stopped container has no record
		case known.err != nil:
			return []string{fmt.Sprintf("this node cannot resolve %s (%v)%s", n.host, known.err, consequence)}
		case known.took > c.cfg.DialTimeout:
			return []string{fmt.Sprintf("this node needs %v to resolve %s%s", known.took.Round(time.Second), n.host, consequence)}
		}
	}
	return nil
}
