// Package peer implements the inter-node port, also called the cluster port. Nodes are identified by their data
// directory ID, and "a directory" often stands for the node that has it.
//
// A Cluster carries Raft streams, multiplexed RPCs and memberlist on one listener. A connection
// starts, inside TLS if the node has keys, with a byte that selects its kind and a handshake
// (hello and welcome) that exchanges Identities. An RPC may block for as long as its caller waits.
// Reporter sends the broker's heartbeats (Report) and holds its lease, Collector receives them on the
// Raft leader, and Gossip discovers peers.
//
// A member is a node with this node's cluster ID. Over TLS, it must also not have been removed (Standing). A method
// serves only members, and other callers get CodeNotMember, unless it is registered with HandleOpen or HandleLate.
//
// Whether a node uses plaintext depends on its keys (its certificate and the CAs that it trusts). A
// cluster that enables TLS while it runs passes through the last three rows in order.
//
//	State                     Accepts plaintext  Dials in plaintext
//	no keys                   yes                always
//	no keys, Config.Closed    no                 never: it is waiting for its certificate
//	keys, trust.PlainSpoken   yes                if the peer turns out to have no certificate
//	keys, trust.PlainTaken    yes                never
//	keys, trust.PlainRefused  no                 never
//
// The Identity in a handshake is only a claim, which a plaintext connection takes on trust. Over TLS,
// both ends check it against a trust.Card, the identity in the peer's verified certificate, and
// against the cluster's membership (checkCertificate in secure.go).
//
// Each RPC connection has a reader and a writer goroutine, and each running handler has one. Stop
// ends and awaits them all. A node must stop serving clients before it calls Stop, because other
// nodes treat a refused connection as proof that the process is dead.
package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
)

// Cluster is one node's cluster port. All methods may be called from any goroutine.
type Cluster struct {
	cfg Config
	log *slog.Logger
	// refusalLog rate-limits log messages about refused connections.
	refusalLog   loglimit.Limit[refusedPeer]
	backoff      backoff
	incarnations incarnations
	contacts     contacts
	singleCalls  atomic.Uint64 // counts the calls of CallOnce
	// sought is the last cluster member that dialed this address expecting another data directory.
	sought  atomic.Pointer[Peer]
	misdial atomic.Pointer[Misdial]    // the last connection that was meant for another node or cluster
	keys    atomic.Pointer[trust.Keys] // nil until this node has a certificate
	blank   *trust.Keys                // a placeholder certificate, which tells TLS dialers that keys is nil

	ctx    context.Context // ended by Stop, its cause is ErrStopped
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	// mu guards the fields below. It is taken before the lock of a conn or a hostName.
	mu           sync.Mutex
	started      bool
	stopped      bool
	ln           net.Listener
	self         Identity
	handlers     map[string]handler
	addrs        map[id.DirectoryID]string // the address book, together with brokers
	names        map[string]*hostName      // by "host:port"
	brokers      map[id.BrokerID]id.DirectoryID
	peers        map[peerKey]*peerConn    // outgoing RPC connections
	served       map[*serverConn]struct{} // incoming RPC connections
	sockets      map[net.Conn]time.Time   // unfinished handshakes, with their accept times
	onPeerLost   []func(Peer)
	onSelfChange []func()
	acceptor     map[byte]func(net.Conn, Peer)                 // Raft and memberlist, by connection kind
	listeners    map[*streams]struct{}                         // the owners of those acceptors, for Recheck
	admit        func(context.Context, []byte) ([]byte, error) // see HandleJoin
}

