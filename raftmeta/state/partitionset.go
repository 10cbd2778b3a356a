package state

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// PartitionSet is an immutable, sorted set of partitions, grouped by topic. No topic is empty. Use
// PartitionSetBuilder to make one.
type PartitionSet []TopicPartitions

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	TopicID    id.TopicID
	Partitions []int32 // ascending
	Epochs     []int32 // member epoch at which each was assigned; nil in targets
}

// TopicIDPartition names a partition by its topic's id.
type TopicIDPartition struct {
	Topic     id.TopicID
	Partition int32
}

// CompareTopicIDs is the order of a PartitionSet.
func CompareTopicIDs(a, b id.TopicID) int { return bytes.Compare(a[:], b[:]) }

// PartitionSetBuilder makes a PartitionSet. The zero value is ready.
type PartitionSetBuilder struct {
	of map[id.TopicID]map[int32]int32 // epochs by partition; -1: none
}

// Put adds a partition with its assignment epoch.
func (b *PartitionSetBuilder) Put(t id.TopicID, n, epoch int32) {
	if b.of == nil {
		b.of = map[id.TopicID]map[int32]int32{}
	}
	if b.of[t] == nil {
		b.of[t] = map[int32]int32{}
	}
	b.of[t][n] = epoch
}

// Add adds partitions without an epoch.
func (b *PartitionSetBuilder) Add(t id.TopicID, ns ...int32) {
	for _, n := range ns {
		b.Put(t, n, -1)
	}
}

// Set returns what was added.
func (b *PartitionSetBuilder) Set() PartitionSet {
	var out PartitionSet
	for t, ns := range b.of {
		tp := TopicPartitions{TopicID: t}
		for n, epoch := range ns {
			tp.Partitions = append(tp.Partitions, n)
			if epoch >= 0 {
				tp.Epochs = append(tp.Epochs, 0)
			}
		}
		slices.Sort(tp.Partitions)
		for i := range tp.Epochs {
			tp.Epochs[i] = ns[tp.Partitions[i]]
		}
		out = append(out, tp)
	}
	slices.SortFunc(out, func(a, b TopicPartitions) int { return CompareTopicIDs(a.TopicID, b.TopicID) })
	return out
}

// Each calls fn for every partition, with its assignment epoch or -1.
func (ps PartitionSet) Each(fn func(p TopicIDPartition, epoch int32)) {
	for i := range ps {
		for j, n := range ps[i].Partitions {
			epoch := int32(-1)
			if j < len(ps[i].Epochs) {
				epoch = ps[i].Epochs[j]
			}
			fn(TopicIDPartition{ps[i].TopicID, n}, epoch)
		}
	}
}

// Given returns a partition's assignment epoch, or false if it is not in the set.
func (ps PartitionSet) Given(p TopicIDPartition) (epoch int32, ok bool) {
	high, low := halves(&p.Topic) // comparing integers is much faster than CompareTopicIDs
	i := sort.Search(len(ps), func(i int) bool {
		h, l := halves(&ps[i].TopicID)
		return h > high || h == high && l >= low
	})
	if i == len(ps) || ps[i].TopicID != p.Topic {
		return 0, false
	}
	j, ok := slices.BinarySearch(ps[i].Partitions, p.Partition)
	if ok && j < len(ps[i].Epochs) {
		epoch = ps[i].Epochs[j]
	}
	return epoch, ok
}

func halves(t *id.TopicID) (high, low uint64) {
	return binary.BigEndian.Uint64(t[:8]), binary.BigEndian.Uint64(t[8:])
}

// Has reports whether a partition is in the set.
func (ps PartitionSet) Has(p TopicIDPartition) bool {
	_, ok := ps.Given(p)
	return ok
}

// Equal compares the partitions, not the epochs.
func (ps PartitionSet) Equal(other PartitionSet) bool {
	return slices.EqualFunc(ps, other, func(a, b TopicPartitions) bool {
		return a.TopicID == b.TopicID && slices.Equal(a.Partitions, b.Partitions)
	})
}

// Sorted makes a set of a list in any order.
func (ps PartitionSet) Sorted() PartitionSet {
	var b PartitionSetBuilder
	ps.Each(func(p TopicIDPartition, _ int32) { b.Add(p.Topic, p.Partition) })
	return b.Set()
}

// In returns a copy with every assignment epoch set to epoch.
func (ps PartitionSet) In(epoch int32) PartitionSet {
	var b PartitionSetBuilder
	ps.Each(func(p TopicIDPartition, _ int32) { b.Put(p.Topic, p.Partition, epoch) })
	return b.Set()
}
