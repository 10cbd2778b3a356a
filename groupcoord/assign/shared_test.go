package assign

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Every subscribed partition has a member, and every subscriber a partition. Members get only their
// own topics, and the assignment is stable.
func TestShared(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		partitions, readers := map[id.TopicID]int32{}, map[id.TopicID]int{}
		var topics []id.TopicID
		for i := range rapid.IntRange(1, 3).Draw(rt, "topics") {
			topics = append(topics, id.TopicID{byte(i)})
			partitions[topics[i]] = int32(rapid.IntRange(1, 5).Draw(rt, "partitions"))
		}
		var members []Member
		for i := range rapid.IntRange(1, 12).Draw(rt, "members") {
			m := Member{ID: fmt.Sprintf("m%02d", i)}
			for _, t := range topics {
				if rapid.IntRange(0, 2).Draw(rt, "reads") > 0 {
					m.Topics = append(m.Topics, t)
					readers[t]++
				}
			}
			members = append(members, m)
		}
		got := Shared(members, partitions)
		shares := map[state.TopicIDPartition]int{}
		for i := range members {
			m := &members[i]
			if len(got[m.ID]) == 0 && len(m.Topics) > 0 {
				rt.Errorf("%s was assigned no partition", m.ID)
			}
			got[m.ID].Each(func(p state.TopicIDPartition, _ int32) {
				shares[p]++
				reads := false
				for _, t := range m.Topics {
					reads = reads || t == p.Topic
				}
				if !reads {
					rt.Errorf("%s does not subscribe to %v", m.ID, p)
				}
			})
			m.Has = got[m.ID]
		}
		for t, n := range partitions {
			for i := range n {
				if shares[state.TopicIDPartition{Topic: t, Partition: i}] == 0 && readers[t] > 0 {
					rt.Errorf("%v-%d is unassigned", t, i)
				}
			}
		}
		for m, ps := range Shared(members, partitions) {
			if !ps.Equal(got[m]) {
				rt.Errorf("%s had %v, and is given %v though nothing has changed", m, got[m], ps)
			}
		}
	})
}
