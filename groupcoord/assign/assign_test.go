package assign

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Both assignors give each partition to one subscriber. With equal subscriptions, uniform is also
// balanced and sticky.
func TestAssignors(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		partitions := map[id.TopicID][]int32{}
		var topics []id.TopicID
		for i := range rapid.IntRange(1, 4).Draw(rt, "topics") {
			topic := id.TopicID{byte(i + 1)}
			topics = append(topics, topic)
			for n := range rapid.IntRange(0, 9).Draw(rt, "partitions") {
				partitions[topic] = append(partitions[topic], int32(n))
			}
		}
		same := rapid.Bool().Draw(rt, "same")
		var members []Member
		for i := range rapid.IntRange(1, 6).Draw(rt, "members") {
			s := Member{ID: fmt.Sprintf("m%d", i), Topics: topics}
			if !same {
				s.Topics = nil
				for _, topic := range topics {
					if rapid.Bool().Draw(rt, "reads") {
						s.Topics = append(s.Topics, topic)
					}
				}
			}
			members = append(members, s)
		}
		assignor := rapid.SampledFrom(Assignors).Draw(rt, "assignor")
		got := Partitions(assignor, members, partitions)
		checkAssigned(rt, members, partitions, got, assignor == Uniform && same)
		if assignor != Uniform || !same {
			return
		}
		for i := range members {
			members[i].Has = got[members[i].ID]
		}
		gone := rapid.IntRange(0, len(members)-1).Draw(rt, "gone")
		left := slices.Delete(slices.Clone(members), gone, gone+1)
		if len(left) == 0 {
			return
		}
		next := Partitions(assignor, left, partitions)
		checkAssigned(rt, left, partitions, next, true)
		for _, s := range left { // nobody loses anything when another member goes
			s.Has.Each(func(p state.TopicIDPartition, _ int32) {
				if !next[s.ID].Has(p) {
					rt.Fatalf("%s loses %v", s.ID, p)
				}
			})
		}
	})
}

func checkAssigned(rt *rapid.T, members []Member, partitions map[id.TopicID][]int32, got map[string]state.PartitionSet, even bool) {
	owner := map[state.TopicIDPartition]string{}
	least, most := 1<<30, 0
	for _, s := range members {
		n := 0
		got[s.ID].Each(func(p state.TopicIDPartition, _ int32) {
			n++
			if owner[p] != "" || !slices.Contains(s.Topics, p.Topic) {
				rt.Fatalf("%v is assigned to %s and %s, which subscribes to %v", p, owner[p], s.ID, s.Topics)
			}
			owner[p] = s.ID
		})
		least, most = min(least, n), max(most, n)
	}
	for t, ns := range partitions {
		read := slices.ContainsFunc(members, func(s Member) bool { return slices.Contains(s.Topics, t) })
		for _, n := range ns {
			if read && owner[state.TopicIDPartition{Topic: t, Partition: n}] == "" {
				rt.Fatalf("%v-%d is unassigned", t, n)
			}
		}
	}
	if even && most-least > 1 {
		rt.Fatalf("between %d and %d partitions", least, most)
	}
}
