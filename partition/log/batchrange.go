package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// batchRange describes consecutive, whole batches of a segment.
type batchRange struct {
	size int64
	upTo id.Offset // above all their offsets, and not above the first offset of the next batch
}

// rangeFrom returns the batches, starting with first, that are below limit and fit into maxBytes. It reads
// only the headers after the nearest index entry. ok is false if those or the index are unusable.
func (r *segmentReader) rangeFrom(first batchLocation, maxBytes int64, limit id.Offset) (_ batchRange, ok bool) {
	maxEnd := first.pos + min(maxBytes, r.size-first.pos)
	// If neither limit excludes anything, no header needs to be read.
	if maxEnd == r.size && limit >= r.next {
		return batchRange{r.size - first.pos, r.next}, true
	}
	near := r.lastEntry(indexBound{offset: int64(limit - 1 - r.base), position: maxEnd})
	start := max(int64(near.position), first.pos)
	batchEnd := start
	next := r.next
	end, _, _, err := seek(r.log, start, r.size, func(b record.Batch) bool {
		size, _, _ := record.Peek(b) // seek has checked it
		batchEnd += size
		excluded := b.LastOffset() >= limit || batchEnd > maxEnd
		if excluded {
			next = b.BaseOffset()
		}
		return excluded
	})
	// The index has no checksum, so a header must confirm that the skipped batches are below limit.
	belowLimit := end > start || next <= limit
	return batchRange{end - first.pos, min(next, limit)}, err == nil && belowLimit
}

// maxWastedRead is the number of bytes that are cheaper to read and discard than to exclude with rangeFrom.
const maxWastedRead = 32 << 10

// trimRead shortens a read of want bytes if much of it may be discarded: records at or above limit,
// such as those of open transactions, or the beginning of a large batch. It always keeps the first batch.
func (r *segmentReader) trimRead(first batchLocation, want int64, limit id.Offset) int64 {
	mayPassLimit := limit < r.next
	largeBatches := first.size > maxWastedRead
	if want-first.size > maxWastedRead && (mayPassLimit || largeBatches) {
		if batches, ok := r.rangeFrom(first, want, limit); ok {
			return max(batches.size, first.size)
		}
	}
	return want
}
