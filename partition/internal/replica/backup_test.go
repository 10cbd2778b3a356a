package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/tier"
)

func TestCutEndsAtTheCommitsOfItsBarrier(t *testing.T) {
	type result struct {
		end id.Offset
		err error
	}
	var barrier id.Index
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		barrier = x.state.View().Index()
		return x
	}
	observe := func(x *fixture) result {
		cut, err := x.Backup.Cut(barrier)
		for _, known := range []error{tier.ErrNotReady, tier.ErrNewBarrier} {
			if errors.Is(err, known) {
				return result{err: known}
			}
		}
		x.must(err)
		return result{end: cut.End}
	}
	commit := func(x *fixture) {
		p := x.nextProducer(noProducer)
		x.beginTransaction(p)
		x.commitTransaction(p)
	}
	marked := func(x *fixture, markers ...commitMarker) { x.lead.tenure.commits.record(markers, x.clock.boot) }
	notReady, newBarrier := result{err: tier.ErrNotReady}, result{err: tier.ErrNewBarrier}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"no transactions", nothing, result{end: 4}},
		{"the barrier is not applied here", func(*fixture) { barrier++ }, notReady},
		{"the barrier precedes the tenure", func(*fixture) { barrier-- }, newBarrier},
		{"a later commit lacks its marker", commit, result{end: 4}},
		{"an earlier commit lacks its marker", func(x *fixture) {
			commit(x)
			barrier = x.state.View().Index()
		}, notReady},
		{"a later commit has its marker", func(x *fixture) {
			marked(x, commitMarker{decided: barrier + 1, offset: 2})
		}, result{end: 2}},
		{"that marker precedes an earlier commit's", func(x *fixture) {
			marked(x, commitMarker{decided: barrier + 1, offset: 2}, commitMarker{decided: barrier, offset: 2})
		}, newBarrier},
		{"that marker is being deleted", func(x *fixture) {
			marked(x, commitMarker{decided: barrier + 1, offset: 2})
			x.logStart.raise(3, "test")
		}, newBarrier},
		{"a mirror has no commits of this cluster", func(x *fixture) {
			x.mirror()
			x.leadIn(6)
		}, result{end: 4}},
		{"the leader has no lease", func(x *fixture) { x.leased = false }, notReady},
	})
}

func newMirrorLeader(t *testing.T) *fixture {
	x := newFixture(t)
	x.write(3, 4)
	x.mirror()
	x.leadIn(5)
	return x
}

func TestCutOfARewoundMirrorIsVoid(t *testing.T) {
	x := newMirrorLeader(t)
	cut, err := x.Backup.Cut(x.state.View().Index())
	x.must(err)
	x.must(x.Mirror.Rewind(5, 2))
	_, err = cut.Log.Read(0, cut.End, 1<<20, nil)
	if !errors.Is(err, tier.ErrNewBarrier) {
		t.Errorf("got %v, want %v", err, tier.ErrNewBarrier)
	}
}

func TestMirroredPartitionHasNoEndByThisClustersCommits(t *testing.T) {
	x := newMirrorLeader(t)
	if _, err := x.Transactions.EndAt(5, x.state.View().Index()); !errors.Is(err, errcode.ErrPolicyViolation) {
		t.Errorf("got %v, want %v", err, errcode.ErrPolicyViolation)
	}
}

func TestMirrorChangesOnlyALogThatIsMirroredInItsEpoch(t *testing.T) {
	for _, c := range []struct {
		name  string
		setup func(*testing.T) *fixture
		epoch id.LeaderEpoch
		want  error
		end   id.Offset
	}{
		{"mirrored", newMirrorLeader, 5, nil, 3},
		{"in a later epoch", newMirrorLeader, 4, errcode.ErrFencedLeaderEpoch, 4},
		{"not mirrored", newLeaderWithRecords, 5, errcode.ErrNotLeader, 4},
	} {
		x := c.setup(t)
		appendErr := sentinel(x.Mirror.Append(c.epoch, x.batches(3, 4, 5)))
		rewindErr := sentinel(x.Mirror.Rewind(c.epoch, 3))
		if end := x.store.log.LogEnd(); appendErr != c.want || rewindErr != c.want || end != c.end {
			t.Errorf("%s: got %v, %v and the log end %d; want %v and %d",
				c.name, appendErr, rewindErr, end, c.want, c.end)
		}
	}
}

func TestMirrorOfARecreatedTopicIsNotThisReplicas(t *testing.T) {
	x := newMirrorLeader(t)
	earlier := newReplica(x.shared, x.ID, id.TopicID{9}, x.Row(), x.Config(), x.Dir)
	if got := earlier.Meta.Mirror(); got != "" {
		t.Errorf("got the mirror %q, want none", got)
	}
}

func TestCommitHistoryCoversOnlyWhatItRemembers(t *testing.T) {
	var h commitHistory
	h.record([]commitMarker{{decided: 10, first: 1}}, 0)
	h.record([]commitMarker{{decided: 20, first: 2}}, commitsKept)
	got := []id.Offset{h.firstDecidedAfter(9), h.firstDecidedAfter(10), h.firstDecidedAfter(20)}
	if h.since != 0 || !slices.Equal(got, []id.Offset{1, 2, log.All}) {
		t.Errorf("got the first offsets %v since index %d", got, h.since)
	}
	h.record(nil, commitsKept+1)
	if h.since != 10 || len(h.markers) != 1 {
		t.Errorf("got %+v, want the second marker, since index 10", h)
	}
}

func TestMirrorBeginsOnceItsFollowersHaveMatchedTheLog(t *testing.T) {
	observe := func(x *fixture) error {
		_, err := x.Mirror.Begin()
		return sentinel(err)
	}
	runScenariosFrom(t, newMirrorLeader, observe, []scenario[error]{
		{"they have", nothing, nil},
		{"not in this epoch", func(x *fixture) { x.update(ledBy(1, 6, 1, 2, 3)) }, errcode.ErrNotEnoughReplicas},
	})
}
