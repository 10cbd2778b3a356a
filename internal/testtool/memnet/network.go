// Package memnet is TCP in memory, for tests in a synctest bubble.
//
// A Network connects Hosts. A Host runs one Process at a time, which owns sockets. As with TCP, a
// cut link loses no data and resets nothing: the bytes arrive in order once it is restored. One
// mutex guards a whole Network, and no goroutine outlives a call.
package memnet

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// Latency is the one-way delay of a healthy link.
	Latency = 250 * time.Microsecond
	// retransmission is the interval between attempts to reach a silent host.
	retransmission = time.Second
	// keepAlive is how long an idle connection survives the reboot of its peer.
	keepAlive = 15 * time.Second
)

// Network is a set of hosts and the links between them.
type Network struct {
	mu       sync.Mutex
	hosts    map[netip.Addr]*Host
	links    map[direction]Link
	conns    map[*conn]struct{} // all open ends
	lastPort uint16
	sent     int
}

type direction struct{ from, to *Host }

// Link describes the traffic from one host to another. The zero value is a healthy link.
type Link struct {
	Cut       bool          // data is held back, and connection attempts get no response
	Delay     time.Duration // added to Latency
	Rate      int           // if positive, the bytes per second of each connection
	MaxPacket int           // if positive, a connection stalls at the first larger write
}

// Drops reports whether the link holds back a packet of the given size.
func (l Link) Drops(size int) bool { return l.Cut || l.MaxPacket > 0 && size > l.MaxPacket }

// Transmission returns how long the link is busy with a packet of the given size.
func (l Link) Transmission(size int) time.Duration {
	if l.Rate == 0 {
		return 0
	}
	return time.Duration(size) * time.Second / time.Duration(l.Rate)
}

// New returns a network without hosts.
func New() *Network {
	return &Network{hosts: map[netip.Addr]*Host{}, links: map[direction]Link{}, conns: map[*conn]struct{}{}}
}

// Host is a machine on a Network.
type Host struct {
	net       *Network
	addr      netip.Addr
	off       bool
	listeners map[uint16]*listener
}

// AddHost returns a running host. If several share an address, connections to it reach the first.
func (n *Network) AddHost(addr netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{net: n, addr: addr, listeners: map[uint16]*listener{}}
	if n.hosts[addr] == nil {
		n.hosts[addr] = h
	}
	return h
}

// Change edits the link in one direction. It applies to open connections too.
func (n *Network) Change(from, to *Host, edit func(*Link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	link := n.links[direction{from, to}]
	edit(&link)
	n.links[direction{from, to}] = link
	for c := range n.conns {
		if c.owner.host == to && c.peer.owner.host == from {
			c.reader.wake()
		}
	}
}

// Link returns the link in one direction.
func (n *Network) Link(from, to *Host) Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links[direction{from, to}]
}

// Sent returns the number of bytes that were written to all connections.
func (n *Network) Sent() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent
}

// Reset aborts all connections between two hosts, as a firewall does that sends RST to both.
func (n *Network) Reset(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if d := (direction{c.owner.host, c.peer.owner.host}); d == (direction{a, b}) || d == (direction{b, a}) {
			c.inbox, c.queued = nil, 0
			c.resetAfter(0)
		}
	}
}

// reachable reports whether a handshake between two hosts can complete.
func (n *Network) reachable(a, b *Host) bool {
	return b != nil && !a.off && !b.off && !n.links[direction{a, b}].Cut && !n.links[direction{b, a}].Cut
}

func (n *Network) latency(from, to *Host) time.Duration {
	return Latency + n.links[direction{from, to}].Delay
}

// ephemeralPort returns a port in Linux's default range.
func (n *Network) ephemeralPort() uint16 {
	const first, count = 32768, 28232
	n.lastPort = (n.lastPort + 1) % count
	return first + n.lastPort
}
