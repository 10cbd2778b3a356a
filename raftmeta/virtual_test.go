package raftmeta

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// settleTime lets a virtual cluster finish an election or a commit. It is far below Raft's timeouts.
const settleTime = 50 * time.Millisecond

// virtualCluster runs nodes in virtual time, on in-memory disks and an in-memory network. Its nodes are
// named by single letters. A test can replace the response to any RPC.
type virtualCluster struct {
	t     *testing.T
	clock *hookedClock
	net   *memnet.Network
	hosts map[id.DirectoryID]*virtualHost

	voters      []Server
	tune        func(*Config) // may be nil
	beforeStart func(*Node)   // may be nil

	mu    sync.Mutex
	nodes map[id.DirectoryID]*Node
	hooks map[string]func(rpc) ([]byte, error) // by method
}

type virtualHost struct {
	*memnet.Host
	addr string
	disk *vfs.Mem
}

// rpc is a call between nodes. deliver passes it to the callee's handler.
type rpc struct {
	from, to id.DirectoryID
	payload  []byte
	deliver  func() ([]byte, error)
}

// hookedClock runs a function at the next reading of the boot clock.
type hookedClock struct {
	synctest.Clock
	next atomic.Pointer[func()]
}

func (c *hookedClock) Boot() time.Duration {
	hook := c.next.Swap(nil)
	if hook != nil {
		(*hook)()
	}
	return c.Clock.Boot()
}

// withHosts runs a test on hosts whose nodes it has to start. All are voters.
func withHosts(t *testing.T, names string, test func(*virtualCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &virtualCluster{
			t: t, clock: &hookedClock{Clock: synctest.NewClock()}, net: memnet.New(),
			hosts: map[id.DirectoryID]*virtualHost{}, nodes: map[id.DirectoryID]*Node{},
			hooks: map[string]func(rpc) ([]byte, error){},
		}
		for i, name := range names {
			ip := netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 1)})
			c.hosts[id.DirectoryID(name)] = &virtualHost{c.net.AddHost(ip), fmt.Sprint(ip, ":7946"), vfs.NewMem(nil)}
			c.voters = append(c.voters, c.server(id.DirectoryID(name)))
		}
		defer func() {
			for name := range c.hosts {
				c.stop(name)
			}
			time.Sleep(time.Minute) // lets the library's timers expire
		}()
		test(c)
	})
}

// withLeader runs a test on a running cluster that node a leads.
func withLeader(t *testing.T, names string, test func(*virtualCluster)) {
	t.Helper()
	withHosts(t, names, func(c *virtualCluster) {
		c.startAll()
		test(c)
	})
}

// startAll starts all nodes, elects node a, and bootstraps the state at the newest feature level.
func (c *virtualCluster) startAll() {
	for _, s := range c.voters {
		c.start(s.ID)
	}
	time.Sleep(settleTime)
	a := c.node("a")
	a.inst.Load().transport.TimeoutNowIf(func() bool { return a.leaderTerm() == 0 })
	time.Sleep(settleTime) // so that the leader's barrier precedes the command, and the log ends with a command
	c.commit(bootstrapCommand("AAAAAAAAAAAAAAAAAAAAAA"))
	time.Sleep(settleTime)
}

func bootstrapCommand(cluster string) *statepb.Command {
	bootstrap := &statepb.Bootstrap{ClusterId: cluster, Level: state.MaxLevel}
	return &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: bootstrap}}
}

func (c *virtualCluster) server(name id.DirectoryID) Server { return Server{name, c.hosts[name].addr} }

