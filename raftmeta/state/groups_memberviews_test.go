package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Whatever the coordinator proposes, a partition passes to another view only after its release.
func TestMemberViewsStayExclusive(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "n")
	f.ok(mkTopic("t", 1, []int32{1}))
	who := f.consumers("g", "a", "b")
	partition := []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{0}}}
	views := func(views ...*pb.MemberView) *pb.Command {
		c := &pb.PublishViews{Group: "g", Views: views}
		if g, ok := f.s.View().ZooKeeperGroup("g"); ok {
			c.Generation, c.Revision = g.Number, g.Revision
		} else {
			c.Next = &pb.PublishGeneration{Members: []string{"a", "b"}, Topics: []string{"t"}}
		}
		return &pb.Command{Body: &pb.Command_PublishViews{PublishViews: c}}
	}
	assignA, assignB := &pb.MemberView{Id: "a", Assigned: partition}, &pb.MemberView{Id: "b", Assigned: partition}
	revokeA, dropA := &pb.MemberView{Id: "a", Revoking: partition}, &pb.MemberView{Id: "a"}

	f.s.meta.Level = Release03Level
	f.want(pb.Code_LEVEL, views(assignA))
	f.s.meta.Level = Release04Level
	f.ok(views(assignA))
	f.want(pb.Code_STALE, views(assignB))
	f.want(pb.Code_STALE, views(revokeA)) // it may be about to claim
	f.want(pb.Code_NODE_EXISTS, claimAs(who["b"], "0", "b-0"))
	f.ok(claimAs(who["a"], "0", "a-0"))
	outdated := views(assignA)
	f.ok(views(revokeA))
	f.s = roundTrip(t, f.s)
	f.want(pb.Code_STALE, outdated)
	f.want(pb.Code_STALE, views(dropA))
	f.ok(del("/consumers/g/owners/t/0", -1))
	f.ok(views(dropA, assignB))
	f.want(pb.Code_NODE_EXISTS, claimAs(who["a"], "0", "a-0"))
	f.ok(claimAs(who["b"], "0", "b-0"))
}
