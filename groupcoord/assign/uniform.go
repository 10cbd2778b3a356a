package assign

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// uniform is one run of the uniform assignor. Members keep their partitions as far as balance allows. A
// member is identified by its index in members, and load[i] is always len(owned[i]).
type uniform struct {
	members []Member
	readers map[id.TopicID][]int           // members that read a topic
	owner   map[state.TopicIDPartition]int // member
	load    []int                          // by member
	owned   [][]state.TopicIDPartition     // by member
	spare   []state.TopicIDPartition       // not assigned yet
	same    bool                           // all read the same topics
	all     int                            // number of partitions to assign
}

// newUniform leaves each partition with its previous member if that still subscribes to it. The others are
// spare.
func newUniform(members []Member, partitions map[id.TopicID][]int32) *uniform {
	u := &uniform{
		members: members,
		readers: map[id.TopicID][]int{},
		owner:   map[state.TopicIDPartition]int{},
		load:    make([]int, len(members)),
		owned:   make([][]state.TopicIDPartition, len(members)),
		same:    true,
	}
	subscribed := make([][]id.TopicID, len(members)) // sorted
	for i := range members {
		if i > 0 && slices.Equal(members[i].Topics, members[i-1].Topics) {
			subscribed[i] = subscribed[i-1]
			continue
		}
		subscribed[i] = sortedTopics(members[i].Topics)
		u.same = u.same && slices.Equal(subscribed[i], subscribed[0])
	}
	for i := range members {
		if u.same && i > 0 { // even needs only the topics
			break
		}
		for _, t := range subscribed[i] {
			u.readers[t] = append(u.readers[t], i)
		}
	}
	there := map[state.TopicIDPartition]bool{}
	topics := slices.SortedFunc(maps.Keys(u.readers), state.CompareTopicIDs)
	for _, t := range topics {
		for _, n := range partitions[t] {
			there[state.TopicIDPartition{Topic: t, Partition: n}] = true
		}
	}
	for i := range members {
		for _, t := range members[i].Has {
			_, reads := slices.BinarySearchFunc(subscribed[i], t.TopicID, state.CompareTopicIDs)
			for _, n := range t.Partitions {
				p := state.TopicIDPartition{Topic: t.TopicID, Partition: n}
				if _, taken := u.owner[p]; there[p] && !taken && reads {
					u.give(p, i)
				}
			}
		}
	}
	for _, t := range topics {
		for _, n := range partitions[t] {
			if _, taken := u.owner[state.TopicIDPartition{Topic: t, Partition: n}]; !taken {
				u.spare = append(u.spare, state.TopicIDPartition{Topic: t, Partition: n})
			}
		}
	}
	u.all = len(there)
	return u
}

func (u *uniform) give(p state.TopicIDPartition, member int) {
	u.owner[p] = member
	u.owned[member] = append(u.owned[member], p)
	u.load[member]++
}

func (u *uniform) assign(given map[string]*state.PartitionSetBuilder) {
	if len(u.members) == 0 {
		return
	}
	if u.same {
		u.even()
	} else {
		u.spread()
		u.balance()
	}
	for i, ps := range u.owned {
		for _, p := range ps {
			given[u.members[i].ID].Add(p.Topic, p.Partition)
		}
	}
}

// even balances identical subscriptions to within one partition. The most loaded members keep the
// extras.
func (u *uniform) even() {
	least, extra := u.all/len(u.members), u.all%len(u.members)
	order := make([]int, len(u.members))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(u.load[b], u.load[a]) })
	quota := make([]int, len(u.members))
	for i, s := range order {
		quota[s] = least
		if i < extra {
			quota[s]++
		}
		for u.load[s] > quota[s] {
			last := u.owned[s][u.load[s]-1]
			u.owned[s] = u.owned[s][:u.load[s]-1]
			u.load[s]--
			u.spare = append(u.spare, last)
		}
	}
	slices.SortFunc(u.spare, comparePartitions)
	for len(u.spare) > 0 { // round-robin, which also spreads each topic
		for s := range u.members {
			if u.load[s] < quota[s] && len(u.spare) > 0 {
				u.give(u.spare[0], s)
				u.spare = u.spare[1:]
			}
		}
	}
}

// spread gives each unassigned partition to its least loaded subscriber.
func (u *uniform) spread() {
	for _, p := range u.spare {
		if s := u.idlest(p.Topic); s >= 0 {
			u.give(p, s)
		}
	}
	u.spare = nil
}

// idlest returns a topic's least loaded subscriber, or -1 if it has none.
func (u *uniform) idlest(t id.TopicID) int {
	best := -1
	for _, s := range u.readers[t] {
		if best < 0 || u.load[s] < u.load[best] {
			best = s
		}
	}
	return best
}

// balance moves partitions to readers with less until no move makes two loads more equal. The sum of the squares of the loads falls
// with each move, so it ends.
func (u *uniform) balance() {
	for moved := true; moved; {
		moved = false
		for s := range u.members {
			for i, p := range slices.Backward(u.owned[s]) {
				if to := u.idlest(p.Topic); u.load[to] < u.load[s]-1 {
					u.owned[s] = slices.Delete(u.owned[s], i, i+1)
					u.load[s]--
					u.give(p, to)
					moved = true
				}
			}
		}
	}
}

func comparePartitions(a, b state.TopicIDPartition) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), state.CompareTopicIDs(a.Topic, b.Topic))
}

func sortedTopics(ts []id.TopicID) []id.TopicID {
	if slices.IsSortedFunc(ts, state.CompareTopicIDs) {
		return ts
	}
	ts = slices.Clone(ts)
	slices.SortFunc(ts, state.CompareTopicIDs)
	return ts
}
