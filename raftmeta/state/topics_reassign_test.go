package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// reassign moves partition 0 to the given replicas. Without replicas, it cancels the reassignment.
func reassign(topic byte, replicas ...int32) *pb.Command {
	return &pb.Command{Level: ReassignLevel, Body: &pb.Command_ReassignPartitions{ReassignPartitions: &pb.ReassignPartitions{
		Reassignments: []*pb.Reassignment{{TopicId: topicID(topic), Replicas: replicas}}}}}
}

func (f *fixture) complete(topic string) *pb.Result {
	f.t.Helper()
	t, _ := f.s.View().Topic(topic)
	return f.ok(&pb.Command{Level: ReassignLevel, Body: &pb.Command_CompleteReassignments{CompleteReassignments: &pb.CompleteReassignments{
		Reassigned: []*pb.Reassigned{{TopicId: t.ID[:], PartitionEpoch: int32(f.part(topic, 0).Epoch)}}}}}).Parts[0]
}

// inSync sets the ISR as the leader, confirming that earlier leaders' leases have expired.
func (f *fixture) inSync(topic string, isr ...int32) {
	f.t.Helper()
	t, _ := f.s.View().Topic(topic)
	p := f.part(topic, 0)
	b, _ := f.s.View().Broker(p.Leader)
	f.ok(&pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: &pb.AlterPartition{TopicId: t.ID[:], Broker: int32(p.Leader), BrokerEpoch: uint64(b.Epoch),
		LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.Epoch), Isr: isr, Waited: true}}})
}

func (f *fixture) lead(topic string, b int32) {
	f.t.Helper()
	t, _ := f.s.View().Topic(topic)
	f.ok(&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{{TopicId: t.ID[:], Leader: b, PartitionEpoch: int32(f.part(topic, 0).Epoch)}}}}})
}

// placementOf formats a partition as "[replicas]+[adding]-[removing] isr [ISR]".
func placementOf(p *Partition) string {
	return fmt.Sprintf("%v+%v-%v isr %v", p.Replicas, p.Adding, p.Removing, p.ISR)
}

func TestReassignment(t *testing.T) {
	f := newFixture(t)
	for n := int32(1); n <= 5; n++ {
		f.broker(n, "n")
	}
	f.ok(mkTopic("t", 1, []int32{1, 2, 3}))
	expect := func(want string) {
		t.Helper()
		if got := placementOf(f.part("t", 0)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
		_, exists := f.s.View().Znode(ReassignedPath)
		if exists != f.part("t", 0).Reassigned() {
			t.Errorf("%s exists: %v, want the opposite", ReassignedPath, exists)
		}
		if again := roundTrip(t, f.s); again.moving != f.s.moving {
			t.Errorf("%d partitions are reassigned, %d after a restore", f.s.moving, again.moving)
		}
	}
	part := func(c *pb.Command) *pb.Result { t.Helper(); return f.ok(c).Parts[0] }

	if r := part(reassign(1)); r.Code != pb.Code_NO_REASSIGNMENT {
		t.Errorf("nothing to cancel: %v", r)
	}
	if r := part(reassign(1, 4, 9)); r.Code != pb.Code_UNKNOWN_BROKER {
		t.Errorf("broker 9: %v", r)
	}
	topic, _ := f.s.View().Topic("t")
	part(reassign(1, 4, 2, 5))
	expect("[4 2 5 1 3]+[4 5]-[1 3] isr [1 2 3]")
	if now, _ := f.s.View().Topic("t"); now.Stat.Version != topic.Stat.Version+1 {
		t.Errorf("the topic's znode has version %d, before %d", now.Stat.Version, topic.Stat.Version)
	}
	if p := f.part("t", 0); p.Copies() != 3 {
		t.Errorf("replication factor %d, want 3", p.Copies())
	}
	if r := f.complete("t"); r.Code != pb.Code_INVALID {
		t.Errorf("completion before the new replicas are in sync: %v", r)
	}
	f.inSync("t", 1, 2, 3, 4, 5)
	if r := f.complete("t"); r.Code != pb.Code_INVALID {
		t.Errorf("completion while a replica to be removed leads: %v", r)
	}
	f.lead("t", 4)
	if r := f.complete("t"); r.Code != pb.Code_INVALID {
		t.Errorf("completion before the old leader's lease has expired: %v", r)
	}
	f.inSync("t", 1, 2, 3, 4, 5)
	if r := f.complete("t"); r.Code != pb.Code_OK {
		t.Errorf("complete: %v", r)
	}
	expect("[4 2 5]+[]-[] isr [2 4 5]")

	// A reassignment in progress is cancelled or redirected.
	part(reassign(1, 1, 2))
	expect("[1 2 4 5]+[1]-[4 5] isr [2 4 5]")
	part(reassign(1, 1, 3))
	expect("[1 3 2 4 5]+[1 3]-[2 4 5] isr [2 4 5]")
	part(reassign(1))
	expect("[2 4 5 1 3]+[1 3]-[1 3] isr [2 4 5]")
	if r := f.complete("t"); r.Code != pb.Code_OK {
		t.Errorf("completion of a cancellation: %v", r)
	}
	expect("[2 4 5]+[]-[] isr [2 4 5]")

	// No replica is removed while a target replica is out of sync.
	part(reassign(1, 1, 3))
	f.inSync("t", 2, 4, 5, 1)
	part(reassign(1))
	part(reassign(1, 1, 3))
	expect("[1 3 2 4 5]+[1 3]-[2 4 5] isr [2 4 5 1]")
	f.lead("t", 1)
	f.inSync("t", 2, 4, 5, 1)
	if r := f.complete("t"); r.Code != pb.Code_INVALID {
		t.Errorf("complete while broker 3 is not in sync: %v", r)
	}
	part(reassign(1))
	f.lead("t", 2)
	f.inSync("t", 2, 4, 5)
	f.complete("t")
	part(reassign(1, 2, 4))
	f.inSync("t", 2, 5)
	if r := f.complete("t"); r.Code != pb.Code_INVALID {
		t.Errorf("completion that would remove one of two in-sync replicas: %v", r)
	}
	part(reassign(1))
	f.inSync("t", 2, 4, 5)
	f.complete("t")
	expect("[2 4 5]+[]-[] isr [2 4 5]")

	// Reordering replicas completes at once.
	part(reassign(1, 5, 4, 2))
	expect("[5 4 2]+[]-[] isr [2 4 5]")

	part(reassign(1, 1))
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
	if _, exists := f.s.View().Znode(ReassignedPath); exists || f.s.moving != 0 {
		t.Errorf("%d partitions of deleted topics are reassigned", f.s.moving)
	}
}

// Clients can safely create and delete the reassignment znode.
func TestReassignmentsZnodeByHand(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "n")
	f.broker(2, "n")
	f.ok(mkTopic("t", 1, []int32{1}))
	s := f.ok(session())
	f.ok(ephemeral(s.Value, s.Epoch, ReassignedPath))
	f.ok(reassign(1, 2))
	f.ok(del(ReassignedPath, -1))
	f.ok(create(ReassignedPath, ""))
	f.inSync("t", 1, 2)
	f.lead("t", 2)
	f.inSync("t", 1, 2)
	f.ok(create(ReassignedPath+"/below", ""))
	f.complete("t")
	f.ok(del(ReassignedPath+"/below", -1))
	if p := f.part("t", 0); !slices.Equal(p.Replicas, []id.BrokerID{2}) {
		t.Errorf("%+v", p)
	}
}
