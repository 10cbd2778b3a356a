// Package proxy injects network faults into loopback TCP connections. A Network links named
// endpoints ("ends"), and can block (cut) or delay each direction between two of them separately.
//
// As with dropped packets under TCP, a cut loses no data and resets nothing: the bytes arrive in
// order after it is healed, if the connection is still open. All peers share the loopback address,
// so a listener identifies the source from the first bytes (Identify).
//
// There is one goroutine per listener, one per connection, two more per direction, and one for a Relay.
// Close stops and waits for all of them.
package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Identify reads as much of a new connection as it needs and returns the name of the end that opened it.
type Identify func(r io.Reader) (name string, err error)

// Always returns an Identify that attributes every connection to name.
func Always(name string) Identify { return func(io.Reader) (string, error) { return name, nil } }

// Network is a set of links. All methods are safe for concurrent use.
type Network struct {
	mu     sync.Mutex
	rules  map[pair]rule
	change chan struct{} // closed and replaced when a rule changes
	ports  map[string]*port
	closed bool
	wg     sync.WaitGroup
}

type pair struct{ from, to string }

type rule struct {
	cut   bool
	delay time.Duration
	mtu   int // 0 is unlimited
}

// port is the listener in front of one destination. Network.mu guards its mutable fields.
type port struct {
	name, addr, target string
	identify           Identify
	relay              Relay               // nil passes the bytes unchanged
	listener           net.Listener        // nil while down
	conns              map[net.Conn]string // both sides of every connection, with the end that opened it
	forwardsRefusals   bool
	reached            bool // the target has accepted a connection since the last Down
}

// New returns a network without links.
func New() *Network {
	return &Network{rules: map[pair]rule{}, ports: map[string]*port{}, change: make(chan struct{})}
}

// Add opens a listener in front of target ("host:port", which need not listen yet) for connections
// to the end called name, and returns its address. One end may have several listeners, of different
// kinds.
func (n *Network) Add(kind, name, target string, identify Identify) (addr string, err error) {
	p := &port{name: name, addr: "127.0.0.1:0", target: target, identify: identify, conns: map[net.Conn]string{}}
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.listenLocked(p); err != nil {
		return "", err
	}
	n.ports[kind+"/"+name] = p
	return p.addr, nil
}

func (n *Network) listenLocked(p *port) error {
	if n.closed {
		return errors.New("the network is closed")
	}
	l, err := net.Listen("tcp", p.addr)
	if err != nil {
		return fmt.Errorf("cannot listen in front of %s: %w", p.name, err)
	}
	p.listener, p.addr = l, l.Addr().String()
	n.wg.Add(1)
	go n.accept(p, l)
	return nil
}

// Cut blocks traffic in one direction.
func (n *Network) Cut(from, to string) { n.set(from, to, func(r *rule) { r.cut = true }) }

// Delay adds latency in one direction, preserving order.
func (n *Network) Delay(from, to string, by time.Duration) {
	n.set(from, to, func(r *rule) { r.delay = by })
}

// LimitPackets imitates a link that drops packets above a size, in one direction: a connection stalls
// at the first larger burst of data.
func (n *Network) LimitPackets(from, to string, bytes int) {
	n.set(from, to, func(r *rule) { r.mtu = bytes })
}

// Restore undoes Cut, Delay and LimitPackets from one end to another.
func (n *Network) Restore(from, to string) { n.set(from, to, func(r *rule) { *r = rule{} }) }

// Isolate cuts one end from the others, both ways.
func (n *Network) Isolate(name string, others ...string) {
	for _, o := range others {
		n.Cut(name, o)
		n.Cut(o, name)
	}
}

// Heal undoes every Cut, Delay and LimitPackets.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules = map[pair]rule{}
	n.changedLocked()
}

func (n *Network) set(from, to string, edit func(*rule)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.rules[pair{from, to}]
	edit(&r)
	n.rules[pair{from, to}] = r
	n.changedLocked()
}

func (n *Network) changedLocked() {
	close(n.change)
	n.change = make(chan struct{})
}

// Down simulates a dead process: it refuses new connections to the endpoint, and closes its inbound
// and outbound ones.
func (n *Network) Down(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.ports {
		p.reached = p.reached && p.name != name
		if p.name == name && p.listener != nil {
			p.listener.Close()
			p.listener = nil
		}
		for c, opener := range p.conns {
			if p.name == name || opener == name {
				c.Close()
			}
		}
	}
}

