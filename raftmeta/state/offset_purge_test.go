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
			f, all := wideFixture(t, partitions)
			for g := range groups {
				commit := commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, all...)
				commit.GetCommitOffsets().Group = fmt.Sprint("g", g)
				f.ok(commit)
			}
			topic, _ := f.s.View().Topic("t")
			f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: 60_000}}})
			if removed := groups*partitions - f.s.View().offsets.counted; removed > purgeStep+partitions {
				t.Fatalf("one entry removed %d offsets", removed)
			}
			f.s = roundTrip(t, f.s)
			for steps := 0; f.s.View().PurgePending(); steps++ {
				if f.ok(c.next(topic.ID[:])); steps > 5 {
					t.Fatal("the purge does not end")
				}
			}
			if got := f.s.View().offsets.counted; got != c.want {
				t.Errorf("%d offsets remain, want %d", got, c.want)
			}
		})
	}
}
