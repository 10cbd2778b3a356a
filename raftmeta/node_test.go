package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestProposeEverywhere(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrapState()
	var wg sync.WaitGroup
	for _, n := range c.up() {
		c.register(n)
		for k := range 4 {
			wg.Go(func() {
				for i := range 25 {
					path := fmt.Sprintf("/%s-%d-%d", n.id, k, i)
					r, err := n.Proposer.Propose(c.ctx(), createZnode(path, false))
					if err != nil || r.Code != statepb.Code_OK {
						t.Errorf("%s: %v %v", path, r, err)
						return
					}
					if _, ok := n.View().Znode(path); !ok {
						t.Errorf("%s is not in the local view after its reply", path)
					}
				}
			})
		}
	}
	wg.Wait()
	c.converge()
}

// Subscribers receive every entry's events in order, before the view includes it. A restart
// restores the same state.
func TestSubscribeOrderAndRestart(t *testing.T) {
	c := newCluster(t, 1, func(k *Config) { k.TickEvery = 10 * time.Second }) // a tick would raise the index
	c.bootstrapState()
	n := c.leader()
	var before atomic.Int64
	var last id.Index
	v, cancel := n.Subscribe(func(u Update) {
		if n.View().Index() >= u.View.Index() {
			before.Add(1)
		}
		if u.View.Index() <= last {
			t.Errorf("entry %d after %d", u.View.Index(), last)
		}
		last = u.View.Index()
	})
	last = v.Index()
	c.register(n)
	for i := range 50 {
		_, err := n.Proposer.Propose(c.ctx(), createZnode(fmt.Sprintf("/a%d", i), false))
		rafttest.Must(t, err)
	}
	cancel()
	if before.Load() > 0 {
		t.Errorf("%d views were visible before their events", before.Load())
	}
	if last != n.View().Index() {
		t.Errorf("notified up to index %d of %d", last, n.View().Index())
	}
	index, hash := n.Hash()
	c.stop(n.id)
	n = c.start(n.id, nil)
	c.elect("")
	rafttest.Must(t, n.WaitIndex(c.ctx(), index))
	if i, h := n.Hash(); i != index || h != hash {
		t.Errorf("after the restart %x at %d, want %x at %d", h, i, hash, index)
	}
}

// steady lengthens the timeouts, so that a stall of the machine does not depose the leader.
func steady(k *Config) { k.HeartbeatTimeout = 4 * time.Second }

func TestLeaderRunsAfterBarrier(t *testing.T) {
	c := newCluster(t, 3, steady)
	c.stopAll()
	started := make(chan id.Term, 16)
	c.beforeStart = func(n *Node) {
		var running atomic.Int64 // per node, since a deposed leader may overlap with its successor
		n.WhileLeading(func(ctx context.Context, term id.Term) {
			if running.Add(1) > 1 {
				t.Error("this node leads in two terms at once")
			}
			started <- term
			<-ctx.Done()
			running.Add(-1)
		})
	}
	for _, x := range c.ids {
		c.start(x, nil)
	}
	c.elect("")
	c.bootstrapState()
	first := <-started
	l := c.leader()
	c.register(l)
	if _, err := l.Proposer.ProposeInTerm(c.ctx(), first, createZnode("/led", false)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Proposer.ProposeInTerm(c.ctx(), first+1, createZnode("/mind2", false)); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("another term: %v", err)
	}
	if _, err := c.follower().Proposer.ProposeInTerm(c.ctx(), first, createZnode("/mind3", false)); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("a follower: %v", err)
	}
	rafttest.Eventually(t, "the leadership is handed over", func() bool { return l.TransferLeadership(c.ctx()) == nil })
	second := <-started
	if second <= first {
		t.Fatalf("term %d after %d", second, first)
	}
	n := c.leader()
	if _, ok := n.View().Znode("/led"); !ok {
		t.Error("the second leader runs without the first one's commands")
	}
	if _, err := l.Proposer.ProposeInTerm(c.ctx(), first, createZnode("/late", false)); !errors.Is(err, ErrNotLeader) {
		t.Errorf("the old leader proposes: %v", err)
	}
	c.converge()
}