// create returns a node that is not started.
func (c *virtualCluster) create(name id.DirectoryID) *Node {
	host := c.hosts[name]
	sockets := host.Start()
	listener, err := sockets.Listen(host.addr)
	rafttest.Must(c.t, err)
	e := virtualEndpoint{listener, sockets, c, name}
	cfg := Config{
		Dir: "/raft", ID: name, Bootstrap: c.voters, Stream: e, Peers: e, FS: host.disk, Clock: c.clock,
		SegmentBytes: 64 << 10, TickEvery: 10 * time.Second,
	}
	if c.tune != nil {
		c.tune(&cfg)
	}
	n, err := New(cfg)
	rafttest.Must(c.t, err)
	return n
}

func (c *virtualCluster) start(name id.DirectoryID) *Node {
	n := c.create(name)
	if c.beforeStart != nil {
		c.beforeStart(n)
	}
	rafttest.Must(c.t, n.Start())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[name] = n
	return n
}

func (c *virtualCluster) stop(name id.DirectoryID) {
	c.mu.Lock()
	n := c.nodes[name]
	delete(c.nodes, name)
	c.mu.Unlock()
	if n != nil {
		rafttest.Must(c.t, n.Stop())
	}
}

func (c *virtualCluster) node(name id.DirectoryID) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

func (c *virtualCluster) raft(name id.DirectoryID) *raft.Raft { return c.node(name).inst.Load().r }

// commit applies a command on node a. It may be called from a hook.
func (c *virtualCluster) commit(command *statepb.Command) *statepb.Result {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	r, err := c.node("a").Proposer.ProposeRaw(ctx, command)
	if err != nil || r.Code != statepb.Code_OK {
		c.t.Errorf("%v: %v, %v", command, r, err)
	}
	return r
}

// transfer moves the leadership. It may be called from a hook.
func (c *virtualCluster) transfer(from, to id.DirectoryID) {
	err := c.node(from).TransferTo(c.t.Context(), c.server(to))
	time.Sleep(settleTime)
	if err != nil || c.node(to).leaderTerm() == 0 {
		c.t.Errorf("%s did not take over from %s: %v", to, from, err)
	}
}

// isolate blocks a node's Raft connections, but not its RPCs.
func (c *virtualCluster) isolate(name id.DirectoryID) {
	for _, other := range c.hosts {
		c.net.Change(c.hosts[name].Host, other.Host, func(l *memnet.Link) { l.Cut = true })
		c.net.Change(other.Host, c.hosts[name].Host, func(l *memnet.Link) { l.Cut = true })
	}
}

// intercept makes hook serve all calls of a method.
func (c *virtualCluster) intercept(method string, hook func(rpc) ([]byte, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hooks[method] = hook
}

// respond gives all calls of a method the same response.
func (c *virtualCluster) respond(method string, response []byte, err error) {
	c.intercept(method, func(rpc) ([]byte, error) { return response, err })
}

// before runs action ahead of the next call of a method.
func (c *virtualCluster) before(method string, action func()) {
	var done atomic.Bool
	c.intercept(method, func(call rpc) ([]byte, error) {
		repeated := done.Swap(true)
		if !repeated {
			action()
		}
		return call.deliver()
	})
}

// virtualEndpoint is the raft.StreamLayer and the Peers of one node.
type virtualEndpoint struct {
	net.Listener
	sockets *memnet.Process
	cluster *virtualCluster
	name    id.DirectoryID
}

func (e virtualEndpoint) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return e.sockets.Dial(ctx, string(to))
}

func (e virtualEndpoint) Call(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	c := e.cluster
	time.Sleep(memnet.Latency)
	call := rpc{e.name, to, payload, func() ([]byte, error) {
		callee := c.node(to)
		if callee == nil {
			return nil, errCut
		}
		return callee.Handlers()[method](ctx, e.name, payload)
	}}
	c.mu.Lock()
	hook := c.hooks[method]
	c.mu.Unlock()
	if hook != nil {
		return hook(call)
	}
	return call.deliver()
}

func (e virtualEndpoint) CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return e.Call(ctx, to, method, payload)
}

func (e virtualEndpoint) CallOnce(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error) {
	return e.Call(ctx, to, method, payload)
}
