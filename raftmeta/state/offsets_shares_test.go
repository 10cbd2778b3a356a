package state

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func putShare(group string, version uint64, generation int32, members ...string) *pb.Command {
	c := &pb.PutGroup{Group: group, GroupVersion: version, Generation: generation, ProtocolType: "share", Protocol: "simple", Share: true}
	for _, m := range members {
		c.State = pb.GroupState_GROUP_STABLE
		c.Members = append(c.Members, &pb.GroupMember{Id: m, Share: &pb.ShareMember{Topics: []string{"t"}, Rack: "r", Assigned: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{0, 1}}}}})
	}
	return &pb.Command{Body: &pb.Command_PutGroup{PutGroup: c}}
}

// writeShare builds a leader's write of share partition state. began must match the row's Began,
// which an offset reset changes, or be 0 for the first write.
func writeShare(partition int32, epoch id.LeaderEpoch, began uint64, start int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_WriteSharePartition{WriteSharePartition: &pb.WriteSharePartition{Group: "g", TopicId: topicID(1), Partition: partition, LeaderEpoch: int32(epoch), Began: began,
		Start: start, Records: []byte{2, 1}, Done: 2}}}
}

func setShare(partition int32, offset int64, forget ...string) *pb.Command {
	c := &pb.SetShareOffsets{Group: "g", Forget: forget}
	if offset >= 0 {
		c.Offsets = []*pb.ShareOffset{{Topic: "t", Partition: partition, Offset: offset}}
	}
	return &pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: c}}
}

// Only a partition's leader may write a share group's progress, and an offset reset fences its
// writes.
func TestSharePartitionRows(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "nonce0")
	f.broker(2, "nonce0")
	f.ok(mkTopic("t", 1, []int32{1, 2}, []int32{1}))
	f.want(pb.Code_UNKNOWN_GROUP, writeShare(0, 0, 0, 5))
	f.ok(putShare("g", 0, 2, "a", "b"))
	row := func(partition int32) *SharePartition {
		t.Helper()
		p, ok := f.s.View().SharePartition("g", id.TopicID(topicID(1)), partition)
		if !ok {
			t.Fatalf("no row of partition %d", partition)
		}
		return p
	}
	epoch := f.part("t", 0).LeaderEpoch
	f.ok(writeShare(0, epoch, 0, 5))
	began := row(0).Began
	f.want(pb.Code_STALE, writeShare(0, epoch, 0, 6)) // already initialized
	f.ok(writeShare(0, epoch, began, 7))
	f.want(pb.Code_STALE, writeShare(0, epoch-1, began, 8))
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: uint64(func() id.BrokerEpoch { b, _ := f.s.View().Broker(1); return b.Epoch }())}}})
	f.want(pb.Code_STALE, writeShare(0, epoch, began, 9)) // stale leader epoch
	epoch = f.part("t", 0).LeaderEpoch
	f.ok(writeShare(0, epoch, began, 10))
	if p := row(0); p.Start != 10 || p.LeaderEpoch != epoch || p.Of != 2 || p.Done != 2 {
		t.Errorf("%+v", p)
	}
	f.want(pb.Code_NOT_EMPTY, setShare(0, 3))
	roundTrip(t, f.s)

	f.ok(putShare("g", f.groupVersion(), 3))
	f.ok(setShare(0, 3))
	if p := row(0); p.Start != 3 || p.Began <= began || len(p.Records) != 0 {
		t.Errorf("%+v", p)
	}
	f.want(pb.Code_STALE, writeShare(0, epoch, began, 11))
	f.want(pb.Code_UNKNOWN_GROUP, commit("g", "t", 0, 1)) // it has no committed offsets
	f.want(pb.Code_NOT_EMPTY, &pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g", OnlyUnused: true}}})
	f.ok(setShare(0, -1, "t"))
	if _, ok := f.s.View().ShareTopicHad("g", id.TopicID(topicID(1))); ok {
		t.Error("the group still has state for a topic whose offsets were deleted")
	}
	for _, end := range []*pb.Command{{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}}, {Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}}} {
		if _, ok := f.s.View().Topic("t"); ok {
			f.ok(setShare(0, 3))
		}
		f.ok(end)
		f.s.View().SharePartitions("g", func(p *SharePartition) bool { t.Errorf("share partition survived the deletion: %+v", p); return true })
	}
}
