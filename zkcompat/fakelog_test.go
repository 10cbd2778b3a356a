package zkcompat_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// fakeLog is the real metadata state machine without Raft. Each command becomes one entry, which
// every node receives in order and asynchronously.
type fakeLog struct {
	mu    sync.Mutex
	s     *state.State
	index id.Index
	nodes []*fakeNode
}

// fakeNode follows a fakeLog. It is a Backend's Proposer and Views.
type fakeNode struct {
	testtool.Proposer[*statepb.Command, *statepb.Result]
	f *fakeLog
	b *zkcompat.Backend
	// applied is called for each entry before View returns it.
	applied func(*state.View, []state.Change)
	// faulty is the fraction of proposals that fail with an unknown outcome. Half of those are applied.
	faulty float64

	mu   sync.Mutex
	cond sync.Cond
	view *state.View
	feed []state.Applied
	done bool
}

// newFakeLog bootstraps a state with brokers 1, 2, ...
func newFakeLog(t testing.TB, brokers int) *fakeLog {
	t.Helper()
	f := &fakeLog{s: state.New()}
	must := func(c *statepb.Command) {
		t.Helper()
		if r := f.apply(c); r.Code != statepb.Code_OK {
			t.Fatal(r)
		}
	}
	must(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "abcdefghijklmnopqrstuv", Level: state.MinServedLevel}}})
	for n := range brokers {
		must(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: fmt.Sprintf("dir%d", n+1), Nonce: "n", WantedId: int32(n + 1), MinLevel: 1, MaxLevel: state.MaxLevel,
			Endpoints: []*statepb.Endpoint{{Listener: "PLAINTEXT", Host: "127.0.0.1", Port: int32(1 + n)}}}}})
	}
	must(&statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: 1}}})
	return f
}

// raise sets the feature level.
func (f *fakeLog) raise(t testing.TB, level uint32) *fakeLog {
	t.Helper()
	if r := f.apply(&statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: &statepb.RaiseLevel{Level: level}}}); r.Code != statepb.Code_OK {
		t.Fatal(r)
	}
	return f
}

// view returns the latest metadata. A node's View may lag behind its clients' responses.
func (f *fakeLog) view() *state.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.View()
}

func (f *fakeLog) apply(c *statepb.Command) *statepb.Result {
	c.Version = state.CommandVersion
	data, err := proto.Marshal(&statepb.Entry{ClockStepMs: 1, WallMs: time.Now().UnixMilli(), Commands: []*statepb.Command{c}})
	if err != nil {
		panic(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index++
	a := f.s.Apply(f.index, 1, data)
	for _, n := range f.nodes {
		n.mu.Lock()
		n.feed = append(n.feed, a)
		n.cond.Broadcast()
		n.mu.Unlock()
	}
	return a.Settled[0].Result
}

// newNode returns a node that has no backend, and receives no entries before join.
func (f *fakeLog) newNode() *fakeNode {
	n := &fakeNode{f: f}
	n.cond.L = &n.mu
	n.Commit = n.commit
	return n
}

// node adds a node that lags behind by up to lag per batch of entries.
func (f *fakeLog) node(t testing.TB, lag time.Duration) *fakeNode {
	t.Helper()
	n := f.newNode()
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, EnforceQuotas: true, Broker: func() id.BrokerID { return 1 },
		Log: slog.New(slog.NewTextHandler(testLog{t}, nil))})
	if err != nil {
		t.Fatal(err)
	}
	n.b = b
	f.join(t, n, lag)
	return n
}

// join starts delivering new entries to n.
func (f *fakeLog) join(t testing.TB, n *fakeNode, lag time.Duration) {
	if n.applied == nil {
		n.applied = func(v *state.View, changes []state.Change) { n.b.Applied(v, changes) }
	}
	f.mu.Lock()
	n.view = f.s.View()
	f.nodes = append(f.nodes, n)
	f.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() { n.run(lag) })
	t.Cleanup(func() {
		n.mu.Lock()
		n.done = true
		n.cond.Broadcast()
		n.mu.Unlock()
		wg.Wait()
	})
}

// installSnapshot withholds from n, which must be idle, the entries that change appends. It then gives n's backend
// the resulting state as a snapshot.
func (f *fakeLog) installSnapshot(n *fakeNode, change func()) {
	f.mu.Lock()
	f.nodes = slices.DeleteFunc(f.nodes, func(other *fakeNode) bool { return other == n })
	f.mu.Unlock()
	change()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes = append(f.nodes, n)
	n.b.Reset(f.s.View())
}

// backend adds a node without artificial lag and returns its backend.
func (f *fakeLog) backend(t testing.TB) *zkcompat.Backend { return f.node(t, 0).b }

// newBackend returns the backend of a cluster with one broker.
func newBackend(t testing.TB) *zkcompat.Backend { return newFakeLog(t, 1).backend(t) }

// newBlockingBackend is newBackend with a log in which each write of a client first receives from the channel
// that wait returns for it, unless that is nil.
func newBlockingBackend(t testing.TB, wait func(*statepb.Command) <-chan struct{}) *zkcompat.Backend {
	n := newFakeLog(t, 1).node(t, 0)
	n.Intercept(func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		if c.Origin == nil {
			return n.Commit(ctx, c)
		}
		if release := wait(c); release != nil {
			select {
			case <-release:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return n.Commit(ctx, c)
	})
	return n.b
}

func (n *fakeNode) run(lag time.Duration) {
	for {
		n.mu.Lock()
		for len(n.feed) == 0 && !n.done {
			n.cond.Wait()
		}
		if n.done {
			n.mu.Unlock()
			return
		}
		n.mu.Unlock()
		if lag > 0 {
			time.Sleep(rand.N(lag))
		}
		n.mu.Lock()
		feed := n.feed
		n.feed = nil
		n.mu.Unlock()
		for _, a := range feed {
			n.applied(a.View, a.Changes)
			n.mu.Lock()
			n.view = a.View
			n.cond.Broadcast()
			n.mu.Unlock()
		}
	}
}

func (n *fakeNode) View() *state.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

var errUnknown = errors.New("leadership lost while applying")

// commit appends a command to the log, and waits until n has applied it.
func (n *fakeNode) commit(_ context.Context, c *statepb.Command) (*statepb.Result, error) {
	fault := n.faulty > 0 && rand.Float64() < n.faulty
	if fault && rand.IntN(2) == 0 {
		return nil, errUnknown
	}
	r := n.f.apply(c)
	if fault {
		return nil, errUnknown
	}
	n.await(id.Index(r.Index))
	return r, nil
}

func (n *fakeNode) await(index id.Index) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.view.Index() < index && !n.done {
		n.cond.Wait()
	}
}
