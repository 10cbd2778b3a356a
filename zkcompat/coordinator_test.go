package zkcompat_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// testCoordinator runs the real group coordinator on a fakeLog.
type testCoordinator struct {
	f      *fakeLog
	driver *groupcoord.Driver
	feed   *fakeNode // what the coordinator has applied

	mu     sync.Mutex
	end    context.CancelFunc
	done   chan struct{}
	change chan struct{} // closed at the next term

	clock *bootClock    // nil if the coordinator runs in real time
	held  chan struct{} // with clock: receives a value for each request that is held on arrival
}

// coordinate starts a coordinator that runs in real time.
func (f *fakeLog) coordinate(t testing.TB) *testCoordinator {
	c := &testCoordinator{f: f}
	c.start(t, clock.System{}, func() core.Coordinator { return coordinator.New(core.Config{}) })
	return c
}

// pausedCoordinator starts a coordinator whose clock moves only in advanceToGeneration, so that no
// hold times out on a slow machine.
func (f *fakeLog) pausedCoordinator(t testing.TB) *testCoordinator {
	c := &testCoordinator{f: f, clock: &bootClock{}, held: make(chan struct{}, 16)}
	c.start(t, c.clock, func() core.Coordinator { return holdObserver{coordinator.New(core.Config{}), c.held} })
	return c
}

// holdObserver signals each request that the coordinator neither proposes nor answers on arrival.
type holdObserver struct {
	core.Coordinator
	held chan<- struct{}
}

func (o holdObserver) Request(v *state.View, r core.Request, now time.Duration) []core.Action {
	r.Waited = 0 // the client's node measures it in real time
	actions := o.Coordinator.Request(v, r, now)
	if !slices.ContainsFunc(actions, func(a core.Action) bool { return a.Request == r.ID }) {
		o.held <- struct{}{}
	}
	return actions
}

func (c *testCoordinator) awaitHold(t testing.TB) {
	t.Helper()
	select {
	case <-c.held:
	case <-time.After(time.Minute):
		t.Fatal("the coordinator did not hold the request")
	}
}

// advanceToGeneration runs the clock until generation n of group g is published.
func (c *testCoordinator) advanceToGeneration(t testing.TB, n int32) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() error {
		row, _ := c.f.view().ZooKeeperGroup("g")
		if row.Generation() == n {
			return nil
		}
		c.clock.add(time.Second)
		c.f.apply(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}) // wakes the driver
		return fmt.Errorf("generation %d, want %d", row.Generation(), n)
	})
}

func (c *testCoordinator) start(t testing.TB, clk clock.Clock, newCoordinator func() core.Coordinator) {
	c.change = make(chan struct{})
	c.feed = c.f.newNode()
	c.driver = groupcoord.NewDriver(groupcoord.DriverConfig{Proposer: c.feed, Views: c.feed, Clock: clk,
		NewCoordinator: newCoordinator, Log: slog.New(slog.NewTextHandler(testLog{t}, nil))})
	c.feed.applied = c.driver.Applied
	c.f.join(t, c.feed, 0)
	c.failover()
	t.Cleanup(c.stop)
}

// failover starts a new term, which discards the coordinator's in-memory state.
func (c *testCoordinator) failover() {
	c.stop()
	ctx, cancel := context.WithCancel(context.Background())
	c.mu.Lock()
	c.end, c.done = cancel, make(chan struct{})
	done := c.done
	close(c.change)
	c.change = make(chan struct{})
	c.mu.Unlock()
	go func() { defer close(done); c.driver.Run(ctx, 1) }()
}

func (c *testCoordinator) stop() {
	c.mu.Lock()
	end, done := c.end, c.done
	c.mu.Unlock()
	if end != nil {
		end()
		<-done
	}
}

// Call implements groupcoord.Caller.
func (c *testCoordinator) Call(ctx context.Context, _ peer.Target, _ string, payload []byte) ([]byte, error) {
	return c.driver.Handle(ctx, peer.Peer{}, payload)
}

// Leader implements groupcoord.Leaders. The same node leads in every term.
func (c *testCoordinator) Leader() (id.DirectoryID, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return "d", c.change
}

// coordinated adds a node whose clients' requests go to a coordinator.
func (f *fakeLog) coordinated(t testing.TB, c *testCoordinator, lag time.Duration) *fakeNode {
	n := f.newNode()
	client := groupcoord.NewClient(groupcoord.ClientConfig{Caller: c, Leaders: c, Views: n})
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, Coordinator: client, Broker: func() id.BrokerID { return 1 },
		Log: slog.New(slog.NewTextHandler(testLog{t}, nil))})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	f.join(t, n, lag)
	return n
}

// ProposeAllInTerm implements term.Proposer.
func (n *fakeNode) ProposeAllInTerm(_ id.Term, cs []*statepb.Command, done func(from, to int, rs []state.Settled, err error)) {
	go func() {
		for i, c := range cs {
			res, err := n.Propose(context.Background(), proto.Clone(c).(*statepb.Command))
			done(i, i+1, []state.Settled{{Result: res}}, err)
		}
	}()
}

// WaitIndex implements groupcoord.Applied.
func (n *fakeNode) WaitIndex(ctx context.Context, i id.Index) error {
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.cond.Broadcast()
	})
	defer stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.view.Index() < i {
		if n.done || ctx.Err() != nil {
			return errors.New("node stopped")
		}
		n.cond.Wait()
	}
	return nil
}
