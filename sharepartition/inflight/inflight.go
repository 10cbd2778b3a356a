// Package inflight knows what has become of the records of one partition in one share group (KIP-932): which a member has, until when, and which the
// group is done with. PURE.
//
// A record that the group is not done with is available, or a member has it:
//
//	available --Acquire--> acquired --accepted, rejected---------------> done
//	    ^                     |
//	    +--released, or its lock or its member's session has ended--+    done instead when it was delivered as often as it may be
//
// What must outlive the leader is what Save returns. Who has what is not in it: the next leader gives those records again.
package inflight

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Never is a deadline that does not come.
const Never = time.Duration(math.MaxInt64)

type status uint8

const (
	available status = iota
	acquired
	done
)

// run is of neighbours that have the same fate.
type run struct {
	first, last id.Offset
	status      status
	deliveries  int           // so far; 0 of those that are done
	member      string        // who has them
	until       time.Duration // when the lock ends
}

func (x *run) count() int { return int(x.last - x.first + 1) }

func (x *run) sameState(o *run) bool {
	return x.status == o.status && x.deliveries == o.deliveries && x.member == o.member && x.until == o.until
}

// Records are those of a partition. The group is done with all before Start, and no member has had those from End on.
type Records struct {
	start         id.Offset
	runs          []run // ascending, without holes; the first one is not done
	changes, owed uint64
}

// Limits are a group's settings.
type Limits struct {
	Locks      int           // records that the group is not done with and that members have had; the last batch may exceed it
	Deliveries int           // of one record
	Lock       time.Duration // for so long a member has a record
}

// New is for a group that begins at an offset.
func New(start id.Offset) *Records { return &Records{start: start} }

// Start is the first offset that the group is not done with.
func (r *Records) Start() id.Offset { return r.start }

// End is the first offset that no member has had.
func (r *Records) End() id.Offset {
	if len(r.runs) == 0 {
		return r.start
	}
	return r.runs[len(r.runs)-1].last + 1
}

// Changes counts what Save has to tell. Owed is the count at the last change that came by itself: nobody waits until it is saved.
func (r *Records) Changes() uint64 { return r.changes }

// Owed is described at Changes.
func (r *Records) Owed() uint64 { return r.owed }

// open is how many records members have had that the group is not done with.
func (r *Records) inFlight() (n int) {
	for i := range r.runs {
		if r.runs[i].status != done {
			n += r.runs[i].count()
		}
	}
	return n
}

// Idle reports whether no member has a record.
func (r *Records) Idle() bool {
	return !slices.ContainsFunc(r.runs, func(x run) bool { return x.status == acquired })
}

// Next is the first offset that a member may be given; ok is false while there are too many that the group is not done with.
func (r *Records) Next(l Limits) (at id.Offset, ok bool) {
	for i := range r.runs {
		if r.runs[i].status == available {
			return r.runs[i].first, true
		}
	}
	return r.End(), r.inFlight() < l.Locks
}

// Batch is what a leader has found in its log.
type Batch struct {
	First, Last id.Offset
	Hidden      bool // it has nothing for members: a transaction's marker, or records of one that was aborted
}

// Want is how much a member asks for.
type Want struct {
	Records int  // the last batch may exceed it,
	Exactly bool // unless this is set
	Batch   int  // neighbours are told together until they are so many
}

// mostOfBatch is how many records of one batch are given at once. If every other one is accepted, what is saved of them still fits into a command.
const maxPerBatch = 100_000

// Acquired are neighbours that were given to a member, and how often they have been delivered now.
type Acquired struct {
	First, Last id.Offset
	Deliveries  int
}

// Acquire gives a member what is available of some batches. The last time that a record may be delivered, it is alone: one that ends its members must not take
// others with it. from is where they were read from: offsets between them are not in the log any more, and
// nobody will ever have them.
func (r *Records) Acquire(member string, from id.Offset, found []Batch, w Want, l Limits, now time.Duration) (got []Acquired) {
	if from > r.End() { // they were read for what was here before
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
			if x.deliveries >= l.Deliveries { // the limit is lower than it was
				r.finish(x)
				r.markOwed()
				return
			}
			x.status, x.member, x.until = acquired, member, now+l.Lock
			x.deliveries++
			left -= x.count()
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

// alone returns the last offset, at most last, up to which records may be delivered together from an offset on. first says that nothing is delivered with them.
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

// firstOf returns the last offset, at most last, up to which at most n are available from an offset on.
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

// tell adds what was given to the list of it.
func appendAcquired(got []Acquired, x *run, batch int) []Acquired {
	if n := len(got); n > 0 {
		if p := &got[n-1]; p.Last+1 == x.first && p.Deliveries == x.deliveries && int(p.Last-p.First+1) < batch {
			p.Last = x.last
			return got
		}
	}
	return append(got, Acquired{x.first, x.last, x.deliveries})
}

// extend makes all up to an offset available that members have not had.
func (r *Records) extend(last id.Offset) {
	if end := r.End(); last >= end {
		r.runs = append(r.runs, run{first: end, last: last})
	}
}

// skip is done with what is not there for members.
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

func (r *Records) markOwed() {
	r.changes++
	r.owed = r.changes
}

// each calls fn for the runs of some offsets, cut at both ends. fn may change their fate.
func (r *Records) each(first, last id.Offset, fn func(*run)) {
	from, to := r.splitAt(first), r.splitAt(last+1)
	for i := from; i < to; i++ {
		fn(&r.runs[i])
	}
}

// cut has a run begin at an offset, and returns its place.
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

// settle joins neighbours with the same fate, and moves the start past what the group is done with.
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

// giveBack makes records available again that a member has, or is done with those that were delivered as often as they may be.
func (r *Records) giveBack(x *run, most int) {
	if x.deliveries >= most {
		r.finish(x)
		return
	}
	x.status, x.member, x.until = available, "", 0
}

// Expire takes back what members have had for too long, and reports whether there was any.
func (r *Records) Expire(l Limits, now time.Duration) (any bool) {
	return r.takeBack(l, func(x *run) bool { return x.until <= now })
}

// Deadline is when the next lock ends.
func (r *Records) Deadline() time.Duration {
	at := Never
	for i := range r.runs {
		if r.runs[i].status == acquired {
			at = min(at, r.runs[i].until)
		}
	}
	return at
}

// Release takes back what a member has whose session has ended, and reports whether it had any.
func (r *Records) Release(member string, l Limits) (any bool) {
	return r.takeBack(l, func(x *run) bool { return x.member == member })
}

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

// LogStarts says that the log begins at an offset: what was before it is gone.
func (r *Records) LogStarts(at id.Offset) {
	if at <= r.start {
		return
	}
	r.extend(at - 1)
	r.each(r.start, at-1, r.finish)
	r.markOwed()
	r.coalesce()
}

// LogEnds says that the log has lost what it had from an offset on.
func (r *Records) LogEnds(at id.Offset) {
	if at >= r.End() {
		return
	}
	r.runs = r.runs[:r.splitAt(at)]
	r.start = min(r.start, at)
	r.markOwed()
	r.coalesce()
}
