package log

import "math/bits"

// The indexes of the active segment are in memory, so that an append writes only one file. To bound
// that memory, a full index is thinned: the segment is divided into cells of equal size, and only the
// first entry of each cell stays. The newest entries all stay, because most reads are near the log end.
//
// Cells double in size as the segment grows, so thinning again never leaves a wider gap than one cell.
// Thinning copies the entries, because readers share them.

// indexLimit bounds one index, in entries.
type indexLimit struct {
	cells    int
	newest   int // entries that are exempt from thinning
	capacity int // above cells + newest
}

// Both indexes together take at most 86 kB. In a segment of 1 GiB, their cells have 171 and 683 KiB.
var (
	offsetIndexLimit = indexLimit{cells: 6144, newest: 512, capacity: 7168}
	timeIndexLimit   = indexLimit{cells: 1536, newest: 64, capacity: 1792}
)

// reached reports whether an index with that length and capacity is full, or holds more memory than it may.
func (l indexLimit) reached(length, capacity int) bool {
	return length >= l.capacity || capacity > l.capacity
}

// thin appends to kept the entries that stay in a segment of size bytes. It calls position in order.
func thin[E any](kept, entries []E, limit indexLimit, size int64, position func(E) uint32) []E {
	older := max(len(entries)-limit.newest, 0)
	// The cells divide the next power of two, so their bounds change only when the size passes that.
	sizeBits := bits.Len64(uint64(size - 1))
	lastCell := int64(-1)
	for _, e := range entries[:older] {
		cell := int64(position(e)) * int64(limit.cells) >> sizeBits
		if cell > lastCell {
			kept = append(kept, e)
			lastCell = cell
		}
	}
	return append(kept, entries[older:]...)
}

// boundIndexes thins the indexes that are full. Whatever publishes an active segment calls it.
func (a *active) boundIndexes() {
	if timeIndexLimit.reached(len(a.times), cap(a.times)) {
		a.thinTimes(timeIndexLimit, a.size)
	}
	if offsetIndexLimit.reached(len(a.index), cap(a.index)) {
		a.thinOffsets(offsetIndexLimit, a.size)
	}
}

func (a *active) thinOffsets(limit indexLimit, size int64) {
	position := func(e indexEntry) uint32 { return e.position }
	kept := thin(make([]indexEntry, 0, limit.capacity), a.index, limit, size, position)
	a.thinned += len(a.index) - len(kept)
	a.index = kept
}

// thinTimes thins the time index. Its entries have no position, so each takes that of the last offset index
// entry at or before it.
func (a *active) thinTimes(limit indexLimit, size int64) {
	ahead := a.index
	var position uint32
	a.times = thin(make([]timeEntry, 0, limit.capacity), a.times, limit, size, func(e timeEntry) uint32 {
		for len(ahead) > 0 && ahead[0].offset <= e.offset {
			position = ahead[0].position
			ahead = ahead[1:]
		}
		return position
	})
}

// indexEntries is the length that the offset index would have without thinning.
func (a *active) indexEntries() int { return len(a.index) + a.thinned }
