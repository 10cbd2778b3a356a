package coordinator

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/consumer"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// With member views, one run of one assignor gives the members of both kinds their targets. Package
// zookeeper stores those of the consumers, and then package consumer stores the others.
//
// Consumers are the ZooKeeper-based members (see mixed.go), and a stream is one of their threads. With member
// views, each sees only the partitions that the coordinator gives it. mixedGroups.divisions carries the
// Kafka-protocol members' targets between the two steps: Assign fills it, TargetsStored schedules the second
// step, and Shared hands it to package consumer. "head" is the group's row.

var (
	_ sticky.GroupAssignor = (*mixedGroups)(nil)
	_ sticky.Sharer        = (*mixedGroups)(nil)
)

// Assign implements sticky.GroupAssignor.
//
// It returns the targets of consumers.Members, in their order. If the group also has Kafka-protocol members, it
// appends them to the assignor's input, each with as many streams as the average consumer of a topic. It keeps
// their targets in divisions, by sticky.Key: the instance ID of a static member, and otherwise the member ID.
func (c *mixedGroups) Assign(group string, consumers sticky.Consumers) []state.PartitionSet {
	// A classic group's leader assigns its topics until the coordinator has taken that over.
	maps.DeleteFunc(consumers.Partitions, func(topic id.TopicID, _ []int32) bool {
		return c.View.Holding(group, c.TopicName(topic), 0).ByLeader
	})
	head, ok := c.View.Group(group)
	if !ok || !head.Consumer || len(head.Members) == 0 {
		delete(c.divisions, group)
		return consumers.Targets()
	}
	all := consumers
	shared := sticky.Shared{Topics: map[id.TopicID]bool{}, Targets: map[string]state.PartitionSet{}}
	// One side's assignor applies to both. It is that of the Kafka-protocol members if the consumers follow
	// them, and otherwise the consumers', provided that the choice matters for their topics.
	if c.zookeeper.FollowsKafka(group) {
		all.MayUseRange = consumer.Assignor(head) == assign.Range
	} else if sticky.Copartitioned(consumers.Members, consumers.Partitions) {
		shared.Assignor = assignorName(consumers.MayUseRange)
	}
	streams := map[id.TopicID]int{}
	for topic := range consumers.Partitions {
		if n := sticky.AverageStreams(consumers.Members, topic); n > 0 {
			streams[topic] = n
			shared.Topics[topic] = true
		}
	}
	all.Members = slices.Concat(consumers.Members, c.assignorMembers(head, c.divisions[group], streams))
	targets := all.Targets()
	for i, m := range head.Members {
		shared.Targets[sticky.Key(m)] = targets[len(consumers.Members)+i]
	}
	c.divisions[group] = shared
	return targets[:len(consumers.Members)]
}

func assignorName(isRange bool) string {
	if isRange {
		return assign.Range
	}
	return assign.Uniform
}

// assignorMembers returns the assignor's input for the Kafka-protocol members. Each counts as streams. For
// the topics of the previous division, that division supplies the previous targets, because the row may not
// have them yet.
func (c *mixedGroups) assignorMembers(head *state.Group, previous sticky.Shared, streams map[id.TopicID]int) []sticky.Member {
	members := make([]sticky.Member, len(head.Members))
	bySubscription := map[*subscription.Topics]map[id.TopicID]int{}
	for i, topics := range c.Subscriptions(c.Get(head.Name), head.Members) {
		if bySubscription[topics] == nil {
			bySubscription[topics] = map[id.TopicID]int{}
			for _, topic := range topics.IDs {
				bySubscription[topics][topic] = streams[topic]
			}
		}
		m := head.Members[i]
		unplanned := slices.DeleteFunc(slices.Clone(m.Consumer.Target), func(t state.TopicPartitions) bool {
			return previous.Topics[t.TopicID]
		})
		members[i] = sticky.Member{Streams: bySubscription[topics], Target: slices.Concat(previous.Targets[sticky.Key(m)], unplanned),
			Holds: slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking)}
	}
	return members
}

// TargetsStored implements sticky.GroupAssignor.
func (c *mixedGroups) TargetsStored(group string) {
	if _, isDivided := c.divisions[group]; isDivided {
		c.evaluatedPlans[group] = nil // so that the evaluation passes the targets on
		c.evaluateAt(group, c.Now)
	}
}

// KafkaMembersRead implements sticky.GroupAssignor.
func (c *mixedGroups) KafkaMembersRead(group string, topics []string) bool {
	subscriptions := slices.Compact(c.Subscriptions(c.Get(group), c.storedSubscribers(group)))
	return !slices.ContainsFunc(topics, func(topic string) bool {
		_, exists := c.View.Topic(topic)
		return exists && !slices.ContainsFunc(subscriptions, func(s *subscription.Topics) bool {
			_, found := slices.BinarySearch(s.Names, topic)
			return found
		})
	})
}

// Shared returns how package consumer must assign the topics that ZooKeeper-based consumers read too.
func (c *mixedGroups) Shared(group string) sticky.Shared {
	if division, ok := c.divisions[group]; ok && c.zookeeper.Coordinates(group) {
		return division
	}
	if !c.View.HasConsumers(group) || c.zookeeper.FollowsKafka(group) {
		return sticky.Shared{}
	}
	// The consumers assign for themselves. The members use the equivalent assignor, once the claims have
	// shown which that is.
	m := c.plan(group)
	isRange, isRoundRobin := m.assignors == predict.Range.Only(), !m.assignors.Has(predict.Range)
	if len(m.placeholders) == 0 || !isRange && !isRoundRobin {
		return sticky.Shared{}
	}
	shared := sticky.Shared{Topics: map[id.TopicID]bool{}, Assignor: assignorName(isRange)}
	for name := range m.placeholders[0].Streams {
		if t, ok := c.View.Topic(name); ok {
			shared.Topics[t.ID] = true
		}
	}
	return shared
}

// leftByViews returns the partitions of a topic that consumers with member views leave to the
// Kafka-protocol members. Such a group needs no placeholders.
func (c *mixedGroups) leftByViews(group string, t *state.Topic) []int32 {
	all := state.AllPartitions(t.Partitions)
	row, _ := c.View.ZooKeeperGroup(group)
	if !row.HasMemberViews() { // the first member views start from the current owners
		return slices.DeleteFunc(all, func(n int32) bool { return c.View.BindsMembers(c.View.Holding(group, t.Name, n).Owner) })
	}
	return slices.DeleteFunc(all, func(n int32) bool {
		p := state.TopicIDPartition{Topic: t.ID, Partition: n}
		return slices.ContainsFunc(row.Members, func(m *state.Shown) bool { return m.MemberView.Target.Has(p) })
	})
}