// New checks the configuration; it starts nothing.
func New(cfg Config) (*Cluster, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg,
		log: cfg.Logger,
		self: Identity{ClusterID: cfg.ClusterID, Directory: cfg.Directory, Incarnation: cfg.Incarnation, Broker: id.NoBroker,
			Version: cfg.Version, MinLevel: cfg.MinLevel, MaxLevel: cfg.MaxLevel, Addr: cfg.Advertise},
		incarnations: incarnations{
			confirmed: map[id.DirectoryID]uint64{},
			witnessed: map[id.DirectoryID]uint64{},
			checks:    map[incarnation]*incarnationCheck{},
		},
		names:     map[string]*hostName{},
		handlers:  map[string]handler{},
		addrs:     map[id.DirectoryID]string{},
		brokers:   map[id.BrokerID]id.DirectoryID{},
		peers:     map[peerKey]*peerConn{},
		served:    map[*serverConn]struct{}{},
		sockets:   map[net.Conn]time.Time{},
		acceptor:  map[byte]func(net.Conn, Peer){},
		listeners: map[*streams]struct{}{},
	}
	c.keys.Store(cfg.Keys)
	c.contacts.created = time.Now()
	c.Handle(methodIncarnation, c.incarnations.handleQuery)
	c.Handle(methodCanRelay, c.handleCanRelay)
	c.Handle(methodRelay, c.handleRelay)
	var err error
	if c.blank, err = trust.Blank(); err != nil {
		return nil, err
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c, nil
}

// Start binds the port and serves it. Handlers may be registered before or after.
func (c *Cluster) Start() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started || c.stopped {
		return errors.New("cluster: Start was called already")
	}
	ln, err := c.cfg.NewListener(c.cfg.Listen)
	if err != nil {
		return fmt.Errorf("cluster: listen on %s: %w", c.cfg.Listen, err)
	}
	c.started, c.ln = true, ln
	if c.self.Addr == "" {
		c.self.Addr = ln.Addr().String()
	}
	c.wg.Go(func() { c.accept(ln) })
	return nil
}

// Stop closes the port, cancels every running handler and call, and waits for them. It may be called more than once.
func (c *Cluster) Stop() {
	c.mu.Lock()
	c.stopped = true
	c.cancel(ErrStopped)
	if c.ln != nil {
		c.ln.Close()
	}
	for s := range c.sockets {
		s.Close()
	}
	for s := range c.served {
		s.conn.fail(ErrStopped)
	}
	c.mu.Unlock()
	c.dropPeers(ErrStopped, func(peerKey, *peerConn) bool { return true })
	c.wg.Wait()
}

// Addr returns the bound address (the real port when Config.Listen asked for port 0); nil before Start.
func (c *Cluster) Addr() net.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ln == nil {
		return nil
	}
	return c.ln.Addr()
}

// Self returns this node's identity.
func (c *Cluster) Self() Identity {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.self
}

// SoughtBy returns the last cluster member, if any, that dialed this process expecting another data
// directory.
func (c *Cluster) SoughtBy() (Peer, bool) {
	if p := c.sought.Load(); p != nil {
		return *p, true
	}
	return Peer{}, false
}

// SetClusterID records that this node has joined or founded a cluster. Existing connections stay
// open, and their peers are notified.
func (c *Cluster) SetClusterID(clusterID string) {
	c.changeSelf(func(i *Identity) { i.ClusterID = clusterID })
}

// SetRegistration records this node's broker ID and epoch, and notifies connected peers.
func (c *Cluster) SetRegistration(b id.BrokerID, e id.BrokerEpoch) {
	c.changeSelf(func(i *Identity) { i.Broker, i.Epoch = b, e })
}

func (c *Cluster) changeSelf(change func(*Identity)) {
	c.mu.Lock()
	change(&c.self)
	c.backoff.reset()
	listeners := c.onSelfChange
	body := c.self.append(nil)
	// Pushed under the lock, as in serve and runPeer, so that each connection receives every change
	// since its handshake, in order.
	for s := range c.served {
		s.conn.push(frameIdentity, 0, body)
	}
	for _, p := range c.peers {
		if cn := p.established(); cn != nil {
			cn.push(frameIdentity, 0, body)
		}
	}
	c.mu.Unlock()
	for _, f := range listeners {
		f()
	}
}

// OnPeerLost registers f to be called when an established RPC connection is lost, which is the time
// to Probe the peer. f runs on a goroutine that Stop awaits, and must not block.
func (c *Cluster) OnPeerLost(f func(Peer)) {
	c.mu.Lock()
	c.onPeerLost = append(c.onPeerLost, f)
	c.mu.Unlock()
}

