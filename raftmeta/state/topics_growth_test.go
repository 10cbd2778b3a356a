package state

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func grown(topic byte, logStart, from, to, bytes int64) *pb.Command {
	return GrowthCommands([]*pb.PartitionGrowth{{TopicId: topicID(topic), LogStart: logStart, From: from, To: to, Bytes: bytes}})[0]
}

func init() {
	kinds["record_growth"] = func(d drawer) *pb.Command {
		if d.n("known", 0, 1) == 1 {
			return known(byte(100*d.n("topic", 1, 2)), 0, conversion.Growth{{End: id.Offset(d.n("end", 0, 9)), Bytes: 44}})
		}
		return grown(byte(100*d.n("topic", 1, 2)), int64(d.n("start", 0, 5)), int64(d.n("from", 0, 5)), int64(d.n("to", 0, 9)), 44)
	}
}

var twoSteps = conversion.Growth{{End: 10, Bytes: 440}, {End: 20, Bytes: 100}}

// grownCopy has the mirrored topic "copy", whose growth is twoSteps.
func grownCopy(t *testing.T) *fixture {
	f := newFixture(t)
	f.begin()
	f.ok(newMirror(false))
	f.ok(mirrored(mkTopic("copy", 1, []int32{1})))
	f.ok(grown(1, 0, 0, 10, 440))
	f.ok(grown(1, 0, 10, 20, 100))
	return f
}

func (f *fixture) wantGrowth(when, topic string, want conversion.Growth) {
	f.t.Helper()
	if got := f.part(topic, 0).Growth; !slices.Equal(got, want) {
		f.t.Errorf("%s: the growth is %v, want %v", when, got, want)
	}
}

func TestGrowthIsRecordedOnceWhileMirrored(t *testing.T) {
	foundedAt(t, GrowthLevel-1).want(pb.Code_LEVEL, grown(1, 0, 0, 10, 440))
	f := grownCopy(t)
	epoch := f.part("copy", 0).Epoch
	f.ok(grown(1, 0, 10, 20, 100))
	f.ok(grown(2, 0, 20, 30, 100))
	f.wantGrowth("after a retry and a report about an unknown topic", "copy", twoSteps)
	f.ok(grown(1, 10, 10, 20, 100))
	f.wantGrowth("after a deletion", "copy", twoSteps[1:])
	if f.part("copy", 0).Epoch != epoch {
		t.Error("a new partition epoch would fail the leader's ISR changes")
	}
	f.ok(promoted(topicID(1), 0))
	f.ok(grown(1, 0, 20, 30, 100))
	f.wantGrowth("after the promotion", "copy", twoSteps[1:])
}

func TestRewindTruncatesGrowth(t *testing.T) {
	f := grownCopy(t)
	f.ok(&pb.Command{Body: &pb.Command_RequestRewind{RequestRewind: &pb.RequestRewind{Mirror: "m",
		Partitions: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{0}}}}}})
	rewind := &pb.CompleteRewind{TopicId: topicID(1), LeaderEpoch: int32(f.part("copy", 0).LeaderEpoch), FromOffset: 10, ToOffset: 20}
	f.ok(&pb.Command{Body: &pb.Command_CompleteRewind{CompleteRewind: rewind}})
	f.wantGrowth("after the rewind", "copy", twoSteps[:1])
}

func TestGrowthSurvivesRestoreAndUndelete(t *testing.T) {
	f := grownCopy(t)
	f.ok(promoted(topicID(1), 0))
	topic, _ := f.s.View().Topic("copy")
	f.ok(restoreTopic(f.s.View(), topic, "whole", 2, 20))
	f.wantGrowth("restored", "whole", twoSteps)
	f.ok(restoreTopic(f.s.View(), topic, "partial", 3, 10))
	f.wantGrowth("partly restored", "partial", twoSteps[:1])
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "copy", DefaultDelayMs: 60_000}}})
	f.s = roundTrip(t, f.s)
	f.ok(undelete(1, false))
	f.wantGrowth("undeleted", "copy", twoSteps)
}

func known(topic byte, logStart id.Offset, g conversion.Growth) *pb.Command {
	return KnownGrowthCommands([]*pb.KnownGrowth{KnownGrowth(TopicIDPartition{Topic: id.TopicID(topicID(topic))}, logStart, g)})[0]
}

func TestKnownGrowthCountsOnce(t *testing.T) {
	f := newFixture(t)
	f.begin()
	f.ok(mkTopic("t", 1, []int32{1}))
	for _, g := range []conversion.Growth{twoSteps[1:], twoSteps, twoSteps[:1], twoSteps} {
		f.ok(known(1, 0, g))
	}
	f.ok(known(2, 0, conversion.Growth{{End: 30, Bytes: 1000}}))
	f.wantGrowth("after reports of whole and partial replicas, and one about an unknown topic", "t", twoSteps)
	f.ok(known(1, 10, twoSteps[1:]))
	f.wantGrowth("after a deletion", "t", twoSteps[1:])
}

func TestKnownGrowthThatCoversTheStoredOneReplacesIt(t *testing.T) {
	extended := append(slices.Clone(twoSteps), conversion.Step{End: 30})
	for level, want := range map[uint32]conversion.Growth{NewGrowthLevel - 1: twoSteps, NewGrowthLevel: extended} {
		f := foundedAt(t, level)
		f.begin()
		f.ok(mkTopic("t", 1, []int32{1}))
		f.ok(known(1, 0, twoSteps))
		f.ok(known(1, 0, extended))
		f.wantGrowth("after a step without growth", "t", want)
	}
}
