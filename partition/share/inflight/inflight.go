// Package inflight is the delivery state machine of one share partition (KIP-932). The package is
// deterministic: it does no I/O and reads no clock.
//
// Records tracks each record as available, acquired or done (Kafka's acknowledged and archived):
//
//	available -> acquired   Acquire
//	acquired  -> done       accepted or rejected
//	acquired  -> available  released, lock expired or session ended; done at the delivery limit
//
// Save returns the state that must survive a leader change. It omits acquisitions, so the next
// leader delivers those records again. Records is not safe for concurrent use.
package inflight

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Never means that there is no deadline.
const Never = time.Duration(math.MaxInt64)

type status uint8

const (
	available status = iota
	acquired
	done
)

// run is an inclusive range of offsets with identical state.
type run struct {
	first, last id.Offset
	status      status
	deliveries  int           // delivery count; 0 once done
	member      string        // holder, while acquired
	until       time.Duration // lock expiry
}

func (x *run) count() int { return int(x.last - x.first + 1) }

func (x *run) sameState(o *run) bool {
	return x.status == o.status && x.deliveries == o.deliveries && x.member == o.member && x.until == o.until
}

// Records is a share partition's state. Offsets before Start are done, and those from End on have
// never been delivered.
type Records struct {
	start         id.Offset
	runs          []run  // ascending, without holes; the first one is not done
	changes, owed uint64 // see Changes and Owed; owed <= changes
}

// Limits are a group's settings.
type Limits struct {
	Locks      int           // maximum records delivered but not done; the last batch may exceed it
	Deliveries int           // maximum delivery attempts per record
	Lock       time.Duration // acquisition lock duration
}

// New returns an empty state that starts at an offset.
func New(start id.Offset) *Records { return &Records{start: start} }

// Start returns the share-partition start offset: the first that is not done.
func (r *Records) Start() id.Offset { return r.start }

// End returns the offset after the last tracked record.
func (r *Records) End() id.Offset {
	if len(r.runs) == 0 {
		return r.start
	}
	return r.runs[len(r.runs)-1].last + 1
}

// Changes counts the changes that need saving.
func (r *Records) Changes() uint64 { return r.changes }

// Owed returns the value of Changes after the last change that no acknowledgement will save, such
// as a lock expiry.
func (r *Records) Owed() uint64 { return r.owed }

// inFlight counts the tracked records that are not done.
func (r *Records) inFlight() (n int) {
	for i := range r.runs {
		if r.runs[i].status != done {
			n += r.runs[i].count()
		}
	}
	return n
}

// Idle reports whether no record is acquired.
func (r *Records) Idle() bool {
	return !slices.ContainsFunc(r.runs, func(x run) bool { return x.status == acquired })
}

// Next returns the first offset that can be acquired. ok is false if none is available and l.Locks
// is reached.
func (r *Records) Next(l Limits) (at id.Offset, ok bool) {
	for i := range r.runs {
		if r.runs[i].status == available {
			return r.runs[i].first, true
		}
	}
	return r.End(), r.inFlight() < l.Locks
}

// Batch is the offset range of a record batch in the log.
type Batch struct {
	First, Last id.Offset
	Hidden      bool // not deliverable, such as a control or aborted batch
}

// Want is how much a member asks for.
type Want struct {
	Records int  // the last batch may exceed it
	Exactly bool // never exceed Records
	Batch   int  // adjacent Acquired ranges are merged until they reach this size
}

// maxPerBatch limits the records acquired from one batch at a time, so that the saved state fits in
// a command even if every other record is accepted.
const maxPerBatch = 100_000

// Acquired is a range of acquired offsets. Deliveries includes this delivery.
type Acquired struct {
	First, Last id.Offset
	Deliveries  int
}

// Acquire locks available records of found for a member. A record on its last delivery attempt is
// split from its neighbors, so that a poison record does not use up their attempts. from is the
// offset at which found was read; later offsets between the batches are no longer in the log and
// are marked done.
func (r *Records) Acquire(member string, from id.Offset, found []Batch, w Want, l Limits, now time.Duration) (got []Acquired) {
	if from > r.End() { // the read was planned for an earlier state
		return nil
	}
	left, at := w.Records, max(from, r.start)
	for _, b := range found {
		if b.Last < at {
			continue
		}
		r.skip(at, b.First-1)
		at = max(at, b.First)
		if b.Hidden {
			r.skip(at, b.Last)
			at = b.Last + 1
			continue
		}
		// The lock limit applies only to records that are not tracked yet. A redelivery adds none in flight.
		if left <= 0 || at >= r.End() && r.inFlight() >= l.Locks {
			break
		}
		most := maxPerBatch
		if w.Exactly {
			most = min(most, left)
		}
		last := r.limitAvailable(most, at, b.Last)
		last = r.isolateLastAttempt(at, last, l, len(got) == 0)
		r.extend(last)
		r.each(at, last, func(x *run) {
			if x.status != available {
				return
			}
			if x.deliveries >= l.Deliveries { // the limit was lowered
				r.finish(x)
				r.markOwed()
				return
			}
			x.status, x.member, x.until = acquired, member, now+l.Lock
			x.deliveries++
			left -= x.count()
			if x.deliveries == l.Deliveries { // later batches must not accompany a last attempt either
				left = 0
			}
			got = appendAcquired(got, x, w.Batch)
		})
		if last < b.Last {
			break
		}
		at = last + 1
	}
	r.coalesce()
	return got
}