func (c *Cluster) peerLost(p Peer) {
	c.mu.Lock()
	fs := c.onPeerLost
	stopped := c.stopped
	c.mu.Unlock()
	if stopped {
		return
	}
	for _, f := range fs {
		f(p)
	}
}

func (c *Cluster) accept(ln net.Listener) {
	for {
		nc, err := ln.Accept()
		if err != nil {
			if c.ctx.Err() != nil {
				return
			}
			c.log.Error("cluster: accept failed; trying again in 50 ms", "addr", ln.Addr().String(), "error", err)
			select { // out of file descriptors: waiting is all that helps
			case <-time.After(50 * time.Millisecond):
			case <-c.ctx.Done():
				return
			}
			continue
		}
		c.mu.Lock()
		if c.stopped {
			c.mu.Unlock()
			nc.Close()
			continue
		}
		if len(c.sockets) >= maxHandshakes {
			c.dropSlowestLocked()
		}
		c.sockets[nc] = time.Now()
		c.mu.Unlock()
		c.wg.Go(func() { c.greet(nc) })
	}
}

// maxHandshakes limits the connections with an unfinished handshake. When a node starts, each other one dials a lane
// for each of its log directories.
const maxHandshakes = 256

// dropSlowestLocked closes the oldest unfinished handshake from the address that has the most. Real
// nodes finish in milliseconds, and unauthenticated clients must not lock them out.
func (c *Cluster) dropSlowestLocked() {
	has := map[netip.Addr]int{}
	for nc := range c.sockets {
		has[addressOf(nc)]++
	}
	var slowest net.Conn
	most := 0
	for nc, since := range c.sockets {
		if n := has[addressOf(nc)]; n > most || n == most && since.Before(c.sockets[slowest]) {
			slowest, most = nc, n
		}
	}
	delete(c.sockets, slowest)
	slowest.Close()
}

func addressOf(nc net.Conn) netip.Addr {
	tcp, _ := nc.RemoteAddr().(*net.TCPAddr)
	return tcp.AddrPort().Addr() // safe on a nil TCPAddr
}

var errNotYet = errors.New("not accepting connections yet")

// greet performs the server handshake, and dispatches the connection by its kind.
func (c *Cluster) greet(raw net.Conn) {
	nc, kind, peer, err := c.handshake(raw)
	c.mu.Lock()
	delete(c.sockets, raw)
	stopped := c.stopped
	accept := c.acceptor[kind]
	c.mu.Unlock()
	needsAcceptor := kind != kindRPC && kind != kindProbe && kind != kindJoin
	if err == nil && needsAcceptor && accept == nil {
		err = errors.New("no longer accepting connections of this type") // closed since the handshake
	}
	if err != nil || stopped {
		if err != nil && !stopped {
			c.logRefusal(nc, peer, err)
		}
		nc.Close()
		return
	}
	switch kind {
	case kindRPC:
		c.serve(nc, peer)
	case kindProbe, kindJoin:
		nc.Close()
	default:
		// A copy of a running member is always refused. A Raft stream must also come from a confirmed incarnation.
		if c.checkIncarnation(c.ctx, peer, kind == kindRaft) != nil { // the check logs it
			nc.Close()
			return
		}
		accept(nc, peer)
	}
}

// refusedPeer is the rate limit key of a refused connection: its host, and whether it identified
// itself as a node.
type refusedPeer struct {
	host string
	node bool
}

// logRefusal logs a refused connection, subject to the rate limit.
func (c *Cluster) logRefusal(nc net.Conn, peer Peer, err error) {
	isSelf := peer.Directory == c.cfg.Directory && peer.Incarnation == c.cfg.Incarnation
	if isSelf || errors.Is(err, errNotYet) || errors.Is(err, errLeft) { // normal during startup; the peer retries
		c.log.Debug("cluster: connection refused", "from", nc.RemoteAddr().String(), "directory", peer.Directory, "error", err)
		return
	}
	k := refusedPeer{host: nc.RemoteAddr().String(), node: peer.Directory != ""}
	if host, _, err := net.SplitHostPort(k.host); err == nil {
		k.host = host
	}
	c.refusalLog.Log(c.log, slog.LevelWarn, k, time.Now(), "cluster: connection refused",
		"from", nc.RemoteAddr().String(), "directory", peer.Directory, "error", err)
}

