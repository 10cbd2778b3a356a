package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func union(a, b state.PartitionSet) state.PartitionSet {
	if len(b) == 0 {
		return a
	}
	return slices.Concat(a, b).Sorted()
}

// subset returns the partitions of set that keep accepts.
func subset(set state.PartitionSet, keep func(state.TopicIDPartition) bool) (kept state.PartitionSet) {
	for _, t := range set {
		partitions := slices.DeleteFunc(slices.Clone(t.Partitions), func(n int32) bool {
			return !keep(state.TopicIDPartition{Topic: t.TopicID, Partition: n})
		})
		if len(partitions) > 0 {
			kept = append(kept, state.TopicPartitions{TopicID: t.TopicID, Partitions: partitions})
		}
	}
	return kept
}

func count(set state.PartitionSet, matches func(state.TopicIDPartition) bool) (n int) {
	set.Each(func(p state.TopicIDPartition, _ int32) {
		if matches(p) {
			n++
		}
	})
	return n
}