// WhileLeading functions start only after the new leader has applied all committed entries.
func TestLeaderWaitsForWhatWasCommitted(t *testing.T) {
	c := newCluster(t, 3, steady)
	c.stopAll()
	type start struct {
		at   *Node
		seen bool
	}
	started := make(chan start, 64)
	c.beforeStart = func(n *Node) {
		n.WhileLeading(func(ctx context.Context, _ id.Term) {
			_, seen := n.View().Znode("/committed")
			started <- start{n, seen}
			<-ctx.Done()
		})
	}
	for _, x := range c.ids {
		c.start(x, nil)
	}
	c.elect("")
	c.bootstrapState()
	l := c.leader()
	c.register(l)
	gate := make(chan struct{})
	release := sync.OnceFunc(func() { close(gate) })
	defer release()
	for _, n := range c.up() {
		if n.id != l.id {
			_, cancel := n.Subscribe(func(Update) { <-gate })
			defer cancel()
		}
	}
	if _, err := l.Proposer.Propose(c.ctx(), createZnode("/committed", false)); err != nil {
		t.Fatal(err)
	}
	c.m.isolate(l.id, c.ids)
	c.elect(l.id)
	var next *testNode
	rafttest.Eventually(t, "another leader", func() bool {
		for _, n := range c.up() {
			if n.id != l.id && n.leaderTerm() != 0 {
				next = n
			}
		}
		return next != nil
	})
	time.Sleep(100 * time.Millisecond) // allow time for a premature start
	release()
	for s := range started {
		if s.at == l.Node {
			continue
		}
		if !s.seen {
			t.Error("WhileLeading started before the previous leader's entries were applied")
		}
		return
	}
}

func TestSequenceEndsWithFencing(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrapState()
	n := c.leader()
	short, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := n.Proposer.Propose(short, createZnode("/early", false)); !errors.Is(err, ErrNotRegistered) {
		t.Fatalf("before the sequence: %v", err)
	}
	c.register(n)
	ended := n.Proposer.Fenced()
	var b *state.Broker
	n.View().Brokers(func(x *state.Broker) bool { b = x; return true })
	_, err := n.Proposer.ProposeRaw(c.ctx(), &statepb.Command{Level: 1, Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{
		Broker: int32(b.ID), Epoch: uint64(b.Epoch), Reason: "test"}}})
	rafttest.Must(t, err)
	<-ended
	if _, err := n.Proposer.Propose(c.ctx(), createZnode("/late", false)); !errors.Is(err, ErrFenced) {
		t.Fatalf("after fencing: %v", err)
	}
	c.register(n)
	if _, err := n.Proposer.Propose(c.ctx(), createZnode("/again", false)); err != nil {
		t.Fatal(err)
	}
}

func TestCancelIsUnknown(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrapState()
	f := c.follower()
	c.register(f)
	c.m.isolate(f.id, c.ids)
	ctx, cancel := context.WithCancel(context.Background())
	got := make(chan error, 1)
	go func() { _, err := f.Proposer.Propose(ctx, createZnode("/kept", false)); got <- err }()
	f.Proposer.mu.Lock()
	l := f.Proposer.sequence
	f.Proposer.mu.Unlock()
	rafttest.Eventually(t, "the proposal is pending", func() bool { return !l.idle() })
	cancel()
	if err := <-got; !errors.Is(err, ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled: %v", err)
	}
	c.m.heal() // sequences have no gaps, so the cancelled command applies before the next
	if _, err := f.Proposer.Propose(c.ctx(), createZnode("/next", false)); err != nil {
		t.Fatal(err)
	}
	if _, ok := f.View().Znode("/kept"); !ok {
		t.Error("the cancelled command was not applied before the next")
	}
}

// Prove confirms leadership with a quorum of voters.
func TestProve(t *testing.T) {
	c := newCluster(t, 3, steady)
	l := c.leader()
	p, err := l.Prover.Prove(c.ctx())
	rafttest.Must(t, err)
	if uint64(p.Term) != l.leaderTerm() {
		t.Fatalf("proof of term %d", p.Term)
	}
	if _, err := c.follower().Prover.Prove(c.ctx()); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("Prove on a follower: %v", err)
	}
	// An isolated leader has no quorum.
	c.m.isolate(l.id, c.ids)
	if _, err := l.Prover.Prove(c.ctx()); err == nil {
		t.Fatal("Prove succeeded without a quorum")
	}
}

