package sticky

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func partitionsOf(set state.PartitionSet, topic id.TopicID) []int32 {
	for _, t := range set {
		if t.TopicID == topic {
			return t.Partitions
		}
	}
	return nil
}

// After any joins and leaves, each partition has one subscriber, shares follow the streams, and assigning
// again moves nothing. Equal members also get even totals or, if asked for, co-partitioned topics.
func TestAssign(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.SampledFrom([]int32{1, 2, 7, 24}), 1, 5).Draw(t, "partitions")
		partitions := map[id.TopicID][]int32{}
		for i, n := range sizes {
			partitions[id.TopicID{byte(i)}] = state.AllPartitions(n)
		}
		equal, copartition := rapid.Bool().Draw(t, "equal members"), rapid.Bool().Draw(t, "copartition")
		var members []Member
		for range rapid.IntRange(1, 12).Draw(t, "changes") {
			if i := rapid.IntRange(0, 3*len(members)).Draw(t, "leaver"); i < len(members)-1 {
				members = slices.Delete(members, i, i+1)
			} else {
				m := Member{Streams: map[id.TopicID]int{}}
				for i := range sizes {
					if m.Streams[id.TopicID{byte(i)}] = 2; !equal {
						m.Streams[id.TopicID{byte(i)}] = rapid.IntRange(0, 4).Draw(t, "streams")
					}
				}
				members = append(members, m)
			}
			targets := Assign(members, partitions, copartition)
			totals := make([]int, len(members))
			for topic, all := range partitions {
				streams, assigned := 0, []int32(nil)
				for _, m := range members {
					streams += m.Streams[topic]
				}
				for i, m := range members {
					own := partitionsOf(targets[i], topic)
					assigned, totals[i] = append(assigned, own...), totals[i]+len(own)
					if off := len(own)*streams - len(all)*m.Streams[topic]; streams > 0 && max(off, -off) >= streams {
						t.Fatalf("%d of %d streams got %d of %d partitions", m.Streams[topic], streams, len(own), len(all))
					}
					if first := (id.TopicID{}); equal && copartition && len(all) == len(partitions[first]) && !slices.Equal(own, partitionsOf(targets[i], first)) {
						t.Fatalf("not co-partitioned: %v", targets[i])
					}
				}
				if slices.Sort(assigned); streams > 0 && !slices.Equal(assigned, all) {
					t.Fatalf("assigned %v of %v", assigned, all)
				}
			}
			if equal && !copartition && slices.Max(totals)-slices.Min(totals) > 1 {
				t.Fatalf("uneven totals %v", totals)
			}
			for i := range members {
				members[i].Target, members[i].Holds = targets[i], targets[i]
			}
			if again := Assign(members, partitions, copartition); !slices.EqualFunc(again, targets, state.PartitionSet.Equal) {
				t.Fatalf("%v became %v without a change", targets, again)
			}
		}
	})
}

// Among equal members with one topic, or with topics that are assigned alike, only a newcomer takes partitions
// from others.
func TestOnlyNewcomersTakePartitions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		partitions, streams := map[id.TopicID][]int32{}, map[id.TopicID]int{}
		all := state.AllPartitions(rapid.Int32Range(1, 24).Draw(t, "partitions"))
		for i := range rapid.IntRange(1, 3).Draw(t, "topics") {
			partitions[id.TopicID{byte(i)}] = all
			streams[id.TopicID{byte(i)}] = 1
		}
		group := Consumers{Partitions: partitions, MayUseRange: true}
		for range rapid.IntRange(1, 30).Draw(t, "changes") {
			leaver := rapid.IntRange(0, 8).Draw(t, "leaver")
			joins := leaver >= len(group.Members)-1
			if joins {
				group.Members = append(group.Members, Member{Streams: streams})
			} else {
				group.Members = slices.Delete(group.Members, leaver, leaver+1)
			}
			for i, target := range group.Targets() {
				was := group.Members[i].Target
				both := slices.Concat(was, target).Sorted()
				gains, loses := !both.Equal(was), !both.Equal(target)
				if isNewcomer := joins && i == len(group.Members)-1; joins && gains && !isNewcomer || !joins && loses {
					t.Fatalf("%v became %v", was, target)
				}
				group.Members[i].Target, group.Members[i].Holds = target, target
			}
		}
	})
}
