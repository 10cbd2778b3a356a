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
