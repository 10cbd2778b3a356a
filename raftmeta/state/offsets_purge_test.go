package state

import (
	"fmt"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestOffsetsOfADeletedTopicArePurgedInSteps(t *testing.T) {
	const groups, partitions = 200, 50
	for name, c := range map[string]struct {
		next func(topicID []byte) *pb.Command
		want int
	}{
		"purge": {func([]byte) *pb.Command {
			return &pb.Command{Body: &pb.Command_PurgeOffsets{PurgeOffsets: &pb.PurgeOffsets{}}}
		}, 0},
		"create again": {func([]byte) *pb.Command { return mkTopic("t", 2, []int32{1}) }, 0},
		"undelete": {func(topicID []byte) *pb.Command {
			return &pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID}}}
		}, groups * partitions},
	} {
		t.Run(name, func(t *testing.T) {
			f, topic := deleteWidelyReadTopic(t, groups, partitions)
			if removed := groups*partitions - f.s.View().offsets.counted; removed > purgeStep+partitions {
				t.Fatalf("one entry removed %d offsets", removed)
			}
			f.s = roundTrip(t, f.s)
			for steps := 0; f.s.View().PurgePending(); steps++ {
				f.ok(c.next(topic.ID[:]))
				if steps > 5 {
					t.Fatal("the purge does not end")
				}
			}
			if got := f.s.View().offsets.counted; got != c.want {
				t.Errorf("%d offsets remain, want %d", got, c.want)
			}
		})
	}
}

func deleteWidelyReadTopic(t *testing.T, groups int, partitions int32) (*fixture, *Topic) {
	f, all := wideFixture(t, partitions)
	for g := range groups {
		commit := commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, all...)
		commit.GetCommitOffsets().Group = fmt.Sprint("g", g)
		f.ok(commit)
	}
	topic, _ := f.s.View().Topic("t")
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: 60_000}}})
	return f, topic
}

func TestUndeleteRestoresOffsetsInSteps(t *testing.T) {
	const groups, partitions = 200, 50
	for _, abandoned := range []bool{false, true} {
		f, topic := deleteWidelyReadTopic(t, groups, partitions)
		undelete := &pb.UndeleteTopic{TopicId: topic.ID[:]}
		for left := int64(1); left > 0; f.s = roundTrip(t, f.s) {
			before := f.s.View().offsets.counted
			left = f.ok(&pb.Command{Body: &pb.Command_PrepareUndelete{PrepareUndelete: undelete}}).Value
			if added := f.s.View().offsets.counted - before; added > purgeStep+partitions {
				t.Fatalf("one entry restored %d offsets", added)
			}
		}
		v := f.s.View()
		if v.PurgePending() || v.duePurge(v.ClockMs()+undeleteHoldMs) != "t" {
			t.Error("the purge must be held, but only for a limited time")
		}
		want := groups * partitions
		if abandoned {
			want = 0
			f.ok(mkTopic("t", 2, []int32{1}))
		} else if r := f.ok(&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: undelete}}); int(r.Value) != want {
			t.Errorf("the undelete reports %d offsets, want %d", r.Value, want)
		}
		v = f.s.View()
		if v.offsets.counted != want || v.Purging("t") {
			t.Errorf("abandoned %v: %d offsets, want %d; purging %v", abandoned, v.offsets.counted, want, v.Purging("t"))
		}
	}
}
