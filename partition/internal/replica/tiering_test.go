package replica

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// upload commits a tier row that ends at end, with a record of lastEpoch.
func (x *fixture) upload(start, end id.Offset, lastEpoch id.LeaderEpoch) {
	x.setTopicConfig("remote.storage.enable", "true")
	row := &statepb.Tier{Start: int64(start), End: int64(end), LastEpoch: int32(lastEpoch), Manifest: "m"}
	commits := []*statepb.TierCommit{{TopicId: testTopic[:], Tier: row}}
	x.apply(&statepb.Command_CommitTiers{CommitTiers: &statepb.CommitTiers{Partitions: commits}})
}

func TestElectedLogNeverReusesTieredOffsets(t *testing.T) {
	clean := func(start, end id.Offset, epoch id.LeaderEpoch) func(*fixture) {
		return func(x *fixture) { x.upload(start, end, epoch) }
	}
	unclean := func(start, end id.Offset, epoch id.LeaderEpoch) func(*fixture) {
		return func(x *fixture) {
			x.upload(start, end, epoch)
			x.changeRow(func(p *state.Partition) { p.Unclean = true })
		}
	}
	observe := func(x *fixture) extent {
		x.must(x.tiering.continueLog(x.state.View(), x.store.log))
		return x.extent()
	}
	unchanged := extent{end: 4}
	runScenariosFrom(t, newFollower, observe, []scenario[extent]{
		{"it has the last tiered record", clean(0, 4, 3), unchanged},
		{"a cleanly elected log is trusted", clean(0, 3, 4), unchanged},
		{"it has the last tiered record after an unclean election", unclean(0, 3, 3), unchanged},
		{"it is a prefix of the tiered records", clean(0, 6, 3), extent{6, 6, false}},
		{"it is shorter, and may diverge", clean(0, 6, 4), extent{6, 6, true}},
		{"it has another record there", unclean(0, 3, 4), extent{3, 3, true}},
		{"the tiered records are deleted", unclean(3, 3, 4), unchanged},
		{"their epoch is unknown", unclean(0, 3, -1), unchanged},
		{"it has evicted the record", func(x *fixture) {
			x.must(x.store.log.Retention().SetLogStart(3, 0))
			unclean(0, 3, 4)(x)
		}, extent{start: 3, end: 4}},
		{"it begins with a compaction gap that includes the record", func(x *fixture) {
			x.must(x.reset(x.store.log, 0))
			_, err := x.store.log.AppendAsFollower(x.batches(4, 3, 4), 0)
			x.must(err)
			unclean(0, 3, 3)(x)
		}, unchanged},
		{"a mirror fetches the rest from its source", func(x *fixture) {
			x.upload(0, 6, 3)
			x.mirror()
		}, unchanged},
	})
}

func TestCompactedTopicIsNotOffloaded(t *testing.T) {
	x := newFixture(t)
	x.setTopicConfig("remote.storage.enable", "true")
	before := x.Meta.Offloads()
	x.configure(func(conf *TopicConfig) { conf.Compacts = true }) // by the broker's default
	if after := x.Meta.Offloads(); !before || after {
		t.Errorf("offloads = %v before compaction is enabled and %v after", before, after)
	}
}

func TestLocalDeletionFollowsThatOfTheTierRow(t *testing.T) {
	type result struct {
		proposals int
		target    id.Offset
		err       error
	}
	var epoch id.LeaderEpoch
	setup := func(t *testing.T) *fixture {
		epoch = 0 // the tier row's commands see the state machine's epoch
		return newLeaderWithRecords(t)
	}
	observe := func(x *fixture) result {
		err := x.Retention.Delete(x.t.Context(), epoch, Deletion{To: 2})
		return result{len(x.proposed), x.Retention.Target(), sentinel(err)}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"the row is advanced", func(x *fixture) { x.upload(0, 3, 3) }, result{1, 2, nil}},
		{"it starts there already", func(x *fixture) { x.upload(2, 3, 3) }, result{0, 2, nil}},
		{"the leader is deposed", func(x *fixture) {
			x.upload(0, 3, 3)
			epoch = 1
		}, result{1, 0, errcode.ErrNotLeader}},
		{"the outcome is unknown", func(x *fixture) {
			x.upload(0, 3, 3)
			x.answerProposals(nil, errPeer)
		}, result{1, 0, errcode.ErrRequestTimedOut}},
		{"the log has been closed", (*fixture).loseLog, result{}},
	})
}

