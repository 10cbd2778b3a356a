// Package sticky computes the target assignment of ZooKeeper-based consumers, and of the members that
// share a group with other kinds. The package is deterministic: it does no I/O and reads no clock.
//
// Each member gets a share of each topic in proportion to its streams, rounded up or down. The rounding
// evens out the members' totals. Within those rules partitions stay where they are, so assigning a
// result again changes nothing.
//
// A stream is a consumer thread, and a target is the set of partitions that a member should end up with. With
// member views (package zookeeper), the coordinator assigns ZooKeeper-based consumers, which would otherwise
// assign for themselves.
package sticky

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Member is the assignor's input for one member.
type Member struct {
	Streams map[id.TopicID]int // at least 1 for each subscribed topic
	Target  state.PartitionSet // previous target
	Holds   state.PartitionSet // what it may be reading, which it gives up last
}

// bundle is a set of topics with equal partitions and subscribers, whose streams are in the same
// proportion. Each partition number goes to one member in all of them.
type bundle struct {
	topics     []id.TopicID
	partitions []int32
	shares     []*share
	free       []int32 // the partitions that keep could not leave in place
}

// share is one member's part of a bundle.
type share struct {
	*load
	least, most int     // its proportional number of partitions, rounded down and up
	partitions  []int32 // the last is the cheapest to move
}

// load is a member's total over all bundles.
type load struct{ member, partitions, streams int }

// Assign returns each member's target. With copartition, topics that have the same partitions and
// subscribers are assigned alike, as by the range assignor.
func Assign(members []Member, partitions map[id.TopicID][]int32, copartition bool) []state.PartitionSet {
	return distribute(members, bundlesOf(members, partitions, copartition, nil))
}

// Range is Assign with copartition for some of each topic's partitions. sizes has the topics' whole
// partition counts, which must be equal too for topics to be assigned alike.
func Range(members []Member, partitions map[id.TopicID][]int32, sizes map[id.TopicID]int32) []state.PartitionSet {
	return distribute(members, bundlesOf(members, partitions, true, sizes))
}

// distribute assigns every partition, and moves partitions to even out the shares.
func distribute(members []Member, bundles []*bundle) []state.PartitionSet {
	keepAll(members, bundles)
	for _, b := range bundles {
		b.fill()
		b.topUp()
	}
	for moved := true; moved; {
		moved = false
		for _, b := range bundles {
			moved = b.evenOut() || moved
		}
	}
	return targetsOf(members, bundles)
}

func keepAll(members []Member, bundles []*bundle) {
	targeted, holders := map[state.TopicIDPartition]int{}, map[state.TopicIDPartition]int{}
	for i, m := range slices.Backward(members) { // if targets overlap, the first counts
		m.Target.Each(func(p state.TopicIDPartition, _ int32) { targeted[p] = i })
		m.Holds.Each(func(p state.TopicIDPartition, _ int32) { holders[p] = i })
	}
	for _, b := range bundles {
		b.keep(targeted, holders)
	}
}

func targetsOf(members []Member, bundles []*bundle) []state.PartitionSet {
	builders := make([]state.PartitionSetBuilder, len(members))
	for _, b := range bundles {
		for _, s := range b.shares {
			for _, topic := range b.topics {
				builders[s.member].Add(topic, s.partitions...)
			}
		}
	}
	targets := make([]state.PartitionSet, len(members))
	for i := range builders {
		targets[i] = builders[i].Set()
	}
	return targets
}

// Copartitioned reports whether Assign's copartition argument matters for this input.
func Copartitioned(members []Member, partitions map[id.TopicID][]int32) bool {
	return slices.ContainsFunc(bundlesOf(members, partitions, true, nil), func(b *bundle) bool { return len(b.topics) > 1 })
}

// bundlesOf returns the bundles of the subscribed topics, with empty shares. Without copartition, each has
// one topic. sizes may be nil.
func bundlesOf(members []Member, partitions map[id.TopicID][]int32, copartition bool, sizes map[id.TopicID]int32) (bundles []*bundle) {
	loads := make([]load, len(members))
	alike, streams := map[string]*bundle{}, make([]int, len(members))
	for _, topic := range slices.SortedFunc(maps.Keys(partitions), state.CompareTopicIDs) {
		total := 0
		for i, m := range members {
			streams[i] = m.Streams[topic]
			total += streams[i]
		}
		if total == 0 {
			continue
		}
		b := &bundle{topics: []id.TopicID{topic}, partitions: partitions[topic]}
		if copartition {
			key := binary.AppendUvarint(nil, uint64(sizes[topic]))
			for _, n := range proportions(streams) {
				key = binary.AppendUvarint(key, uint64(n))
			}
			for _, n := range b.partitions {
				key = binary.AppendUvarint(key, uint64(n))
			}
			if first := alike[string(key)]; first != nil {
				first.topics = append(first.topics, topic)
				continue
			}
			alike[string(key)] = b
		}
		for i, n := range streams {
			if n > 0 {
				loads[i] = load{member: i, streams: max(loads[i].streams, n)}
				weighted := len(b.partitions) * n
				b.shares = append(b.shares, &share{load: &loads[i], least: weighted / total, most: (weighted + total - 1) / total})
			}
		}
		bundles = append(bundles, b)
	}
	return bundles
}

