// Package assign implements the server-side assignors for consumer groups (Partitions), share
// groups (Shared) and streams groups (Tasks). They are pure functions.
package assign

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Assignors, under Kafka's names (org.apache.kafka.coordinator.group.assignor).
const (
	Uniform = "uniform" // balanced over all topics, sticky
	Range   = "range"   // per topic contiguous, in the order of instance ids, then member ids
)

// Assignors lists the consumer group assignors.
var Assignors = []string{Uniform, Range} // the first is the default

// Member is a member as an assignor sees it.
type Member struct {
	ID, Instance string
	Topics       []id.TopicID       // subscribed and existing
	Has          state.PartitionSet // previous target assignment
}

// Partitions assigns each of partitions to one subscriber of its topic, and returns the assignments
// by member ID. members must be sorted by ID.
func Partitions(assignor string, members []Member, partitions map[id.TopicID][]int32) map[string]state.PartitionSet {
	given := map[string]*state.PartitionSetBuilder{}
	for i := range members {
		given[members[i].ID] = &state.PartitionSetBuilder{}
	}
	if assignor == Range {
		inRanges(members, partitions, given)
	} else {
		newUniform(members, partitions).assign(given)
	}
	out := make(map[string]state.PartitionSet, len(given))
	for m, b := range given {
		out[m] = b.Set()
	}
	return out
}
