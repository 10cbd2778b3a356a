package request

import "encoding/binary"

// PartitionOf returns the partition that Kafka's default partitioner (murmur2) picks for a key.
func PartitionOf(key []byte, partitions int32) int32 {
	const mix = 0x5bd1e995
	h := 0x9747b28c ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * mix
		h = h*mix ^ (k^k>>24)*mix
	}
	if len(key) > 0 {
		for i, b := range key {
			h ^= uint32(b) << (8 * i)
		}
		h *= mix
	}
	h = (h ^ h>>13) * mix
	return int32((h^h>>15)&0x7fffffff) % partitions
}
