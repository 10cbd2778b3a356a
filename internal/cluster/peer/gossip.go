package peer

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// GossipConfig describes discovery.
type GossipConfig struct {
	// Seeds are "host:port" addresses of cluster ports, tried along with the address book. One
	// reachable node is enough to discover all peers.
	Seeds []string
	// Gone, if not nil, excludes directories in the address book from being tried.
	Gone func(id.DirectoryID) bool
	// Gossip, Probe and PushPull are memberlist's intervals. Defaults 1 s, 5 s, 30 s: discovery is not liveness.
	Gossip, Probe, PushPull time.Duration
}

func (c GossipConfig) withDefaults() GossipConfig {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.Gossip, time.Second)
	def(&c.Probe, 5*time.Second)
	def(&c.PushPull, 30*time.Second)
	return c
}

// Gossip discovers peers with memberlist over the cluster port. Its results are hints; broker
// reports determine liveness.
//
// It runs two accepting goroutines, one that joins seeds, and one per inbound connection and per
// destination. Stop waits for them. memberlist's own goroutines end shortly after.
type Gossip struct {
	c   *Cluster
	cfg GossipConfig
	log *slog.Logger
	m   *memberlist.Memberlist
	t   *gossipTransport

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	update chan struct{} // buffered 1: self has changed

	mu      sync.Mutex
	peers   map[id.DirectoryID]Identity
	addrs   map[string]string // by node name; copied because memberlist mutates its Nodes concurrently
	changed chan struct{}
}

// StartGossip begins discovery on a started port.
func (c *Cluster) StartGossip(cfg GossipConfig) (*Gossip, error) {
	g := &Gossip{c: c, cfg: cfg.withDefaults(), log: c.log, update: make(chan struct{}, 1), peers: map[id.DirectoryID]Identity{},
		addrs: map[string]string{}, changed: make(chan struct{})}
	ip, port, err := c.gossipAddr(c.Self().Addr, c.Addr())
	if err != nil {
		return nil, err
	}
	g.ctx, g.cancel = context.WithCancel(c.ctx)
	g.t = newGossipTransport(c, ip, port)
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.Transport = string(c.cfg.Directory), g.t
	conf.BindPort, conf.AdvertiseAddr, conf.AdvertisePort = port, ip.String(), port
	conf.Delegate, conf.Events, conf.Alive = g, g, g
	conf.DisableTcpPings, conf.EnableCompression = true, false
	conf.GossipInterval = g.cfg.Gossip
	conf.ProbeInterval = g.cfg.Probe
	conf.ProbeTimeout = g.cfg.Probe / 2
	conf.PushPullInterval = g.cfg.PushPull
	conf.TCPTimeout, conf.DeadNodeReclaimTime = 2*time.Second, time.Second
	conf.LogOutput = gossipLog{c.log}
	if g.m, err = memberlist.Create(conf); err != nil {
		_ = g.t.Shutdown()
		return nil, fmt.Errorf("cluster: memberlist: %w", err)
	}
	c.mu.Lock()
	c.onSelfChange = append(c.onSelfChange, func() {
		select {
		case g.update <- struct{}{}:
		default:
		}
	})
	c.mu.Unlock()
	g.wg.Go(g.run)
	return g, nil
}

// gossipAddr resolves the advertised address to the IP and port that memberlist needs. It
// substitutes the machine's first non-loopback IPv4 address for a wildcard, which peers cannot
// dial. If the port is bound on all interfaces it does the same for loopback, to which many
// machines resolve their own name.
func (c *Cluster) gossipAddr(addr string, bound net.Addr) (net.IP, int, error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, 0, fmt.Errorf("cluster: advertised address %q: %w", addr, err)
	}
	port, err := strconv.Atoi(p)
	if err != nil {
		return nil, 0, fmt.Errorf("cluster: advertised address %q: %w", addr, err)
	}
	ip, err := c.ownIP(host)
	if err != nil {
		return nil, 0, fmt.Errorf("cluster: advertised address %q: %w", addr, err)
	}
	tcp, ok := bound.(*net.TCPAddr)
	everywhere := ok && tcp.IP.IsUnspecified()
	if ip != nil && !ip.IsUnspecified() && !(everywhere && ip.IsLoopback()) {
		return ip, port, nil
	}
	locals, err := net.InterfaceAddrs()
	if err != nil {
		return nil, 0, fmt.Errorf("cluster: no address to advertise: %w", err)
	}
	best := net.IPv4(127, 0, 0, 1)
	for _, l := range locals {
		if n, ok := l.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
			best = n.IP
			break
		}
	}
	return best, port, nil
}

// ownIP resolves this node's host name, preferring IPv4. An empty name yields nil.
func (c *Cluster) ownIP(host string) (best net.IP, _ error) {
	if host == "" {
		return nil, nil
	}
	ips, err := c.cfg.lookupHost(c.ctx, host)
	for _, text := range ips {
		text, _, _ = strings.Cut(text, "%") // an IPv6 zone
		if ip := net.ParseIP(text); best == nil || best.To4() == nil && ip.To4() != nil {
			best = ip
		}
	}
	return best, err
}

// Stop announces this node's departure and ends discovery. Peers that miss the announcement detect
// it later. Call it before Cluster.Stop.
func (g *Gossip) Stop() error {
	g.cancel()
	_ = g.t.streams.Close() // interrupts Join, which has no context; Leave uses only packets
	g.wg.Wait()
	_ = g.m.Leave(500 * time.Millisecond)
	err := g.m.Shutdown()
	g.t.wait()
	return err
}

