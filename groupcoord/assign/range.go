package assign

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// inRanges gives each member contiguous partitions of each of its topics.
func inRanges(all []Member, partitions map[id.TopicID][]int32, given map[string]*state.PartitionSetBuilder) {
	order := slices.Clone(all)
	slices.SortStableFunc(order, func(a, b Member) int {
		switch {
		case (a.Instance == "") != (b.Instance == ""): // static members first
			return -cmp.Compare(a.Instance, b.Instance)
		case a.Instance != b.Instance:
			return strings.Compare(a.Instance, b.Instance)
		}
		return strings.Compare(a.ID, b.ID)
	})
	of := map[id.TopicID][]string{}
	for _, s := range order {
		for _, t := range s.Topics {
			of[t] = append(of[t], s.ID)
		}
	}
	for t, members := range of {
		ps := partitions[t]
		least, extra := len(ps)/len(members), len(ps)%len(members)
		for i, m := range members {
			n := least
			if i < extra {
				n++
			}
			if n == 0 {
				break
			}
			given[m].Add(t, ps[:n]...)
			ps = ps[n:]
		}
	}
}
