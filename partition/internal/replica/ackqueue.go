package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// ackQueue holds the writes that wait for replication in one leader epoch. Replica.mu guards it. A wait needs
// the records below ackWait.need, and to settle it is to give it its result (acks.go). "Ones" are acks=1
// writes, which wait only while the leader may not acknowledge them alone (acksone.go).
//
// Invariants: waits is ordered by offset and has no settled write. acked never decreases.
type ackQueue struct {
	waits []*ackWait
	// flushes wait for the local sync, whatever their acks (flush.messages).
	flushes []*ackWait
	// acked is the end of what this leader or an earlier one may have acknowledged with acks=1.
	acked id.Offset
	// acksOneEnd is the end of this leader's acks=1 writes, including those that still wait.
	acksOneEnd id.Offset
}

func (q *ackQueue) insert(w *ackWait) {
	byOffset := func(w *ackWait, n id.Offset) int { return cmp.Compare(w.need, n) }
	at, _ := slices.BinarySearchFunc(q.waits, w.need, byOffset)
	if at == len(q.waits) {
		q.waits = append(q.waits, w)
	} else { // a retried batch has an earlier offset
		q.waits = slices.Insert(q.waits, at, w)
	}
}

func (q *ackQueue) insertFlush(w *ackWait) { q.flushes = append(q.flushes, w) }

func (q *ackQueue) remove(w *ackWait) {
	if at := slices.Index(q.waits, w); at >= 0 {
		q.waits = slices.Delete(q.waits, at, at+1)
	} else if at := slices.Index(q.flushes, w); at >= 0 {
		q.flushes = slices.Delete(q.flushes, at, at+1)
	}
}

// releaseFlushes settles the flushes that are on disk.
func (q *ackQueue) releaseFlushes(synced id.Offset) {
	q.flushes = slices.DeleteFunc(q.flushes, func(w *ackWait) bool {
		if w.need <= synced {
			w.settle(nil)
		}
		return w.settled
	})
}

// release acknowledges the writes below the high watermark, if enough replicas are in sync.
func (q *ackQueue) release(leader *replication.Leader, hw id.Offset) {
	anyCommitted := len(q.waits) > 0 && q.waits[0].need <= hw
	if !anyCommitted || !leader.Acknowledges() {
		return
	}
	n := 0
	for n < len(q.waits) && q.waits[n].need <= hw {
		q.waits[n].settle(nil)
		n++
	}
	q.waits = slices.Delete(q.waits, 0, n)
}

// appendedOne records an acks=1 write that ends at end.
func (q *ackQueue) appendedOne(end id.Offset) { q.acksOneEnd = max(q.acksOneEnd, end) }

// abandonHeldOnes keeps a returning lease from acknowledging the acks=1 writes that wait now. Only their commit
// can still do so. It returns acked.
func (q *ackQueue) abandonHeldOnes() id.Offset {
	q.acksOneEnd = min(q.acksOneEnd, q.acked)
	return q.acked
}

// holdsOnes reports whether an acks=1 write has not been acknowledged.
func (q *ackQueue) holdsOnes() bool { return q.acked < q.acksOneEnd }

// needsLease reports whether a write is held that may be acknowledged before it is committed.
func (q *ackQueue) needsLease() bool { return q.holdsOnes() || len(q.flushes) > 0 }

// releaseOnes acknowledges the acks=1 writes below limit.
func (q *ackQueue) releaseOnes(limit id.Offset) {
	if !q.holdsOnes() {
		return
	}
	q.acked = max(q.acked, min(q.acksOneEnd, limit))
	q.waits = slices.DeleteFunc(q.waits, func(w *ackWait) bool {
		if w.of.one && w.need <= q.acked {
			w.settle(nil)
		}
		return w.settled
	})
}

// failOverdue fails the writes that overdue selects.
func (q *ackQueue) failOverdue(overdue func(*ackWait) bool, why func(*ackWait) error) {
	fail := func(w *ackWait) bool {
		if overdue(w) {
			w.settle(why(w))
		}
		return w.settled
	}
	q.waits = slices.DeleteFunc(q.waits, fail)
	q.flushes = slices.DeleteFunc(q.flushes, fail)
}

func (q *ackQueue) failAll(why func(*ackWait) error) {
	for _, w := range slices.Concat(q.waits, q.flushes) {
		w.settle(why(w))
	}
	q.waits = nil
	q.flushes = nil
}

// noteSynced records the local sync time of the writes up to end, for Acks.Took.
func (q *ackQueue) noteSynced(end id.Offset) {
	for _, w := range q.waits {
		if w.need > end {
			return
		}
		if w.synced == 0 {
			// 0 would mean that it is not synced yet.
			w.synced = max(time.Since(w.of.begun), 1)
		}
	}
}
