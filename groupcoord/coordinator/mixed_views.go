package coordinator

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// leftByViews returns the partitions of a topic that consumers with member views leave to the
// Kafka-protocol members. Such a group needs no placeholders: package zookeeper sets the consumers'
// targets, and the members divide the rest.
func (c *mixedGroups) leftByViews(group string, t *state.Topic) []int32 {
	all := state.AllPartitions(t.Partitions)
	row, _ := c.View.Legacy(group)
	if !row.HasViews() { // the first views start from the current owners
		return slices.DeleteFunc(all, func(n int32) bool { return c.View.Holding(group, t.Name, n).Owner != nil })
	}
	return slices.DeleteFunc(all, func(n int32) bool {
		p := state.TopicIDPartition{Topic: t.ID, Partition: n}
		return slices.ContainsFunc(row.Members, func(m *state.Shown) bool { return m.View.Target.Has(p) })
	})
}
