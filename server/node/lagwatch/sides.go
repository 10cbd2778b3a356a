package lagwatch

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A partition has one reader per group here. Of a group with separate sides, the Kafka side is checked while it
// has members, and otherwise the ZooKeeper side. A side is live if it has members.

// checksZooKeeperSide reports whether a group's separate ZooKeeper side is checked instead of its Kafka side.
func checksZooKeeperSide(v *state.View, group string) bool {
	g, exists := v.Group(group)
	return exists && len(g.Members) == 0 && v.SidesSeparate(group)
}

// eachConsumer calls fn for a group's ZooKeeper-based consumers that are checked, until it returns false.
func eachConsumer(v *state.View, group string, fn func(memberID string, z *state.Znode) bool) {
	if checksZooKeeperSide(v, group) {
		v.SeparateMembers(group, fn)
		return
	}
	v.Members(group, fn)
}

// hasConsumers reports whether eachConsumer finds one.
func hasConsumers(v *state.View, group string) (found bool) {
	eachConsumer(v, group, func(string, *state.Znode) bool { found = true; return false })
	return found
}

// committedOffset returns the offset of the side that is checked. ZooKeeper-based consumers may commit to either
// side, so for them the later commit counts.
func committedOffset(v *state.View, group, topic string, partition int32) (*state.Offset, bool) {
	if checksZooKeeperSide(v, group) {
		return groupcoord.LaterCommit(v, group, topic, partition)
	}
	return v.Offset(group, topic, partition)
}

// subscribedPartitions returns the partitions that a group's live members should read, in order. A share
// group has no committed offsets, and is not checked.
func subscribedPartitions(v *state.View, g *state.Group) (partitions []id.TopicPartition) {
	registered := hasConsumers(v, g.Name)
	isEmpty := len(g.Members) == 0 && !registered
	if g.Share || isEmpty {
		return nil
	}
	topics := groupcoord.TopicSet{}
	topics.AddOfKafkaMembers(v, g)
	if registered {
		topics.AddOfConsumers(v, g.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t, exists := v.Topic(name)
		for n := int32(0); exists && n < t.Partitions; n++ {
			partitions = append(partitions, id.TopicPartition{Topic: name, Partition: n})
		}
	}
	return partitions
}
