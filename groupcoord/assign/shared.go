package assign

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Shared assigns a share group, so that every subscribed partition has a member and every member a
// partition. It starts from the uniform assignment. A member left without a partition then joins a
// least shared one, preferably its current one. members must be sorted by ID.
func Shared(members []Member, partitions map[id.TopicID]int32) map[string]state.PartitionSet {
	all := make(map[id.TopicID][]int32, len(partitions))
	for t, n := range partitions {
		for i := range n {
			all[t] = append(all[t], i)
		}
	}
	out := Partitions(Uniform, members, all)
	shares := map[state.TopicIDPartition]int{}
	for _, ps := range out {
		ps.Each(func(p state.TopicIDPartition, _ int32) { shares[p]++ })
	}
	for i := range members {
		m := &members[i]
		if len(out[m.ID]) > 0 {
			continue
		}
		var best state.TopicIDPartition
		found := false
		better := func(p state.TopicIDPartition) {
			// Fewer members win. In a tie, a partition that the member had before does.
			if !found || shares[p] < shares[best] || shares[p] == shares[best] && m.Has.Has(p) && !m.Has.Has(best) {
				best, found = p, true
			}
		}
		for _, t := range sortedTopics(slices.Clone(m.Topics)) {
			for _, n := range all[t] {
				better(state.TopicIDPartition{Topic: t, Partition: n})
			}
		}
		if found {
			shares[best]++
			var b state.PartitionSetBuilder
			b.Add(best.Topic, best.Partition)
			out[m.ID] = b.Set()
		}
	}
	return out
}
