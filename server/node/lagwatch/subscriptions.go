package stall

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// subscribedPartitions returns the partitions that a group's live members should read, in order. A share
// group has no committed offsets, and is not checked.
func subscribedPartitions(v *state.View, g *state.Group) (partitions []id.TopicPartition) {
	registered := hasConsumers(v, g.Name)
	if g.Share || len(g.Members) == 0 && !registered {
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
