// Package deadline orders keys by deadline, so that a state machine visits only those that are due.
// It is deterministic and reads no clock.
package deadline

import (
	"cmp"
	"container/heap"
	"math"
	"slices"
	"time"
)

// Never is a deadline that does not come.
const Never = time.Duration(math.MaxInt64)

// Queue holds at most one deadline per key. The zero Queue is empty and ready for use.
type Queue[K cmp.Ordered] struct {
	byKey map[K]*entry[K]
	heap  entries[K]
}

// Set replaces a key's deadline. Never removes the key.
func (q *Queue[K]) Set(key K, at time.Duration) {
	switch e := q.byKey[key]; {
	case at == Never:
		q.Remove(key)
	case e != nil:
		e.at = at
		heap.Fix(&q.heap, e.position)
	default:
		if q.byKey == nil {
			q.byKey = map[K]*entry[K]{}
		}
		e = &entry[K]{key: key, at: at}
		q.byKey[key] = e
		heap.Push(&q.heap, e)
	}
}

// Advance is Set, unless the key has an earlier deadline.
func (q *Queue[K]) Advance(key K, at time.Duration) {
	if e := q.byKey[key]; e == nil || at < e.at {
		q.Set(key, at)
	}
}

// Remove drops a key's deadline, if it has one.
func (q *Queue[K]) Remove(key K) {
	if e := q.byKey[key]; e != nil {
		heap.Remove(&q.heap, e.position)
		delete(q.byKey, key)
	}
}

// Next returns the earliest deadline, or Never.
func (q *Queue[K]) Next() time.Duration {
	if len(q.heap) == 0 {
		return Never
	}
	return q.heap[0].at
}

// TakeDue removes up to limit keys whose deadline is not after now, earliest first, and returns them
// sorted by key.
func (q *Queue[K]) TakeDue(now time.Duration, limit int) (keys []K) {
	for len(keys) < limit && len(q.heap) > 0 && q.heap[0].at <= now {
		key := q.heap[0].key
		q.Remove(key)
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

type entry[K cmp.Ordered] struct {
	key      K
	at       time.Duration
	position int // in Queue.heap
}

// entries implements heap.Interface. Keys break ties, so the order of insertion does not matter.
type entries[K cmp.Ordered] []*entry[K]

func (h entries[K]) Len() int { return len(h) }

func (h entries[K]) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].key < h[j].key
}

func (h entries[K]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position, h[j].position = i, j
}

func (h *entries[K]) Push(x any) {
	e := x.(*entry[K])
	e.position = len(*h)
	*h = append(*h, e)
}

func (h *entries[K]) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return e
}