// handshake performs the server side of the handshake. The returned connection uses TLS if the
// dialer does. Except for a join, it succeeds only after three checks: receive enforces the plaintext
// policy and verifies the certificate chain, checkHello confirms that the dialer wants this node and
// cluster, and checkCertificate that the certificate supports the identity that it claims.
func (c *Cluster) handshake(raw net.Conn) (net.Conn, byte, Peer, error) {
	if err := raw.SetDeadline(time.Now().Add(5 * c.cfg.DialTimeout)); err != nil {
		return raw, 0, Peer{}, err
	}
	nc, kind, certificate, err := c.receive(raw)
	if err != nil {
		return nc, 0, Peer{}, err
	}
	switch kind {
	case kindRaft, kindRPC, kindPacket, kindStream, kindProbe:
	case kindJoin: // the dialer has no certificate yet; the join handler authenticates it
		return nc, kind, Peer{}, c.answerJoin(nc)
	default:
		return nc, 0, Peer{}, fmt.Errorf("unknown first byte 0x%02x: not a barnabas node", kind)
	}
	want, identity, status, err := readHello(nc)
	self := c.Self()
	if err == nil {
		var why string
		status, why = checkHello(self, kind, want, identity)
		if status == statusOK {
			status, why = c.checkCertificate(nc, kind, certificate, identity)
		}
		if status != statusOK {
			err = errors.New(why)
		} else if kind != kindRPC && kind != kindProbe && !c.accepts(kind) {
			status, err = statusNotServedHere, fmt.Errorf("%w of kind %q", errNotYet, kind)
		}
	}
	peer := peerOf(self, identity, certificate)
	// A member that expects another directory here suggests that this node has lost its data.
	dialerInCluster := identity.ClusterID != "" && identity.Directory != self.Directory
	if status == statusWrongPeer && dialerInCluster {
		c.sought.Store(&peer)
		c.recordMisdial(nc, identity.Directory)
	} else if status == statusWrongCluster {
		c.recordMisdial(nc, identity.Directory)
	}
	if err != nil {
		if status != statusOK { // a reason that the dialer can use
			err = errors.Join(err, writeWelcome(nc, status, []byte(err.Error())))
		}
		return nc, 0, peer, err
	}
	c.backoff.connected(identity)
	if err := writeWelcome(nc, statusOK, self.append(nil)); err != nil {
		return nc, 0, peer, err
	}
	return nc, kind, peer, nc.SetDeadline(time.Time{})
}

// peerOf describes the other end of a connection. certificate is nil unless one was verified.
func peerOf(self, claimed Identity, certificate *trust.Card) Peer {
	certified := certificate != nil
	return Peer{
		Identity:  claimed,
		Member:    isMember(self, claimed),
		Certified: certified,
		Expired:   certified && certificate.Expired,
	}
}

func (c *Cluster) accepts(kind byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acceptor[kind] != nil
}

// dial connects and performs the handshake, unless the peer keeps refusing (backoff.go). All errors wrap ErrUnreachable.
func (c *Cluster) dial(ctx context.Context, kind byte, addr string, want id.DirectoryID) (net.Conn, Peer, error) {
	keys := c.keys.Load()
	if awaitsCertificate := keys == nil && c.cfg.Closed; awaitsCertificate {
		return nil, Peer{}, unreachable(addr, errors.New("this node is waiting for its certificate"))
	}
	key := dialKey{addr, want, kind}
	if err := c.backoff.paused(key, time.Now()); err != nil {
		return nil, Peer{}, err
	}
	nc, peer, err := c.dialName(ctx, addr, want, func(ctx context.Context, addr string, mayBeFreed bool) (net.Conn, Peer, error) {
		nc, peer, err := c.dialAs(ctx, keys, kind, addr, want, mayBeFreed)
		// Anyone on the path can pretend to have no certificate, so the fallback to plaintext is allowed
		// only while the cluster is enabling TLS. errPlain implies that keys is not nil.
		if peerLacksCertificate := errors.Is(err, errPlain); peerLacksCertificate && keys.Plain == trust.PlainSpoken {
			return c.dialAs(ctx, nil, kind, addr, want, mayBeFreed)
		}
		return nc, peer, err
	})
	if err != nil {
		err = unreachable(addr, err)
	}
	if c.backoff.record(key, err, time.Now()); err != nil {
		return nil, Peer{}, err
	}
	c.backoff.connected(peer.Identity)
	if want != "" { // the wanted directory has responded at its address, which confirms this incarnation
		c.incarnations.confirm(peer.Identity)
	}
	return nc, peer, nil
}

