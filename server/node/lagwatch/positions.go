package lagwatch

import (
	"container/heap"
	"math"

	"github.com/barnabas-mq/barnabas/groupcoord"
)

// recency orders positions by their last use. It is inUse, or the date of the side's latest commit in milliseconds.
type recency int64

// inUse is the recency of a position that has a consumer now, or may have one.
const inUse recency = math.MaxInt64

// recencyOf returns the recency of a side's positions.
func recencyOf(side *groupcoord.LagSide) recency {
	if side.Live {
		return inUse
	}
	return recency(latestCommitMs(side))
}

// positions holds a value for each position that is inUse, and for a limited number of others. Of those it keeps the
// most recent, so abandoned groups displace neither a running group nor one that runs from time to time.
type positions[V any] struct {
	maxIdle int
	all     map[groupcoord.LagKey]*entry[V]
	idle    idleEntries[V]
}

type entry[V any] struct {
	key     groupcoord.LagKey
	value   V
	recency recency
	seenAt  int // the number of the last sample that stored it
	index   int // in positions.idle, unless it is inUse
}

func newPositions[V any]() positions[V] {
	return positions[V]{maxIdle: maxIdlePositions, all: map[groupcoord.LagKey]*entry[V]{}}
}

func (t *positions[V]) get(key groupcoord.LagKey) (value V, known bool) {
	if e := t.all[key]; e != nil {
		return e.value, true
	}
	return value, false
}

// put stores a value during a sample. If that exceeds the limit, the least recent position is dropped, which may be
// this one.
func (t *positions[V]) put(key groupcoord.LagKey, value V, r recency, sample int) {
	e := t.all[key]
	if e == nil {
		e = &entry[V]{key: key, recency: inUse}
		t.all[key] = e
	}
	e.value, e.seenAt = value, sample
	if e.recency == r {
		return
	}
	if e.recency != inUse {
		heap.Remove(&t.idle, e.index)
	}
	e.recency = r
	if r == inUse {
		return
	}
	isFull := len(t.idle) >= t.maxIdle
	if isFull && r <= t.idle[0].recency {
		delete(t.all, key)
		return
	}
	if isFull {
		t.remove(t.idle[0])
	}
	heap.Push(&t.idle, e)
}

// prune drops the positions that a sample has not stored.
func (t *positions[V]) prune(sample int) {
	for _, e := range t.all {
		if e.seenAt != sample {
			t.remove(e)
		}
	}
}

func (t *positions[V]) remove(e *entry[V]) {
	if e.recency != inUse {
		heap.Remove(&t.idle, e.index)
	}
	delete(t.all, e.key)
}

// idleEntries is a heap.Interface with the least recent entry first.
type idleEntries[V any] []*entry[V]

func (h *idleEntries[V]) Len() int           { return len(*h) }
func (h *idleEntries[V]) Less(i, j int) bool { return (*h)[i].recency < (*h)[j].recency }

func (h *idleEntries[V]) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].index, s[j].index = i, j
}

func (h *idleEntries[V]) Push(x any) {
	e := x.(*entry[V])
	e.index, *h = len(*h), append(*h, e)
}

func (h *idleEntries[V]) Pop() any {
	s, last := *h, len(*h)-1
	e := s[last]
	s[last], *h = nil, s[:last]
	return e
}
