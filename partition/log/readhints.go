package log

import (
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The entries of a thinned index are far apart. A reader that lags would walk the headers between
// them again in every fetch, even for partitions that no longer fit into the response. A log therefore
// keeps a few additional entries for the places where its readers have stopped. In a sealed segment they
// also save the search of the index file, which takes about twenty system calls.

const (
	maxReadHints = 16
	// longWalk is the distance in bytes from an index entry at which a log begins to keep hints.
	longWalk = 2 * defaultIndexInterval
)

// readHints is a ring of the hints of one log. A reader moves its own hint forward, and a new hint replaces the
// entry at oldest. It is safe for concurrent use.
type readHints struct {
	mu      sync.Mutex
	entries [maxReadHints]readHint
	oldest  int
}

// readHint is an index entry for the segment at base. It is valid in one generation of the version.
type readHint struct {
	indexEntry
	base id.Offset
	gen  uint64
}

// nearestEntry is floor, but also considers the hints.
func (r *segmentReader) nearestEntry(rel int64) indexEntry {
	hint := r.nearestHint(rel)
	isAdjacent := hint.position > 0 && int64(hint.offset) >= rel-1 // the batch with rel is this one or the next
	if isAdjacent {
		return hint
	}
	if indexed := r.floor(rel); indexed.position >= hint.position {
		return indexed
	}
	return hint
}

// nearestHint is floor for the hints alone.
func (r *segmentReader) nearestHint(rel int64) (near indexEntry) {
	h := r.hints.Load()
	if h == nil {
		return near
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range &h.entries {
		applies := e.gen == r.gen && e.base == r.base
		isCloser := int64(e.offset) <= rel && e.position > near.position
		if applies && isCloser {
			near = e.indexEntry
		}
	}
	return near
}

func (r *segmentReader) enableHints() {
	if r.hints.Load() == nil {
		r.hints.CompareAndSwap(nil, &readHints{})
	}
}

// entryOf returns the index entry for a batch, given its position and last offset.
func (r *segmentReader) entryOf(position int64, last id.Offset) indexEntry {
	return indexEntry{uint32(last - r.base), uint32(position)}
}

// advanceHint records that the reader has passed the batch of e. That replaces its previous hint, if any.
func (r *segmentReader) advanceHint(e indexEntry) {
	h := r.hints.Load()
	if h == nil || e.position <= r.passed.position {
		return
	}
	previous := readHint{r.passed, r.base, r.gen}
	next := readHint{e, r.base, r.gen}
	r.passed = e
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.entries {
		if h.entries[i] == previous && previous.position > 0 {
			h.entries[i] = next
			return
		}
	}
	h.entries[h.oldest] = next
	h.oldest = (h.oldest + 1) % maxReadHints
}

// noteWalk records a successful walk from one entry past another.
//
// A walk beyond longWalk gets a new hint at past, and the first such walk enables the log's hints. So does any
// walk in a sealed segment.
func (r *segmentReader) noteWalk(from, past indexEntry) {
	r.passed = from
	if r.isSealed {
		r.enableHints()
	}
	if int64(past.position)-int64(from.position) <= longWalk {
		return
	}
	r.enableHints()
	r.passed = indexEntry{} // from may be the hint of another reader
	r.advanceHint(past)
}
