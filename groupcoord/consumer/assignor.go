package consumer

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// An assignor's promise is what applications may rely on: range gives a member the same partition numbers of
// equally sized topics, and uniform evens out the members' totals.
//
// In a mixed group, sticky.Shared describes the topics that ZooKeeper-based consumers read too. It either
// names the assignor for them or, if the coordinator assigns those consumers as well, has the members'
// planned targets. The other topics are assigned separately, by the members' own assignor.

// Assignor returns the assignor of a group's Kafka-protocol members.
//
// Members of the consumer protocol vote, as in Kafka, and classic members do not. But a range group stays
// one while a member asks for that: breaking its promise gives wrong results, and not just uneven load.
func Assignor(g *state.Group) string {
	wanting := 0
	for _, m := range g.Members {
		if m.WantsRange() {
			wanting++
		}
	}
	// g.Protocol is the previous assignor, or what the members of a converted classic group had chosen. If
	// there is none, the group counts as a range group if at least half of its members want that.
	hasNoVote := func(m *state.Member) bool { return m.Classic() && m.WantsRange() }
	wasRange := g.Protocol == assign.Range || g.Protocol == "" && 2*wanting >= len(g.Members)
	if slices.ContainsFunc(g.Members, hasNoVote) && (wasRange || wanting == len(g.Members)) {
		return assign.Range
	}
	return preferredAssignor(g.Members)
}

// shared returns what a mixed group has decided for the topics that both kinds of member read.
func (c *Protocol) shared(g *group.Group) sticky.Shared {
	if others, ok := c.Others.(sticky.Sharer); ok {
		return others.Shared(g.Name)
	}
	return sticky.Shared{}
}

// assign returns the group's assignor and the members' targets.
func (c *Protocol) assign(
	g *group.Group,
	members []assign.Member,
	partitions map[id.TopicID][]int32,
) (string, map[string]state.PartitionSet) {
	own, shared := Assignor(g.Current()), c.shared(g)
	if len(partitions) < 2 { // no promise is at stake
		own = preferredAssignor(g.Members())
	}
	common, rest := maps.Clone(partitions), maps.Clone(partitions)
	maps.DeleteFunc(common, func(topic id.TopicID, _ []int32) bool { return !shared.Topics[topic] })
	maps.DeleteFunc(rest, func(topic id.TopicID, _ []int32) bool { return shared.Topics[topic] })
	assignor := own
	if len(common) > 1 {
		assignor = cmp.Or(shared.Assignor, own)
	}
	// Nothing sets the common topics apart, so one run balances all topics together.
	if len(common) == 0 || shared.Targets == nil && assignor == own {
		return own, c.divide(g, own, members, partitions)
	}
	var targets map[string]state.PartitionSet
	if shared.Targets != nil {
		targets = plannedTargets(g, shared, members, common)
	} else {
		targets = c.divide(g, assignor, subscribersOf(members, common), common)
	}
	if len(rest) > 0 {
		for memberID, more := range c.divide(g, own, subscribersOf(members, rest), rest) {
			targets[memberID] = slices.Concat(targets[memberID], more).Sorted()
		}
	}
	return assignor, targets
}

// plannedTargets returns what still applies of shared.Targets. A newcomer gets its share in the next epoch.
func plannedTargets(
	g *group.Group,
	shared sticky.Shared,
	members []assign.Member,
	partitions map[id.TopicID][]int32,
) map[string]state.PartitionSet {
	targets := map[string]state.PartitionSet{}
	for _, m := range members {
		var target state.PartitionSetBuilder
		shared.Targets[sticky.Key(g.Member(m.ID))].Each(func(p state.TopicIDPartition, _ int32) {
			_, subscribed := slices.BinarySearchFunc(m.Topics, p.Topic, state.CompareTopicIDs)
			if _, assignable := slices.BinarySearch(partitions[p.Topic], p.Partition); assignable && subscribed {
				target.Add(p.Topic, p.Partition)
			}
		})
		targets[m.ID] = target.Set()
	}
	return targets
}

// lagsBehindPlan reports whether a member's target differs from the one that its mixed group has planned.
func (c *Protocol) lagsBehindPlan(g *group.Group, members []assign.Member, partitions map[id.TopicID][]int32) bool {
	shared := c.shared(g)
	if shared.Targets == nil {
		return false
	}
	planned := plannedTargets(g, shared, members, partitions)
	return slices.ContainsFunc(members, func(m assign.Member) bool { return !inTopics(m.Has, shared.Topics).Equal(planned[m.ID]) })
}

// subscribersOf returns members without their other topics.
func subscribersOf(members []assign.Member, partitions map[id.TopicID][]int32) []assign.Member {
	narrowed := slices.Clone(members)
	for i, m := range members {
		narrowed[i].Has = inTopics(m.Has, partitions)
		if i > 0 && slices.Equal(m.Topics, members[i-1].Topics) {
			narrowed[i].Topics = narrowed[i-1].Topics
			continue
		}
		narrowed[i].Topics = slices.DeleteFunc(slices.Clone(m.Topics), func(topic id.TopicID) bool {
			_, included := partitions[topic]
			return !included
		})
	}
	return narrowed
}

func inTopics[T any](set state.PartitionSet, topics map[id.TopicID]T) state.PartitionSet {
	return slices.DeleteFunc(slices.Clone(set), func(t state.TopicPartitions) bool {
		_, included := topics[t.TopicID]
		return !included
	})
}

// divide runs an assignor. If the coordinator has taken over from the members' own assignors, range leaves
// partitions where they are, as far as its promise allows.
//
// A member's Has is its previous target, which sticky assignment tries to keep. sticky.Range is that variant of
// range. It counts in streams, the threads of a ZooKeeper-based consumer, and takes each member here for one.
func (c *Protocol) divide(
	g *group.Group,
	assignor string,
	members []assign.Member,
	partitions map[id.TopicID][]int32,
) map[string]state.PartitionSet {
	mixed := c.Others.Assigns(g.Name)
	if mixed { // the consumers' share may have changed since a target was set, so only what members read stays
		for i := range members {
			members[i].Has = intersection(members[i].Has, g.Member(members[i].ID).Consumer.Assigned)
		}
	}
	if assignor == assign.Range && (mixed || preferredAssignor(g.Members()) != assign.Range) {
		sizes := map[id.TopicID]int32{}
		for topic := range partitions {
			t, _ := c.View.TopicByID(topic)
			sizes[topic] = t.Partitions
		}
		return byMember(members, sticky.Range(stickyInput(g, members), partitions, sizes))
	}
	return assign.Partitions(assignor, members, partitions)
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
