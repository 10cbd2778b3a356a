package inflight

import (
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Verdict is an acknowledge type, with its wire value.
type Verdict int8

// The verdicts.
const (
	Gap     Verdict = iota // no record at this offset
	Accept                 // processed
	Release                // deliver again
	Reject                 // unprocessable: do not deliver again
	Renew                  // extend the acquisition lock
)

// Acknowledgement covers an inclusive offset range, with one verdict for all offsets or one for
// each.
type Acknowledgement struct {
	First, Last id.Offset
	Verdicts    []Verdict
}

// Errors of Acknowledge.
var (
	// ErrNotAcquired means that the member does not hold the record, or its lock has expired.
	ErrNotAcquired = errors.New("the record is not acquired by this member")
	// ErrNeverGiven means that an offset is at or beyond End.
	ErrNeverGiven = errors.New("the record has not been delivered to any member")
)

// Acknowledge applies all of a member's acknowledgements, or none. given reports whether records
// became available again.
func (r *Records) Acknowledge(member string, acks []Acknowledgement, l Limits, now time.Duration) (given bool, err error) {
	for _, a := range acks {
		if err := r.checkAcquired(member, a, now); err != nil {
			return false, err
		}
	}
	changed := false
	for _, a := range acks {
		first := max(a.First, r.start)
		if first > a.Last {
			continue
		}
		r.eachVerdict(a, first, func(x *run, v Verdict) {
			switch v {
			case Renew:
				x.until = now + l.Lock
				return
			case Release:
				r.giveBack(x, l.Deliveries)
				given = given || x.status == available
			default:
				r.finish(x)
			}
			changed = true
		})
	}
	if changed {
		r.changes++
	}
	r.coalesce()
	return given, nil
}

// checkAcquired checks that a member holds the records in a. Offsets before Start are ignored,
// since the log may have deleted them.
func (r *Records) checkAcquired(member string, a Acknowledgement, now time.Duration) error {
	if a.Last >= r.End() {
		return fmt.Errorf("%w: offset %d", ErrNeverGiven, a.Last)
	}
	for i := range r.runs {
		x := &r.runs[i]
		if x.last < a.First || x.first > a.Last {
			continue
		}
		if x.status != acquired || x.member != member || x.until <= now {
			return fmt.Errorf("%w: offsets %d to %d", ErrNotAcquired, max(x.first, a.First), min(x.last, a.Last))
		}
	}
	return nil
}

// eachVerdict calls fn for each run of a, starting at first. It splits runs where the verdict
// changes.
func (r *Records) eachVerdict(a Acknowledgement, first id.Offset, fn func(*run, Verdict)) {
	if len(a.Verdicts) == 1 {
		r.each(first, a.Last, func(x *run) { fn(x, a.Verdicts[0]) })
		return
	}
	for first <= a.Last {
		v, last := a.Verdicts[first-a.First], first
		for last < a.Last && a.Verdicts[last+1-a.First] == v {
			last++
		}
		r.each(first, last, func(x *run) { fn(x, v) })
		first = last + 1
	}
}
