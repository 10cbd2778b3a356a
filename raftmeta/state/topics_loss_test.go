package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// An operator cannot accept a loss that has grown since it was shown.
func TestLossStaysUntilAccepted(t *testing.T) {
	f := consumedTopic(t, newestLevel)
	record := func(epoch int32, from, to int64) *pb.Command {
		return &pb.Command{Body: &pb.Command_RecordLoss{RecordLoss: &pb.RecordLoss{TopicId: topicID(1), LeaderEpoch: epoch, From: from, To: to}}}
	}
	accept := func(from, to int64) *pb.Command {
		return &pb.Command{Body: &pb.Command_AcceptLoss{AcceptLoss: &pb.AcceptLoss{TopicId: topicID(1), From: from, To: to}}}
	}
	f.want(pb.Code_STALE, record(1, 3, 9))
	f.want(pb.Code_INVALID, record(0, 3, 3))
	f.ok(record(0, 3, 9))
	f.ok(record(0, 5, 12))
	f.want(pb.Code_STALE, accept(3, 9))
	f.ok(accept(3, 12))
	if p, _ := f.s.View().Partition("t", 0); p.Loss != nil {
		t.Errorf("the accepted loss is still reported: %+v", p.Loss)
	}
}
