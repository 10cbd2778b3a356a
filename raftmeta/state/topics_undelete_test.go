package state

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func undelete(n byte, replace bool) *pb.Command {
	return &pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID(n), Replace: replace}}}
}

// consumedTopic has a topic t in which group g and share group s are at offset 7 of partition 69.
func consumedTopic(t *testing.T, level uint32) *fixture {
	f := foundedAt(t, level)
	f.broker(1, "a")
	f.broker(2, "a")
	topic := mkTopic("t", 1, slices.Repeat([][]int32{{1, 2}}, 70)...)
	topic.GetCreateTopic().Configs = []*pb.ConfigEntry{{Name: "retention.ms", Value: "-1"}}
	f.ok(topic)
	f.ok(commit("g", "t", 69, 7))
	f.ok(&pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{Group: "s", Offsets: []*pb.ShareOffset{{Topic: "t", Partition: 69, Offset: 7}}}}})
	return f
}

func (f *fixture) deleteWithDelay(ms int64) *fixture {
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: ms}}})
	f.s = roundTrip(f.t, f.s)
	return f
}

func (f *fixture) wantPositions(want id.Offset) {
	f.t.Helper()
	v := roundTrip(f.t, f.s).View()
	o, ok := v.Offset("g", "t", 69)
	share, shared := v.SharePartition("s", id.TopicID(topicID(1)), 69)
	if !ok || !shared || o.Offset != want || share.Start != want {
		f.t.Fatalf("positions %+v and %+v, want %d", o, share, want)
	}
}

func TestUndeleteRestoresSettingsAndPositions(t *testing.T) {
	f := consumedTopic(t, newestLevel).deleteWithDelay(math.MaxInt64)
	f.want(pb.Code_INVALID, mkTopic("other", 1, []int32{1}))
	f.ok(mkTopic("t", 2, []int32{1}))
	f.want(pb.Code_TOPIC_EXISTS, undelete(1, false))
	f.ok(undelete(1, true))
	f.wantPositions(7)
	v := f.s.View()
	if c, _ := v.Config("topics", "t"); !slices.Equal(c.Entries, []KV{{"retention.ms", "-1"}}) {
		t.Errorf("settings %v", c.Entries)
	}
	if p := f.part("t", 69); p.Leader != 1 || p.LeaderEpoch != 1 || !p.GraceNeeded || v.total != 70 || v.Deleted()[id.TopicID(topicID(1))] {
		t.Errorf("%+v, %d partitions, deleted %v", p, v.total, v.Deleted())
	}
	f.want(pb.Code_UNKNOWN_TOPIC, undelete(1, true))
	f.ok(undelete(2, true))
}

func TestUndeleteEndsWithTheDelay(t *testing.T) { // each entry takes 10 ms
	consumedTopic(t, newestLevel).deleteWithDelay(11).ok(undelete(1, false))
	consumedTopic(t, newestLevel).deleteWithDelay(10).want(pb.Code_UNKNOWN_TOPIC, undelete(1, false))
	if kept := consumedTopic(t, Release02Level).deleteWithDelay(1000).s.View().DeletedTopics(); len(kept) > 0 {
		t.Error("the state has a table that 0.2.0 cannot read")
	}
	f := consumedTopic(t, newestLevel).deleteWithDelay(10)
	f.index = f.s.Resume(0, 0, time.Now()).Index() // the lost entries may have restored the topic
	f.ok(undelete(1, false))
	if p := f.part("t", 0); !p.MetadataLost || !Leapt(0, p.LeaderEpoch) {
		t.Errorf("after a recovery: %+v", p)
	}
}

func TestUndeleteNeedsACompleteReplica(t *testing.T) {
	for _, released := range []bool{false, true} {
		f := consumedTopic(t, newestLevel).deleteWithDelay(1000)
		b, _ := f.s.View().Broker(1)
		f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: uint64(b.Epoch)}}})
		empty := register(1, "new disk", "b")
		empty.GetRegisterBroker().Replace = true
		f.ok(empty)
		if released {
			f.ok(&pb.Command{Body: &pb.Command_ReleaseDeletedReplicas{ReleaseDeletedReplicas: &pb.ReleaseDeletedReplicas{TopicId: topicID(1), Broker: 2, Partitions: []int32{3, 70}}}})
			f.want(pb.Code_INVALID, undelete(1, false))
		} else if f.ok(undelete(1, false)); f.part("t", 0).Leader != 2 || f.part("t", 0).HasCommitted(1) {
			t.Errorf("an empty disk counts as in sync: %+v", f.part("t", 0))
		}
	}
}

// LowerOffsets moves group and share group offsets that lie beyond a log's end back to that end.
func TestLowerOffsets(t *testing.T) {
	f := consumedTopic(t, newestLevel)
	lower := func(epoch int32, end int64) *pb.Command {
		return &pb.Command{Body: &pb.Command_LowerOffsets{LowerOffsets: &pb.LowerOffsets{TopicId: topicID(1), Partition: 69, LeaderEpoch: epoch, LogEnd: end}}}
	}
	f.want(pb.Code_STALE, lower(1, 3))
	f.ok(lower(0, 9))
	f.wantPositions(7)
	f.ok(lower(0, 3))
	f.wantPositions(3)
	if o, _ := f.s.View().Offset("g", "t", 69); o.LoweredFrom != 7 {
		t.Errorf("%+v", o)
	}
}