// isolateLastAttempt returns the end of the prefix of [at, last] that may be delivered together. It
// stops before a record on its last attempt, or right after it if nothing precedes it. first means
// that nothing has been acquired yet.
func (r *Records) isolateLastAttempt(at, last id.Offset, l Limits, first bool) id.Offset {
	for i := range r.runs {
		x := &r.runs[i]
		switch {
		case x.last < at || x.first > last || x.status != available:
		case x.deliveries != l.Deliveries-1:
			first = false
		case first:
			return max(x.first, at)
		default:
			return max(x.first, at) - 1
		}
	}
	return last
}

// limitAvailable returns the end of the longest prefix of [at, last] with at most n available
// records.
func (r *Records) limitAvailable(n int, at, last id.Offset) id.Offset {
	for i := range r.runs {
		x := &r.runs[i]
		if x.status != available || x.last < at {
			continue
		}
		first := max(x.first, at)
		if has := int(x.last - first + 1); has <= n {
			n -= has
			continue
		}
		return min(last, first+id.Offset(n)-1)
	}
	return min(last, max(r.End(), at)+id.Offset(n)-1)
}

// appendAcquired adds x to got, merging it into the last range if that is smaller than batch.
func appendAcquired(got []Acquired, x *run, batch int) []Acquired {
	if n := len(got); n > 0 {
		if p := &got[n-1]; p.Last+1 == x.first && p.Deliveries == x.deliveries && int(p.Last-p.First+1) < batch {
			p.Last = x.last
			return got
		}
	}
	return append(got, Acquired{x.first, x.last, x.deliveries})
}

// extend tracks the offsets from End to last as available.
func (r *Records) extend(last id.Offset) {
	if end := r.End(); last >= end {
		r.runs = append(r.runs, run{first: end, last: last})
	}
}

// skip marks the available offsets in [first, last] done without delivering them.
func (r *Records) skip(first, last id.Offset) {
	if first > last {
		return
	}
	r.extend(last)
	r.each(first, last, func(x *run) {
		if x.status == available {
			r.finish(x)
			r.markOwed()
		}
	})
}

func (r *Records) finish(x *run) { *x = run{first: x.first, last: x.last, status: done} }

// markOwed counts a change that the caller must save before its next acquisition; see Owed.
func (r *Records) markOwed() {
	r.changes++
	r.owed = r.changes
}

// each splits the runs at both ends of [first, last], and calls fn for those inside. fn may change
// their state.
func (r *Records) each(first, last id.Offset, fn func(*run)) {
	from, to := r.splitAt(first), r.splitAt(last+1)
	for i := from; i < to; i++ {
		fn(&r.runs[i])
	}
}

// splitAt ensures a run boundary at an offset, and returns the index of the run after it.
func (r *Records) splitAt(at id.Offset) int {
	i := sort.Search(len(r.runs), func(i int) bool { return r.runs[i].last >= at })
	if i == len(r.runs) || r.runs[i].first >= at {
		return i
	}
	rest := r.runs[i]
	rest.first, r.runs[i].last = at, at-1
	r.runs = slices.Insert(r.runs, i+1, rest)
	return i + 1
}

// coalesce merges adjacent runs with equal state, and advances start past done records.
func (r *Records) coalesce() {
	kept := r.runs[:0]
	for _, x := range r.runs {
		switch n := len(kept); {
		case n == 0 && x.status == done:
			r.start = x.last + 1
		case n > 0 && kept[n-1].sameState(&x):
			kept[n-1].last = x.last
		default:
			kept = append(kept, x)
		}
	}
	clear(r.runs[len(kept):])
	r.runs = kept
}

// giveBack makes an acquired run available, or done if it has reached the delivery limit.
func (r *Records) giveBack(x *run, most int) {
	if x.deliveries >= most {
		r.finish(x)
		return
	}
	x.status, x.member, x.until = available, "", 0
}

// Expire releases records whose lock has expired, and reports whether there were any.
func (r *Records) Expire(l Limits, now time.Duration) (any bool) {
	return r.takeBack(l, func(x *run) bool { return x.until <= now })
}

// Deadline returns the earliest lock expiry, or Never.
func (r *Records) Deadline() time.Duration {
	at := Never
	for i := range r.runs {
		if r.runs[i].status == acquired {
			at = min(at, r.runs[i].until)
		}
	}
	return at
}

// Release releases all of a member's records, and reports whether it had any.
func (r *Records) Release(member string, l Limits) (any bool) {
	return r.takeBack(l, func(x *run) bool { return x.member == member })
}

// takeBack applies giveBack to the acquired runs that which selects, and reports whether there were any.
func (r *Records) takeBack(l Limits, which func(*run) bool) (any bool) {
	for i := range r.runs {
		if x := &r.runs[i]; x.status == acquired && which(x) {
			r.giveBack(x, l.Deliveries)
			any = true
		}
	}
	if any {
		r.markOwed()
		r.coalesce()
	}
	return any
}

// LogStarts advances Start to the log start offset.
func (r *Records) LogStarts(at id.Offset) {
	if at <= r.start {
		return
	}
	r.extend(at - 1)
	r.each(r.start, at-1, r.finish)
	r.markOwed()
	r.coalesce()
}

// LogEnds discards the state from an offset on, after the log was truncated there.
func (r *Records) LogEnds(at id.Offset) {
	if at >= r.End() {
		return
	}
	r.runs = r.runs[:r.splitAt(at)]
	r.start = min(r.start, at)
	r.markOwed()
	r.coalesce()
}