// Peers returns what is known of the other nodes, by directory, and a channel that is closed when that changes.
func (g *Gossip) Peers() ([]Identity, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ps := make([]Identity, 0, len(g.peers))
	for _, p := range g.peers {
		ps = append(ps, p)
	}
	slices.SortFunc(ps, func(a, b Identity) int { return strings.Compare(string(a.Directory), string(b.Directory)) })
	return ps, g.changed
}

// run retries the seeds and the address book until it finds a peer. It then periodically retries
// the missing ones, which heals a network partition.
func (g *Gossip) run() {
	pause := 200 * time.Millisecond
	for {
		seeds := g.missing()
		var joins sync.WaitGroup
		for _, seed := range seeds {
			joins.Go(func() {
				if err := g.join(seed); err != nil && g.ctx.Err() == nil {
					g.log.Debug("cluster: a seed node did not respond", "seed", seed, "error", err)
				}
			})
		}
		joins.Wait()
		if peers, _ := g.Peers(); len(peers) > 0 || len(seeds) == 0 {
			pause = 30 * time.Second
		} else {
			pause = min(2*pause, 5*time.Second)
		}
		timer := time.NewTimer(pause)
		select {
		case <-g.ctx.Done():
			timer.Stop()
			return
		case <-g.update:
			timer.Stop()
			if err := g.m.UpdateNode(time.Second); err != nil && g.ctx.Err() == nil {
				g.log.Debug("cluster: failed to gossip this node's update", "error", err)
			}
		case <-timer.C:
		}
	}
}

// join contacts one seed. It resolves the name itself, because memberlist's lookup cannot be canceled.
func (g *Gossip) join(seed string) error {
	host, port, err := net.SplitHostPort(seed)
	if err != nil {
		return err
	}
	ips, err := g.c.cfg.lookupHost(g.ctx, host)
	if err != nil {
		return err
	}
	var addrs []string
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	_, err = g.m.Join(addrs)
	return err
}

// missing returns the addresses to try that are neither this node's nor a known peer's.
func (g *Gossip) missing() []string {
	seeds := slices.Clone(g.cfg.Seeds)
	for d, addr := range g.c.addresses() {
		if g.cfg.Gone == nil || !g.cfg.Gone(d) {
			seeds = append(seeds, addr)
		}
	}
	slices.Sort(seeds)
	known := map[string]bool{g.c.Self().Addr: true}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.peers {
		known[p.Addr] = true
	}
	for _, addr := range g.addrs {
		known[addr] = true
	}
	return slices.DeleteFunc(slices.Compact(seeds), func(s string) bool { return known[s] })
}

var (
	_ memberlist.Delegate      = (*Gossip)(nil)
	_ memberlist.EventDelegate = (*Gossip)(nil)
	_ memberlist.AliveDelegate = (*Gossip)(nil)
)

// NodeMeta implements memberlist.Delegate: this node's Identity.
func (g *Gossip) NodeMeta(limit int) []byte {
	self := g.c.Self()
	b := self.append(nil)
	if len(b) > limit {
		self.Version = ""
		b = self.append(nil)
	}
	if len(b) > limit {
		return nil // peers then know only that there is a node
	}
	return b
}

// NotifyMsg implements memberlist.Delegate; there are no messages.
func (g *Gossip) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (g *Gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (g *Gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *Gossip) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects members of other clusters, which a
// node without a cluster ID may gossip about.
func (g *Gossip) NotifyAlive(n *memberlist.Node) error {
	p, ok := identityOf(n)
	if self := g.c.Self(); ok && p.ClusterID != "" && self.ClusterID != "" && p.ClusterID != self.ClusterID {
		return fmt.Errorf("node %s belongs to cluster %s", n.Name, p.ClusterID)
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (g *Gossip) NotifyJoin(n *memberlist.Node) { g.NotifyUpdate(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *Gossip) NotifyUpdate(n *memberlist.Node) {
	p, ok := identityOf(n)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addrs[n.Name] = n.Address()
	if !ok || p.Directory == g.c.cfg.Directory {
		return
	}
	g.peers[p.Directory] = p
	g.changedLocked()
}

// NotifyLeave implements memberlist.EventDelegate.
func (g *Gossip) NotifyLeave(n *memberlist.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.addrs, n.Name)
	delete(g.peers, id.DirectoryID(n.Name))
	g.changedLocked()
}

func (g *Gossip) changedLocked() {
	close(g.changed)
	g.changed = make(chan struct{})
}

func identityOf(n *memberlist.Node) (Identity, bool) {
	r := &reader{b: n.Meta}
	p := readIdentity(r)
	return p, !r.bad && string(p.Directory) == n.Name
}

// gossipLog turns memberlist's lines into log records: "[WARN] memberlist: text".
type gossipLog struct{ log *slog.Logger }

func (l gossipLog) Write(b []byte) (int, error) {
	line := string(bytes.TrimSpace(b))
	level := slog.LevelDebug
	refuting := strings.Contains(line, "memberlist: Refuting ") // normal after a restart: peers still have the old state
	if !refuting && (strings.Contains(line, "[ERR]") || strings.Contains(line, "[WARN]")) {
		level = slog.LevelInfo // discovery is never urgent
	}
	if i := strings.Index(line, "memberlist: "); i >= 0 {
		line = line[i:]
	}
	l.log.Log(context.Background(), level, line)
	return len(b), nil
}
