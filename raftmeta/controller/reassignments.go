package controller

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Once the new replicas are in sync, a reassignment completes in two steps. First, a leader outside
// the target is replaced. The old replicas are removed only after the new leader has waited out the
// old one's lease, because it waits only for brokers in the replica list.
//
// Partition.Target is the replica list after the reassignment. Ready means that the new replicas are in sync,
// and GraceNeeded that the leader has yet to finish that wait. c.reassigning has the partitions to visit. A
// partition leaves it while it is blocked (blocked.go) or a command about it is pending.

// handOver moves a partition's leadership to a target replica.
type handOver struct {
	tp  id.TopicPartition
	row *state.Partition
	to  id.BrokerID
}

// handOvers returns up to most leader changes that reassignments are ready for.
func (c *Controller) handOvers(most int) (all []handOver) {
	for _, tp := range inOrder(c.reassigning) {
		p, ok := c.view.Partition(tp.Topic, tp.Partition)
		if len(all) >= most {
			break
		}
		if !ok || !p.Ready() || p.Leader == id.NoBroker || slices.Contains(p.Target(), p.Leader) {
			continue
		}
		if i := slices.IndexFunc(p.Target(), func(b id.BrokerID) bool { return c.electable(p, b) }); i >= 0 {
			delete(c.reassigning, tp) // Settled brings it back
			all = append(all, handOver{tp, p, p.Target()[i]})
		}
	}
	return all
}

// decideReassignments completes reassignments whose target replicas are in sync and include the
// leader.
func (c *Controller) decideReassignments(out []Decision) []Decision {
	var done []*statepb.Reassigned
	f := pendingCommand{broker: id.NoBroker}
	for _, tp := range inOrder(c.reassigning) {
		t, ok := c.view.Topic(tp.Topic)
		p, ok2 := c.view.Partition(tp.Topic, tp.Partition)
		if !ok || !ok2 || !p.Reassigned() {
			delete(c.reassigning, tp)
			continue
		}
		if !p.Ready() {
			c.block(c.reassigning, tp)
		} else if len(done) < maxElect && slices.Contains(p.Target(), p.Leader) && !p.GraceNeeded {
			delete(c.reassigning, tp)
			done = append(done, &statepb.Reassigned{
				TopicId:        slices.Clone(t.ID[:]),
				Partition:      tp.Partition,
				PartitionEpoch: int32(p.Epoch),
			})
			f.parts = append(f.parts, tp)
		}
	}
	if len(done) == 0 {
		return out
	}
	return append(out, c.newDecision(&statepb.Command{Body: &statepb.Command_CompleteReassignments{
		CompleteReassignments: &statepb.CompleteReassignments{Reassigned: done}}}, f))
}
