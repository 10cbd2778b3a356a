package groupcoord

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/coordinator"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// These tests run on nodes a and b of a fakeCluster (driver_test.go). lead makes a node the Raft
// leader, and at returns its Client. A parker is a fake coordinator that defers every response.

func commitOf(offset int64) *pb.CommitOffsets {
	return &pb.CommitOffsets{Group: "h", Generation: -1, From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "t", Offset: offset, LeaderEpoch: -1}}}
}

// commitWhenReady retries a commit until the driver's term has begun.
func commitWhenReady(t *testing.T, c *Client, cmd *pb.CommitOffsets) (res *pb.Result, err error) {
	return commitWhenReadyWithin(t, c, cmd, time.Minute)
}

func commitWhenReadyWithin(t *testing.T, c *Client, cmd *pb.CommitOffsets, limit time.Duration) (res *pb.Result, err error) {
	for ctx := testContext(t); ctx.Err() == nil; time.Sleep(time.Millisecond) {
		res, err = c.Commit(ctx, limit, cmd)
		if !errors.Is(err, ErrNotCoordinator) {
			break
		}
	}
	return res, err
}

// A commit with an unknown outcome is not retried at the next coordinator, where it could overwrite
// a later offset.
func TestCommitIsNotRepeated(t *testing.T) {
	w := newFakeCluster(t, func() core.Coordinator { return coordinator.New(core.Config{}) })
	at := func() int64 {
		o, ok := w.View().Offset("h", "t", 0)
		if !ok {
			return -1
		}
		return int64(o.Offset)
	}
	a, b := w.at("a"), w.at("b")
	if _, err := a.Commit(testContext(t), time.Minute, commitOf(1)); !errors.Is(err, ErrNotCoordinator) {
		t.Fatal("commit before the node leads:", err)
	}
	if _, err := w.client().Commit(testContext(t), time.Minute, commitOf(1)); !errors.Is(err, ErrNotCoordinator) {
		t.Fatal("without a coordinator:", err)
	}
	stop := w.lead("a")
	if res, err := commitWhenReady(t, a, commitOf(1)); err != nil || res.Code != pb.Code_OK || at() != 1 {
		t.Fatal(res, err, at())
	}
	w.mu.Lock()
	w.loseNext = true
	w.mu.Unlock()
	if _, err := a.Commit(testContext(t), time.Minute, commitOf(2)); !errors.Is(err, ErrNotCoordinator) {
		t.Fatal("commit with an unknown outcome:", err)
	}
	w.mu.Lock()
	w.term++ // the next leader is elected, and a does not know yet
	w.mu.Unlock()
	if res, err := a.Commit(testContext(t), time.Minute, commitOf(4)); !errors.Is(err, ErrNotCoordinator) || at() != 2 {
		t.Fatal("in the next term:", res, err, at())
	}
	stop()
	defer w.lead("b")()
	if res, err := commitWhenReady(t, b, commitOf(3)); err != nil || res.Code != pb.Code_OK {
		t.Fatal(res, err)
	}
	if _, err := a.Commit(testContext(t), time.Minute, commitOf(2)); !errors.Is(err, ErrNotCoordinator) || at() != 3 {
		t.Fatal("at the old coordinator:", err, at())
	}
}