// dialAs makes one attempt: over TLS with keys, or in plaintext if they are nil. mayBeFreed means that DNS no
// longer lists the address, so an unrelated node may have it (names.go).
func (c *Cluster) dialAs(
	ctx context.Context, keys *trust.Keys, kind byte, addr string, want id.DirectoryID, mayBeFreed bool,
) (net.Conn, Peer, error) {
	connect, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout)
	defer cancel()
	raw, err := c.cfg.Dial(connect, addr)
	if err != nil {
		return nil, Peer{}, connectError{err}
	}
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	nc, peer, err := c.clientHandshake(ctx, raw, keys, kind, want, mayBeFreed)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("no handshake response yet: %w", ctx.Err())
		} else if errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("no handshake response within %v: %w", c.cfg.DialTimeout, context.DeadlineExceeded)
		}
		return nil, Peer{}, err
	}
	_ = raw.SetDeadline(time.Time{}) // fails only if closed, which the next use reports
	return nc, peer, nil
}

// clientHandshake is the dialer's side of handshake. want is the expected directory, or "" for any.
// Each round trip gets its own DialTimeout.
func (c *Cluster) clientHandshake(
	ctx context.Context, nc net.Conn, keys *trust.Keys, kind byte, want id.DirectoryID, mayBeFreed bool,
) (net.Conn, Peer, error) {
	asked := want
	if mayBeFreed { // a new node that is asked for a member takes itself for that member (SoughtBy)
		asked = ""
	}
	self := c.Self()
	nextTrip := func() { _ = nc.SetDeadline(time.Now().Add(c.cfg.DialTimeout)) }
	var certificate *trust.Card
	if keys != nil {
		nextTrip()
		var err error
		if nc, certificate, err = c.secure(ctx, nc, keys, mayBeFreed); err != nil {
			if nc != nil && errors.Is(err, errPlain) { // lets a node with an empty directory record SoughtBy
				err = errors.Join(err, writeHello(nc, kind, asked, self))
			}
			return nil, Peer{}, err
		}
	}
	nextTrip()
	if err := writeHello(nc, kind, asked, self); err != nil {
		return nil, Peer{}, err
	}
	identity, err := readWelcome(nc)
	if err != nil {
		return nil, Peer{}, err
	}
	if want != "" && identity.Directory != want {
		return nil, Peer{}, fmt.Errorf("%w: wanted %s, found %s", ErrWrongPeer, want, identity.Directory)
	}
	if certificate != nil {
		if status, why := c.checkCertificate(nc, kind, certificate, identity); status != statusOK {
			return nil, Peer{}, fmt.Errorf("%w: %s is not trusted: %s", ErrHandshake, identity.Directory, why)
		}
	}
	return nc, peerOf(self, identity, certificate), nil
}

// Probe opens a fresh connection to the target and closes it. nil means only that something accepts and answers the
// handshake there. ErrRefused may come from a firewall; see ProbeExit.
func (c *Cluster) Probe(ctx context.Context, t Target) (Peer, error) {
	addr, dir, err := c.resolve(t)
	if err != nil {
		return Peer{}, err
	}
	if dir == c.cfg.Directory {
		return Peer{Identity: c.Self(), Member: true}, nil
	}
	nc, peer, err := c.dial(ctx, kindProbe, addr, dir)
	if err != nil {
		return Peer{}, err
	}
	nc.Close()
	return peer, nil
}
