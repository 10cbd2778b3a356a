package replica

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestMayHaveLost(t *testing.T) {
	current := newFixture(t).state.View()
	x := newFixture(t)
	leapt := x.recoverMetadata()
	recovered := x.state.View()
	for _, c := range []struct {
		name  string
		view  *state.View
		topic string
		row   state.Partition
		epoch id.LeaderEpoch
		want  bool
	}{
		{"clean elections", current, "t", state.Partition{LeaderEpoch: 5}, 3, false},
		{"before an unclean election", current, "t", state.Partition{LeaderEpoch: 5, UncleanEpoch: 4}, 3, true},
		{"after it", current, "t", state.Partition{LeaderEpoch: 5, UncleanEpoch: 4}, 4, false},
		{"an epoch that the metadata has forgotten", current, "t", state.Partition{LeaderEpoch: 5}, 6, true},
		{"before an unclean leader", current, "t", state.Partition{LeaderEpoch: 5, Unclean: true}, 4, true},
		{"before an unsure leader", current, "t", state.Partition{LeaderEpoch: 5, Unsure: true}, 4, true},
		{"that leader's own epoch", current, "t", state.Partition{LeaderEpoch: 5, Unclean: true}, 5, false},
		{"epochs jumped without a recovery", current, "t", state.Partition{LeaderEpoch: leapt}, 3, false},
		{"before a recovery", recovered, "t", state.Partition{LeaderEpoch: leapt}, 3, true},
		{"after it", recovered, "t", state.Partition{LeaderEpoch: leapt + 1}, leapt, false},
		{"a partition added after it", recovered, "t", state.Partition{LeaderEpoch: 5}, 3, true},
		{"a topic deleted after it", recovered, "gone", state.Partition{LeaderEpoch: 5}, 3, false},
	} {
		if got := MayHaveLost(c.view, c.topic, &c.row, c.epoch); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// newFollowerAt returns a follower in leader epoch 5, with the offsets up to 4 of leader epoch 3.
func newFollowerAt(t *testing.T, level uint32) *fixture {
	x := newFixtureAt(t, level)
	x.write(3, 4)
	x.followIn(5)
	return x
}

func newFollower(t *testing.T) *fixture { return newFollowerAt(t, state.MaxLevel) }

func (x *fixture) afterUncleanElection() {
	x.changeRow(func(p *state.Partition) { p.UncleanEpoch = 4 })
}

func (x *fixture) leaveISR() { x.update(func(p *state.Partition) { p.ISR = []id.BrokerID{2, 3} }) }

func TestLogMayHoldLostRecords(t *testing.T) {
	runScenariosFrom(t, newFollower, func(x *fixture) bool { return x.MayHoldLostRecords() }, []scenario[bool]{
		{"clean elections", nothing, false},
		{"an unclean election", (*fixture).afterUncleanElection, true},
		{"the log has matched a leader's since", func(x *fixture) {
			x.afterUncleanElection()
			x.integrity.matched(5)
		}, false},
		{"the log is empty", func(x *fixture) {
			x.afterUncleanElection()
			x.must(x.store.log.Retention().SetLogStart(4, 0))
		}, false},
		{"a mirror's source has them", func(x *fixture) {
			x.afterUncleanElection()
			x.mirror()
		}, false},
	})
}

func TestSuffixIsExpendableOnlyIfItWasNeverCommitted(t *testing.T) {
	classify := func(x *fixture) suffixKind { return x.Meta.classifySuffix(x.store.log, 2, x.store.hw) }
	promoteIn := func(writable id.LeaderEpoch) func(*fixture) {
		return func(x *fixture) {
			x.store.raiseHighWatermark(4)
			x.update(func(p *state.Partition) { p.WritableEpoch = writable })
		}
	}
	runScenariosFrom(t, newFollower, classify, []scenario[suffixKind]{
		{"at the high watermark", func(x *fixture) { x.store.raiseHighWatermark(2) }, expendable},
		{"below it", func(x *fixture) { x.store.raiseHighWatermark(3) }, committed},
		{"after an unclean election", (*fixture).afterUncleanElection, committed},
		{"outside the ISR", (*fixture).leaveISR, expendable},
		{"mirrored", func(x *fixture) {
			x.store.raiseHighWatermark(4)
			x.mirror()
		}, expendable},
		{"written before mirroring ended", promoteIn(4), expendable},
		{"written after it ended", promoteIn(3), committed},
	})

}

func TestOnlyCommittedRecordsThatWereSetAsideNeedAttention(t *testing.T) {
	x := newFollower(t)
	x.must(x.store.truncateAside(x.store.log, 2, committed, 5))
	if len(x.setAside) != 1 || !NeedsAttention(x.setAside[0]) {
		t.Fatalf("set aside %v, want one directory that needs attention", x.setAside)
	}
	if precaution := strings.Replace(x.setAside[0], "epoch-", "unverified-epoch-", 1); NeedsAttention(precaution) {
		t.Errorf("%s, which an earlier release has set aside, needs attention", precaution)
	}
}

func TestLogThatANewLeaderHasVerifiedHoldsNoLostRecords(t *testing.T) {
	x := newFollower(t)
	x.afterUncleanElection()
	x.must(x.receive(func(*replication.Response) {}))
	if x.MayHoldLostRecords() {
		t.Error("the log may still hold lost records")
	}
}
