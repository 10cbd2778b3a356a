package record

import "math/bits"

// Growth estimates by how many bytes b is larger than its records in message format 0 or 1. It reads only the
// header, and is negative for a batch of many small records.
//
// Without compression, the result is exact for small records, and otherwise a few bytes per record too high. With
// compression, it assumes that both formats compress to the same size.
func (b Batch) Growth(magic int8) int64 {
	body, count := int64(len(b)-HeaderSize), int64(b.Count())
	overhead := int64(msgOverhead(magic))
	switch {
	case count <= 0 || b.IsControl():
		return 0
	case b.Codec() != None:
		return HeaderSize - overhead // of the wrapper
	}
	varintSize := func(n int64) int64 { return int64(bits.Len64(uint64(n))/7 + 1) }
	// A record has a byte each for its attributes, timestamp delta and header count, an offset delta, and three
	// lengths, none of which exceeds its size.
	framing := 3 + varintSize(count-1) + 3*varintSize(body/count)
	return HeaderSize + count*(framing-overhead)
}

// Growth returns by how many bytes Batches are larger than Kafka would store them in message format 0 or 1.
func (p *Prepared) Growth(magic int8) (bytes int64) {
	if p.compressedBytes > 0 { // the producer's encoder may be stronger than this package's
		return int64(len(p.Batches) - p.compressedBytes)
	}
	for b, rest, err := Next(p.Batches); err == nil; b, rest, err = Next(rest) {
		bytes += b.Growth(magic)
	}
	return bytes
}
