package log

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// ProducerCount returns the number of producers whose state the log holds.
func (l *Log) ProducerCount() int {
	l.writer.Lock()
	defer l.writer.Unlock()
	return len(l.producers.byID)
}

// TrimProducers evicts the longest idle producers until keep are left, and returns the number
// evicted. An evicted producer can continue, but a retry of its last batches would be appended
// again. Producers with an open transaction always stay, as do those that have written several
// batches and were seen at or after activeSince.
func (l *Log) TrimProducers(keep int, activeSince int64) int {
	l.writer.Lock()
	defer l.writer.Unlock()
	evicted := l.producers.trim(keep, activeSince)
	if evicted > 0 {
		l.writer.settled = false
	}
	return evicted
}

// trim modifies ps, and returns the map that replaces it.
func (ps producers) trim(keep int, activeSince int64) producers {
	type candidate struct {
		pid, lastSeen int64
		last          id.Offset // orders producers within one step of the clock
	}
	var idle []candidate
	for pid, p := range ps {
		running := len(p.batches) > 1 && p.lastSeen >= activeSince
		if running || p.open != nil {
			continue
		}
		c := candidate{pid: pid, lastSeen: p.lastSeen}
		if n := len(p.batches); n > 0 {
			c.last = p.batches[n-1].last
		}
		idle = append(idle, c)
	}
	excess := min(len(ps)-keep, len(idle))
	if excess <= 0 {
		return ps
	}
	slices.SortFunc(idle, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.lastSeen, b.lastSeen), cmp.Compare(a.last, b.last))
	})
	for _, c := range idle[:excess] {
		delete(ps, c.pid)
	}
	kept := make(producers, len(ps)) // a map does not release memory when it shrinks
	maps.Copy(kept, ps)
	return kept
}
