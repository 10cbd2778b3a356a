package controller

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A reassignment ends in two steps, once the new replicas are in sync. A leader that is to go is replaced first. The replicas that are too many go
// when the new leader has waited out the old one, for it waits only for brokers in the row.

// handOver is a partition whose leader is to go, with the next one.
type handOver struct {
	tp  id.TopicPartition
	row *state.Partition
	to  id.BrokerID
}

// handOvers are at most that many partitions whose leader is to go now.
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

// decideReassignments completes those whose new replicas are in sync, and led by one of them.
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
		if len(done) < maxElect && p.Ready() && slices.Contains(p.Target(), p.Leader) && !p.GraceNeeded {
			delete(c.reassigning, tp)
			done = append(done, &statepb.Reassigned{TopicId: slices.Clone(t.ID[:]), Partition: tp.Partition, PartitionEpoch: int32(p.Epoch)})
			f.parts = append(f.parts, tp)
		}
	}
	if len(done) == 0 {
		return out
	}
	return append(out, c.newDecision(&statepb.Command{Level: state.ReassignLevel, Body: &statepb.Command_CompleteReassignments{
		CompleteReassignments: &statepb.CompleteReassignments{Reassigned: done}}}, f))
}
