package consumer

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// assign returns the group's assignor and the members' targets.
//
// Members of the consumer protocol vote, as in Kafka. But if the coordinator has taken over from the
// members' own assignors, one request for range decides: breaking its promise gives wrong results, and not
// just uneven load. Partitions then stay where they are, as far as that promise allows.
func (c *Protocol) assign(g *group.Group, members []assign.Member, partitions map[id.TopicID][]int32) (string, map[string]state.PartitionSet) {
	assignor, mixed := preferredAssignor(g.Members()), c.Others.Assigns(g.Name)
	if mixed { // the consumers' share may have changed since a target was set, so only what members read stays
		for i := range members {
			members[i].Has = retained(g.Member(members[i].ID).Consumer)
		}
	}
	reliesOnRange := func(m *state.Member) bool { return m.WantsRange() && (mixed || m.Classic()) }
	promiseHolds := !mixed && assignor == assign.Range || len(partitions) < 2 && assignor == assign.Uniform
	keepAll := mixed && onlyGains(g, members, partitions) // a leave takes nothing from those that stay
	if !promiseHolds && slices.ContainsFunc(g.Members(), reliesOnRange) {
		sizes := map[id.TopicID]int32{}
		for topic := range partitions {
			t, _ := c.View.TopicByID(topic)
			sizes[topic] = t.Partitions
		}
		return assign.Range, byMember(members, sticky.Range(stickyInput(g, members), partitions, sizes, !keepAll))
	}
	targets := assign.Partitions(assignor, members, partitions)
	loses := func(m assign.Member) bool { return !intersection(m.Has, targets[m.ID]).Equal(m.Has) }
	if keepAll && slices.ContainsFunc(members, loses) {
		targets = byMember(members, sticky.Extend(stickyInput(g, members), partitions, false))
	}
	return assignor, targets
}

// stickyInput gives each member one stream for each of its topics.
func stickyInput(g *group.Group, members []assign.Member) []sticky.Member {
	input := make([]sticky.Member, len(members))
	for i, m := range members {
		input[i] = sticky.Member{Target: m.Has, Holds: retained(g.Member(m.ID).Consumer)}
		if i > 0 && slices.Equal(m.Topics, members[i-1].Topics) {
			input[i].Streams = input[i-1].Streams
			continue
		}
		input[i].Streams = map[id.TopicID]int{}
		for _, topic := range m.Topics {
			input[i].Streams[topic] = 1
		}
	}
	return input
}

func byMember(members []assign.Member, sets []state.PartitionSet) map[string]state.PartitionSet {
	targets := map[string]state.PartitionSet{}
	for i, set := range sets {
		targets[members[i].ID] = set
	}
	return targets
}

// retained returns the part of a member's target that it already has.
func retained(m *state.ConsumerMember) state.PartitionSet { return intersection(m.Target, m.Assigned) }

func intersection(a, b state.PartitionSet) state.PartitionSet {
	var both state.PartitionSetBuilder
	a.Each(func(p state.TopicIDPartition, _ int32) {
		if b.Has(p) {
			both.Add(p.Topic, p.Partition)
		}
	})
	return both.Set()
}

// onlyGains reports whether nobody has joined, subscribed or lost a partition since the last assignment.
// What a regex matched then is not known.
func onlyGains(g *group.Group, members []assign.Member, partitions map[id.TopicID][]int32) bool {
	return !slices.ContainsFunc(members, func(m assign.Member) (changed bool) {
		was, is := g.Row.Member(m.ID), g.Member(m.ID).Consumer
		changed = was == nil || was.Consumer == nil || is.Regex != "" || !slices.Equal(was.Consumer.Topics, is.Topics)
		m.Has.Each(func(p state.TopicIDPartition, _ int32) {
			_, assignable := slices.BinarySearch(partitions[p.Topic], p.Partition)
			changed = changed || !assignable
		})
		return changed
	})
}

// preferredAssignor is the one that most members ask for (ConsumerGroup.computePreferredServerAssignor).
func preferredAssignor(members []*state.Member) string {
	votes := map[string]int{}
	for _, m := range members {
		votes[m.Consumer.Assignor]++
	}
	best := assign.Assignors[0]
	for _, a := range assign.Assignors {
		if votes[a] > votes[best] {
			best = a
		}
	}
	return best
}