func TestEmptyFollowerOfATieredPartitionWaitsForTheProducerState(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.upload(0, 3, 3)
	for offset, want := range map[id.Offset]error{0: errcode.ErrOffsetNotAvailable, -1: nil} { // -1: it has no log
		err := x.tiering.attachProducers(x.store.log, x.emptyLogAt(offset), new(replication.Response), false)
		if sentinel(err) != want {
			t.Errorf("a full response at offset %d: got %v, want %v", offset, err, want)
		}
	}
}

func TestClientsSeeTheLowestOffsetOfBothTiers(t *testing.T) {
	setup := func(t *testing.T) *fixture { // the local log starts at 2
		x := newLeaderWithRecords(t)
		x.env.Remote = struct{ tier.Remote }{}
		x.must(x.store.log.Retention().SetLogStart(2, 0))
		return x
	}
	observe := func(x *fixture) id.Offset { return x.LogStartForProducer(false) }
	runScenariosFrom(t, setup, observe, []scenario[id.Offset]{
		{"nothing is uploaded", nothing, 2},
		{"records were evicted", func(x *fixture) { x.upload(1, 3, 3) }, 1},
		{"the tier is empty below the local log", func(x *fixture) { x.upload(1, 1, 3) }, 2},
		{"it is empty after a deletion that is not local yet", func(x *fixture) { x.upload(3, 3, 3) }, 3},
	})
}

func TestOnlyAnEnabledTopicIsTieredAndOffloaded(t *testing.T) {
	type result struct{ tiered, offloads bool }
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.env.Remote = struct{ tier.Remote }{}
		return x
	}
	enable := func(x *fixture) { x.setTopicConfig("remote.storage.enable", "true") }
	observe := func(x *fixture) result { return result{x.Meta.Tier() != nil, x.Meta.Offloads()} }
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"an ordinary topic", nothing, result{}},
		{"a tiered one", enable, result{true, true}},
		{"there is no object store", func(x *fixture) {
			enable(x)
			x.env.Remote = nil
		}, result{false, true}},
		{"copying is disabled", func(x *fixture) {
			x.apply(&statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
				Type: "topics", Name: "t", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{
					{Name: "remote.storage.enable", Value: "true"}, {Name: "remote.log.copy.disable", Value: "true"},
				},
			}})
		}, result{true, false}},
	})
}

func TestReplicaLeadsOnlyAfterItsLogContinuesTheTier(t *testing.T) {
	type result struct {
		role      Role
		hw        id.Offset
		lastEpoch id.LeaderEpoch
		compares  bool
	}
	observe := func(x *fixture) result {
		x.update(ledBy(1, 6, 1, 2, 3))
		l := x.store.log
		return result{x.lead.role, x.store.hw, l.EpochAt(l.LogEnd() - 1), x.lead.tenure.compare != nil}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"the log is restarted", func(x *fixture) { x.upload(0, 6, 4) }, result{Leading, 6, 4, true}},
		{"its records cannot be set aside", func(x *fixture) {
			x.upload(0, 6, 4)
			x.failOn(vfs.OpSync, logdir.EndsFile)
		}, result{Failed, 0, 3, false}},
	})
}

func TestEmptyFollowerGetsRecordsOnlyWithTheProducerState(t *testing.T) {
	type result struct {
		producers, records bool
		err                error
	}
	for left, want := range map[int]result{1: {true, true, nil}, 0: {err: errcode.ErrOffsetNotAvailable}} {
		x := newFixture(t)
		x.openTransaction(state.ProducerEpoch{ID: 7}, 3)
		x.write(3, 4)
		x.leadIn(5)
		x.upload(0, 3, 3)
		x.must(x.store.log.Retention().SetLogStart(2, 0))
		out := replication.NewResponse(x.Key())
		_, err := x.ReadForFollower(x.fetchFrom(2), x.emptyLogAt(2), &out, left, true, new(time.Duration))
		if got := (result{len(out.Producers) > 0, len(out.Records) > 0, sentinel(err)}); got != want {
			t.Errorf("with space for %d bytes: got %+v, want %+v", left, got, want)
		}
	}
}

func TestFirstLeaderEpochIsComparedWithTheTierLikeAnyOther(t *testing.T) {
	for own, tiered := range map[id.LeaderEpoch]id.LeaderEpoch{0: 1, 1: 0} {
		x := newFixture(t)
		x.write(own, 4)
		x.upload(0, 3, tiered)
		x.changeRow(func(p *state.Partition) { p.Unclean = true })
		x.must(x.tiering.continueLog(x.state.View(), x.store.log))
		if got, want := x.extent(), (extent{3, 3, true}); got != want {
			t.Errorf("epoch %d in the log and %d in the tier: got %+v, want %+v", own, tiered, got, want)
		}
	}
}