// proportions divides the members' streams by their greatest common divisor, which must not be 0.
func proportions(streams []int) []int {
	divisor := commonDivisor(streams)
	reduced := make([]int, len(streams))
	for i, n := range streams {
		reduced[i] = n / divisor
	}
	return reduced
}

func commonDivisor(streams []int) int {
	divisor := 0
	for _, n := range streams {
		for n != 0 {
			divisor, n = n, divisor%n
		}
	}
	return divisor
}

// AverageStreams returns the average streams of a topic's subscribers, or 0 if it has none. The rounding
// keeps topics alike whose streams are in the same proportion.
func AverageStreams(members []Member, topic id.TopicID) int {
	var streams []int
	total := 0
	for _, m := range members {
		if n := m.Streams[topic]; n > 0 {
			streams = append(streams, n)
			total += n
		}
	}
	if total == 0 {
		return 0
	}
	unit := commonDivisor(streams)
	return (total/unit + len(streams)/2) / len(streams) * unit
}

// keep leaves each partition with its previous target or, if it has none, with its holder, as far as
// their shares allow.
func (b *bundle) keep(targeted, holders map[state.TopicIDPartition]int) {
	shares := map[int]*share{}
	for _, s := range b.shares {
		shares[s.member] = s
	}
	find := func(among map[state.TopicIDPartition]int, n int32) *share {
		for _, topic := range b.topics {
			if member, ok := among[state.TopicIDPartition{Topic: topic, Partition: n}]; ok {
				return shares[member]
			}
		}
		return nil
	}
	// The first pass takes the partitions that stay with their holder. They get the room in a share first,
	// and the others end up last in it, from where take moves them.
	for _, held := range []bool{true, false} {
		for _, n := range b.partitions {
			s, holder := find(targeted, n), find(holders, n)
			if s == nil {
				s = holder
			}
			switch {
			case held != (s == holder):
			case s != nil && s.hasRoom():
				b.give(s, n)
			default:
				b.free = append(b.free, n)
			}
		}
	}
}

func (s *share) short() bool    { return len(s.partitions) < s.least }
func (s *share) hasRoom() bool  { return len(s.partitions) < s.most }
func (s *share) canSpare() bool { return len(s.partitions) > s.least }

// fill assigns the free partitions.
func (b *bundle) fill() {
	for _, n := range b.free {
		to := b.receiver((*share).short)
		if to == nil {
			to = b.receiver((*share).hasRoom)
		}
		b.give(to, n)
	}
}

// topUp brings every share up to its minimum.
func (b *bundle) topUp() {
	for to := b.receiver((*share).short); to != nil; to = b.receiver((*share).short) {
		b.give(to, b.take(b.donor()))
	}
}

// evenOut moves one partition if that lowers the sum of partitions²/streams over all members. The sum
// cannot fall forever, so repeated calls end.
func (b *bundle) evenOut() (moved bool) {
	from, to, size := b.donor(), b.receiver((*share).hasRoom), len(b.topics)
	if from == nil || to == nil || !lighter(to.load, size, from.load, -size) {
		return false
	}
	b.give(to, b.take(from))
	return true
}

// lighter compares two members' partitions per stream, halfway through a change of their totals.
func lighter(a *load, changeA int, b *load, changeB int) bool {
	return (2*a.partitions+changeA)*b.streams < (2*b.partitions+changeB)*a.streams
}

// receiver returns the eligible share whose member has the lightest load, or nil.
func (b *bundle) receiver(eligible func(*share) bool) (best *share) {
	for _, s := range b.shares {
		if eligible(s) && (best == nil || lighter(s.load, len(b.topics), best.load, len(b.topics))) {
			best = s
		}
	}
	return best
}

// donor returns the share above its minimum whose member has the heaviest load, or nil.
func (b *bundle) donor() (best *share) {
	for _, s := range b.shares {
		if s.canSpare() && (best == nil || lighter(best.load, -len(b.topics), s.load, -len(b.topics))) {
			best = s
		}
	}
	return best
}

func (b *bundle) give(s *share, n int32) {
	s.partitions = append(s.partitions, n)
	s.load.partitions += len(b.topics)
}

func (b *bundle) take(s *share) int32 {
	last := len(s.partitions) - 1
	n := s.partitions[last]
	s.partitions = s.partitions[:last]
	s.load.partitions -= len(b.topics)
	return n
}