// A stalled commit ends at its timeout, or when its context is canceled.
func TestCommitEndsInTime(t *testing.T) {
	w := newFakeCluster(t, func() core.Coordinator { return newParker(time.Hour) })
	defer w.lead("a")()
	c := w.at("a")
	if _, err := commitWhenReady(t, c, commitOf(1)); err != nil {
		t.Fatal(err)
	}
	w.mu.Lock()
	w.stalled = true
	w.mu.Unlock()
	if _, err := c.Commit(testContext(t), 20*time.Millisecond, commitOf(2)); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	time.AfterFunc(20*time.Millisecond, cancel)
	if _, err := c.Commit(ctx, time.Hour, commitOf(2)); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

// Commits bypass the coordinator. It is notified of members' commits and partly rejected ones, with
// a view that includes them.
func TestCommitNotifiesTheCoordinator(t *testing.T) {
	p := newParker(time.Hour)
	w := newFakeCluster(t, func() core.Coordinator { return p })
	defer w.lead("a")()
	c := w.at("a")
	ctx := testContext(t)
	if _, err := commitWhenReady(t, c, commitOf(1)); err != nil {
		t.Fatal(err)
	}
	member := commitOf(2)
	member.Member = "m"
	gone := commitOf(3)
	gone.Items[0].TopicId = make([]byte, 16) // of a topic that was deleted
	for _, tc := range []struct {
		cmd  *pb.CommitOffsets
		want commitNotice
	}{{member, commitNotice{"h", "m", 2}}, {gone, commitNotice{"h", "", 2}}} {
		if _, err := c.Commit(ctx, time.Minute, tc.cmd); err != nil {
			t.Fatal(err)
		}
		select {
		case got := <-p.committed:
			if got != tc.want {
				t.Fatalf("notified of %v, want %v", got, tc.want)
			}
		case <-ctx.Done():
			t.Fatalf("not notified of %v", tc.want)
		}
	}
	select {
	case r := <-p.parked:
		t.Fatalf("a commit reached the coordinator as request %d", r)
	default:
	}
}

// slowCoordinator blocks in Changed until free is closed.
type slowCoordinator struct {
	*parker
	busy, free chan struct{}
	order      chan string
}

func (m *slowCoordinator) Changed(*state.View, []state.Change, time.Duration) []core.Action {
	m.busy <- struct{}{}
	<-m.free
	return nil
}

func (m *slowCoordinator) Committed(_ *state.View, _, member string, _ *pb.Result, _ time.Duration) []core.Action {
	m.order <- "commit of " + member
	return nil
}

func (m *slowCoordinator) Request(_ *state.View, r core.Request, _ time.Duration) []core.Action {
	m.order <- "request"
	return []core.Action{{Request: r.ID, Reply: &pb.Result{}}}
}

// Even a lagging coordinator sees a commit before the same client's next request.
func TestCommitNotificationPrecedesLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &slowCoordinator{parker: newParker(time.Hour), busy: make(chan struct{}, 99), free: make(chan struct{}), order: make(chan string, 9)}
		w := newFakeCluster(t, func() core.Coordinator { return m })
		stop := w.lead("a")
		c := w.at("a")
		if _, err := commitWhenReady(t, c, commitOf(1)); err != nil {
			t.Fatal(err)
		}
		<-m.busy // the coordinator is now blocked on that commit's entry
		member := commitOf(2)
		member.Member = "m"
		if _, err := c.Commit(testContext(t), time.Minute, member); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { _, err := c.Do(testContext(t), claim(1)); ended <- err }()
		synctest.Wait() // until the request waits for the coordinator too
		close(m.free)
		for _, want := range []string{"commit of m", "request"} {
			if got := <-m.order; got != want {
				t.Fatalf("%s before %s", got, want)
			}
		}
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		stop()
	})
}

// proposer lets the test deliver each proposal's outcome.
type proposer struct {
	*fakeCluster
	proposed chan func([]state.Settled, error)
}

func (p *proposer) ProposeAllInTerm(_ id.Term, cs []*pb.Command, done func(from, to int, rs []state.Settled, err error)) {
	p.proposed <- func(rs []state.Settled, err error) { done(0, len(cs), rs, err) }
}

// A late outcome does not block the proposer, ErrTooLarge reaches the caller, and the coordinator
// is notified even if no new entry arrives.
func TestCommitOutcomes(t *testing.T) {
	p := newParker(time.Hour)
	w := newFakeCluster(t, func() core.Coordinator { return p })
	out := &proposer{w, make(chan func([]state.Settled, error), 1)}
	w.drivers["a"] = NewDriver(DriverConfig{Proposer: out, Views: w, Clock: clock.System{}, NewCoordinator: func() core.Coordinator { return p }})
	defer w.lead("a")()
	c := w.at("a")
	if _, err := commitWhenReadyWithin(t, c, commitOf(1), 10*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { defer close(ended); (<-out.proposed)(nil, errors.New("lost")) }()
	select {
	case <-ended:
	case <-testContext(t).Done():
		t.Fatal("the proposer waits for a client that has gone")
	}

	go func() { (<-out.proposed)(nil, fmt.Errorf("encode: %w", state.ErrTooLarge)) }()
	if _, err := c.Commit(testContext(t), time.Minute, commitOf(1)); !errors.Is(err, state.ErrTooLarge) {
		t.Fatal(err)
	}

	member := commitOf(2)
	member.Member = "m"
	go func() { (<-out.proposed)([]state.Settled{{Result: &pb.Result{}}}, nil) }()
	if _, err := c.Commit(testContext(t), time.Minute, member); err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-p.committed:
		if got.member != "m" {
			t.Fatal(got)
		}
	case <-testContext(t).Done():
		t.Fatal("the coordinator was not notified")
	}
}