// Up accepts connections to the end again, at the same address.
func (n *Network) Up(name string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.ports {
		if p.name == name && p.listener == nil {
			if err := n.listenLocked(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// Reset closes every connection between two ends, whoever opened it.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.ports {
		for c, opener := range p.conns {
			if (p.name == a && opener == b) || (p.name == b && opener == a) {
				c.Close()
			}
		}
	}
}

// Close ends every link and waits for its goroutines.
func (n *Network) Close() {
	n.mu.Lock()
	n.closed = true
	for _, p := range n.ports {
		if p.listener != nil {
			p.listener.Close()
		}
		for c := range p.conns {
			c.Close()
		}
	}
	n.changedLocked()
	n.mu.Unlock()
	n.wg.Wait()
}

func (n *Network) accept(p *port, l net.Listener) {
	defer n.wg.Done()
	for {
		c, err := l.Accept()
		if err != nil {
			return // closed by Down or Close
		}
		n.mu.Lock()
		if n.closed || p.listener != l {
			n.mu.Unlock()
			c.Close()
			continue
		}
		p.conns[c] = ""
		n.wg.Add(1)
		n.mu.Unlock()
		go n.serve(p, c)
	}
}

// dialLimit is generous, because a closed port refuses at once. Only a starved process takes long to connect, and
// a timeout would look like a dead target.
const dialLimit = 20 * time.Second

// serve proxies one connection until both directions have ended.
func (n *Network) serve(p *port, in net.Conn) {
	defer n.wg.Done()
	defer n.closeAndUntrack(p, in)
	var head bytes.Buffer
	opener, err := p.identify(io.TeeReader(in, &head))
	if err != nil {
		return // unidentified source
	}
	out, err := net.DialTimeout("tcp", p.target, dialLimit)
	if err != nil {
		in.(*net.TCPConn).SetLinger(0) // nobody listens: a reset is the nearest to a refusal
		n.refuseLikeTarget(p)
		return
	}
	defer n.closeAndUntrack(p, out)
	if !n.track(p, opener, in, out) {
		return
	}
	out, awaitRelay := n.relayed(p, out)
	defer awaitRelay()
	l := &link{stop: make(chan struct{}), in: in, out: out}
	var both sync.WaitGroup
	both.Add(2)
	go func() {
		defer both.Done()
		n.forward(pair{opener, p.name}, l, out, io.MultiReader(&head, in))
	}()
	go func() {
		defer both.Done()
		n.forward(pair{p.name, opener}, l, in, out)
	}()
	both.Wait()
}

// link is one connection through the network: two sockets.
type link struct {
	once    sync.Once
	stop    chan struct{} // closed by abort
	in, out net.Conn
}

// abort ends both directions at once.
func (l *link) abort() {
	l.once.Do(func() {
		close(l.stop)
		l.in.Close()
		l.out.Close()
	})
}

func (n *Network) track(p *port, opener string, conns ...net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range conns {
		p.conns[c] = opener
	}
	p.reached = p.reached || p.listener != nil
	return !n.closed && p.listener != nil
}

func (n *Network) closeAndUntrack(p *port, c net.Conn) {
	c.Close()
	n.mu.Lock()
	delete(p.conns, c)
	n.mu.Unlock()
}

// chunk is the data of one read, with its earliest delivery time.
type chunk struct {
	data []byte
	due  time.Time
}

// forward copies one direction. EOF half-closes the destination, and any other error aborts the
// link.
func (n *Network) forward(p pair, l *link, to net.Conn, from io.Reader) {
	chunks := make(chan chunk, 64)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(chunks)
		if err := n.read(p, from, chunks, l.stop); !errors.Is(err, io.EOF) {
			l.abort()
		}
	})
	if err := n.write(p, to, chunks, l.stop); err != nil {
		l.abort()
	} else if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only when the link was aborted
	}
	reading.Wait()
}

func (n *Network) read(p pair, from io.Reader, chunks chan<- chunk, stop <-chan struct{}) error {
	buffer := make([]byte, 64<<10)
	for {
		got, err := from.Read(buffer)
		if got > 0 {
			r, _ := n.rule(p)
			select {
			case chunks <- chunk{bytes.Clone(buffer[:got]), time.Now().Add(r.delay)}:
			case <-stop:
				return net.ErrClosed
			}
		}
		if err != nil {
			return err
		}
	}
}

func (n *Network) write(p pair, to net.Conn, chunks <-chan chunk, stop <-chan struct{}) error {
	for c := range chunks {
		if !n.awaitDelivery(p, c, stop) {
			return net.ErrClosed
		}
		if _, err := to.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}

// awaitDelivery waits until the chunk is due and no rule blocks it. It returns false if the
// connection must close.
func (n *Network) awaitDelivery(p pair, c chunk, stop <-chan struct{}) bool {
	for {
		r, changed := n.rule(p)
		wait, blocked := time.Until(c.due), r.cut || r.mtu > 0 && len(c.data) > r.mtu
		if !blocked && wait <= 0 {
			return !n.isClosed()
		}
		var timer <-chan time.Time
		if !blocked {
			timer = time.After(wait)
		}
		select {
		case <-timer:
		case <-changed:
			if n.isClosed() {
				return false
			}
		case <-stop:
			return false
		}
	}
}

func (n *Network) rule(p pair) (rule, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rules[p], n.change
}

func (n *Network) isClosed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.closed
}
