package controller

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This step of Decide elects partition leaders. c.leaderless has the partitions that were last seen without one, and
// c.moves the requests for a certain leader. All elections go into one command, which is appended to out. Until that
// has a result, c.hold withholds the leases of the leaders that it deposes.

// decideLeaders elects for partitions without a leader, and carries out moves.
//
// A partition without a candidate is blocked: Decide skips it until something relevant changes, or for a second
// (blocked.go). So is one of a cluster just migrated from Kafka, while it awaits the broker that led it there
// (firstStart). A hand-over moves leadership to a target replica of a reassignment.
func (c *Controller) decideLeaders(out []Decision) []Decision {
	var all []*statepb.Election
	f := pendingCommand{broker: id.NoBroker}
	var losers []id.BrokerID // the leaders that the elections depose
	elect := func(tp id.TopicPartition, p *state.Partition, to id.BrokerID, unclean bool) {
		t, ok := c.view.Topic(tp.Topic)
		if !ok {
			return
		}
		all = append(all, &statepb.Election{
			TopicId:        slices.Clone(t.ID[:]),
			Partition:      tp.Partition,
			PartitionEpoch: int32(p.Epoch),
			Leader:         int32(to),
			Unclean:        unclean,
		})
		f.parts = append(f.parts, tp)
		losers = append(losers, p.Leader)
	}
	for _, tp := range inOrder(c.leaderless) {
		p, ok := c.view.Partition(tp.Topic, tp.Partition)
		if !ok || p.Leader != id.NoBroker {
			delete(c.leaderless, tp)
			continue
		}
		if !c.firstStart.over && c.view.AwaitsFirstLeader(p) {
			c.block(c.leaderless, tp)
			continue
		}
		i, unclean := c.chooseLeader(tp.Topic, p)
		if i < 0 {
			c.block(c.leaderless, tp)
		} else if len(all) < maxElect {
			delete(c.leaderless, tp) // Settled re-adds it if needed
			elect(tp, p, p.Replicas[i], unclean)
		}
	}
	n := min(len(c.moves), maxElect-len(all))
	for _, m := range c.moves[:n] {
		if p, ok := c.view.Partition(m.tp.Topic, m.tp.Partition); ok && p.Leader != m.to && c.electable(p, m.to) {
			elect(m.tp, p, m.to, false)
		}
	}
	c.moves = slices.Clone(c.moves[n:])
	for _, h := range c.handOvers(maxElect - len(all)) {
		elect(h.tp, h.row, h.to, false)
	}
	if len(all) == 0 {
		return out
	}
	f.holds = c.hold(losers...)
	return append(out, c.newDecision(&statepb.Command{
		Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: all}},
	}, f))
}

// chooseLeader returns the index in p.Replicas of a leaderless partition's next leader, or -1 if it has to wait.
// unclean means that the replica may lack committed records.
func (c *Controller) chooseLeader(topic string, p *state.Partition) (index int, unclean bool) {
	inISR := func(b id.BrokerID) bool { return c.electable(p, b) }
	if i := slices.IndexFunc(p.Replicas, inISR); i >= 0 {
		return i, false
	}
	eligible := func(b id.BrokerID) bool { return p.HasCommitted(b) && c.available(b) }
	if i := slices.IndexFunc(p.Replicas, eligible); i >= 0 {
		return i, false
	}
	if p.Unsure && slices.ContainsFunc(p.Replicas, c.view.Awaited) {
		return -1, false // a broker that has not returned since metadata was lost may have the longest log
	}
	allowed := func(b id.BrokerID) bool { return c.available(b) && c.view.UncleanElectionOf(topic, b, c.Unclean) }
	return slices.IndexFunc(p.Replicas, allowed), true
}

func inOrder(set map[id.TopicPartition]bool) []id.TopicPartition {
	tps := make([]id.TopicPartition, 0, len(set))
	for tp := range set {
		tps = append(tps, tp)
	}
	slices.SortFunc(tps, func(a, b id.TopicPartition) int {
		if n := strings.Compare(a.Topic, b.Topic); n != 0 {
			return n
		}
		return int(a.Partition) - int(b.Partition)
	})
	return tps
}