func TestReadIndexWritesNothing(t *testing.T) {
	c := newCluster(t, 3, func(k *Config) { steady(k); k.TickEvery = 10 * time.Second })
	l, f := c.leader(), c.follower()
	c.bootstrapState()
	for i := range 20 {
		written, err := l.Proposer.ProposeRaw(c.ctx(), createZnode(fmt.Sprint("/n", i), false))
		rafttest.Must(t, err)
		for _, n := range []*testNode{f, l} {
			rafttest.Must(t, n.Reads.AwaitReadIndex(c.ctx()))
			if index := uint64(n.View().Index()); index != written.Index {
				t.Fatalf("%s has applied index %d after a write at %d", n.id, index, written.Index)
			}
		}
	}
	c.m.isolate(l.id, c.ids)
	if l.Reads.AwaitReadIndex(c.ctx()) == nil {
		t.Fatal("an isolated leader supplied a read index")
	}
}

// A vote attached to a request saves the quorum round, if it is from a voter and for the current
// term.
func TestProveWithVote(t *testing.T) {
	c := newCluster(t, 3, steady)
	l, f := c.leader(), c.follower()
	fid := id.DirectoryID(f.id)
	rafttest.Eventually(t, "the follower's vote", func() bool { return uint64(f.Prover.Vote()) == l.leaderTerm() })
	voted := f.Prover.Vote()
	older := l.Prover.voter.confirm(uint64(voted), l.cfg.Clock.Boot())
	c.m.isolate(l.id, c.ids) // a round would fail from here on; the vote was made before
	if term, err := l.Prover.ProveWith(c.ctx(), fid, voted); err != nil || term != voted {
		t.Fatalf("with a vote for term %d: %d, %v", voted, term, err)
	}
	if since := l.Prover.voter.confirm(uint64(voted), l.cfg.Clock.Boot()); since < older {
		t.Errorf("an earlier term was confirmed %v ago, then %v ago", older, since)
	}
	for name, try := range map[string]struct {
		voter id.DirectoryID
		voted id.Term
	}{"no vote": {fid, 0}, "an earlier term": {fid, voted - 1}, "a later term": {fid, voted + 1},
		"its own vote": {id.DirectoryID(l.id), voted}, "no voter": {"stranger", voted}} {
		if term, err := l.Prover.ProveWith(c.ctx(), try.voter, try.voted); err == nil {
			t.Errorf("%s: leadership confirmed in term %d", name, term)
		}
	}
	// The next leader's quorum includes a voter that confirmed the old term.
	c.elect(l.id)
	rafttest.Eventually(t, "another leader", func() bool { return f.Prover.Vote() > voted })
	if since := f.Prover.voter.confirm(uint64(f.Prover.Vote()), f.cfg.Clock.Boot()); since > time.Minute {
		t.Errorf("the follower forgot confirming the old term: last confirmation %v ago", since)
	}
	if term, err := l.Prover.ProveWith(c.ctx(), fid, f.Prover.Vote()); err == nil {
		t.Errorf("a deposed leader confirmed term %d with a vote for a later term", term)
	}
}

// Stop returns although Raft never resolves entries that are queued for the FSM at shutdown.
func TestStopWhileAnEntryWaitsForTheFSM(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrapState()
	l := c.leader()
	busy, free := make(chan struct{}), make(chan struct{})
	_, cancel := l.Subscribe(func(Update) {
		select {
		case busy <- struct{}{}:
			<-free
		case <-free:
		}
	})
	defer cancel()
	r := l.inst.Load().r
	first, err := encodeCommand(createZnode("/first", false), entryMax)
	rafttest.Must(t, err)
	r.Apply(appendCommand(nil, first, 0), 0) // has no local waiter, like an earlier leader's entry
	<-busy
	queue := func(what string, add func()) { // as a batch of its own
		before := r.AppliedIndex() // what raft has handed to the FSM
		add()
		rafttest.Eventually(t, what+" waits for the FSM", func() bool { return r.AppliedIndex() > before })
	}
	for range 10 { // the FSM may notice the shutdown before any of them
		queue("a barrier", func() { r.Barrier(0) })
	}
	answered := make(chan error, 1)
	queue("the second proposal", func() {
		l.Proposer.ProposeAllInTerm(id.Term(l.leaderTerm()), []*statepb.Command{createZnode("/second", false)}, func(_, _ int, _ []state.Settled, err error) { answered <- err })
	})
	stopped := make(chan struct{})
	go func() { defer close(stopped); c.stop(l.id) }()
	rafttest.Eventually(t, "raft is shut down", func() bool { return r.State() == raft.Shutdown })
	close(free)
	<-stopped
	if err := <-answered; err != nil && !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
}
