package predict

import (
	"math/big"
	"math/bits"
)

// Set is a bitmap of partitions per topic. It must be compact: any number of groups may subscribe
// to the largest topics, and no limit covers this memory. Empty topics have no entry.
type Set map[string]*big.Int

// Add inserts a partition.
func (s Set) Add(topic string, partition int32) {
	if s[topic] == nil {
		s[topic] = new(big.Int)
	}
	s[topic].SetBit(s[topic], int(partition), 1)
}

// Remove deletes a partition.
func (s Set) Remove(topic string, partition int32) {
	if s.Has(topic, partition) && s[topic].SetBit(s[topic], int(partition), 0).Sign() == 0 {
		delete(s, topic)
	}
}

// Has reports whether a partition is in it.
func (s Set) Has(topic string, partition int32) bool {
	return partition >= 0 && s[topic] != nil && s[topic].Bit(int(partition)) == 1
}

// First returns the lowest partition of the first topic by name, and the size of the set.
func (s Set) First() (topic string, partition int32, of int) {
	for name, set := range s {
		if topic == "" || name < topic {
			topic, partition = name, int32(set.TrailingZeroBits())
		}
		for _, word := range set.Bits() {
			of += bits.OnesCount(uint(word))
		}
	}
	return topic, partition, of
}
