package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Process opens sockets on a host, and closes them all when it is killed.
type Process struct {
	host   *Host
	dead   bool
	frozen bool
	thawed *sync.Cond
}

// Start powers the host on if it was off, and starts a process.
func (h *Host) Start() *Process {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.off {
		h.off = false
		for c := range n.conns { // the new kernel answers any packet of an old connection with RST
			switch {
			case c.peer.owner.host != h:
			case c.unacknowledged:
				c.resetAfter(retransmission)
			default:
				c.resetAfter(keepAlive)
			}
		}
	}
	return &Process{host: h, thawed: sync.NewCond(&n.mu)}
}

// Kill closes the sockets of the process and lets it open no more. Its host refuses connections.
func (p *Process) Kill() { p.end(false) }

// PowerOff kills the process and silences its host until the next Start. Peers notice nothing.
func (p *Process) PowerOff() { p.end(true) }

func (p *Process) end(powerOff bool) {
	n := p.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.dead {
		return
	}
	p.dead, p.frozen, p.host.off = true, false, powerOff
	p.thawed.Broadcast()
	for _, l := range p.host.listeners {
		if l.owner == p {
			l.close()
		}
	}
	for c := range n.conns {
		if c.owner != p {
			continue
		}
		if powerOff && c.peer.nextArrival().IsZero() { // nobody will retransmit what the link holds back
			c.peer.inbox, c.peer.queued = nil, 0
		}
		c.close()
	}
}

// Freeze makes all socket calls of the process block until it is called with false. The host still
// accepts connections and data.
func (p *Process) Freeze(frozen bool) {
	p.host.net.mu.Lock()
	defer p.host.net.mu.Unlock()
	p.frozen = frozen && !p.dead
	p.thawed.Broadcast()
}

// AwaitThaw returns when the process is not frozen.
func (p *Process) AwaitThaw() { p.enter().Unlock() }

// enter locks the network once the process is not frozen.
func (p *Process) enter() *sync.Mutex {
	p.host.net.mu.Lock()
	for p.frozen {
		p.thawed.Wait()
	}
	return &p.host.net.mu
}

// resolve parses host:port. An empty or unspecified host, and localhost, mean the own host.
func (p *Process) resolve(addr string) (netip.AddrPort, error) {
	name, number, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: addr}
	}
	ip, err := netip.ParseAddr(name)
	if name == "" || name == "localhost" || err == nil && ip.IsUnspecified() {
		ip = p.host.addr
	} else if err != nil {
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}

// Listen is net.Listen for TCP.
func (p *Process) Listen(addr string) (net.Listener, error) {
	defer p.enter().Unlock()
	at, err := p.resolve(addr)
	if err == nil && at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), p.host.net.ephemeralPort())
	}
	switch {
	case err != nil:
	case p.dead:
		err = net.ErrClosed
	case at.Addr() != p.host.addr:
		err = os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case p.host.listeners[at.Port()] != nil:
		err = os.NewSyscallError("bind", syscall.EADDRINUSE)
	default:
		l := &listener{owner: p, addr: at, changed: sync.NewCond(&p.host.net.mu)}
		p.host.listeners[at.Port()] = l
		return l, nil
	}
	return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}

// Dial is net.Dialer.DialContext for TCP.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := p.resolve(addr)
	if err == nil {
		var c *conn
		if c, err = p.dial(ctx, to); err == nil {
			return c, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
}

// synLimit is when Linux gives up on a connection attempt.
const synLimit = 127 * time.Second

func (p *Process) dial(ctx context.Context, to netip.AddrPort) (*conn, error) {
	timer := time.NewTimer(p.roundTrip(to.Addr()))
	defer timer.Stop()
	for began := time.Now(); time.Since(began) < synLimit; timer.Reset(retransmission) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-timer.C:
		}
		if c, err := p.connect(to); c != nil || err != nil {
			return c, err
		}
	}
	return nil, os.NewSyscallError("connect", syscall.ETIMEDOUT)
}

func (p *Process) roundTrip(to netip.Addr) time.Duration {
	defer p.enter().Unlock()
	n := p.host.net
	return n.latency(p.host, n.hosts[to]) + n.latency(n.hosts[to], p.host)
}

// connect returns neither a connection nor an error if the host does not respond.
func (p *Process) connect(to netip.AddrPort) (*conn, error) {
	defer p.enter().Unlock()
	n := p.host.net
	target := n.hosts[to.Addr()]
	switch {
	case p.dead:
		return nil, net.ErrClosed
	case !n.reachable(p.host, target):
		return nil, nil
	}
	l := target.listeners[to.Port()]
	if l == nil {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	client, server := newConn(p, netip.AddrPortFrom(p.host.addr, n.ephemeralPort())), newConn(l.owner, to)
	client.peer, server.peer = server, client
	l.backlog = append(l.backlog, server)
	l.changed.Broadcast()
	return client, nil
}

type listener struct {
	owner   *Process
	addr    netip.AddrPort
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	defer l.owner.enter().Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.changed.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	defer l.owner.enter().Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.owner.host.listeners, l.addr.Port())
	for _, c := range l.backlog {
		c.close()
	}
	l.changed.Broadcast()
}
