package inflight

import (
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Verdict is what a member says of a record, as on the wire.
type Verdict int8

// The verdicts.
const (
	Gap     Verdict = iota // it was not there
	Accept                 // it is processed
	Release                // it is for somebody else, or for later
	Reject                 // nobody can process it
	Renew                  // it takes longer
)

// Acknowledgement is what a member says of neighbours: one verdict for all, or one for each.
type Acknowledgement struct {
	First, Last id.Offset
	Verdicts    []Verdict
}

// Errors of Acknowledge.
var (
	// ErrNotAcquired refuses what a member says of records that it does not have, or has had for too long.
	ErrNotAcquired = errors.New("the record is not acquired by this member")
	// ErrNeverGiven refuses what a member says of records that nobody has had.
	ErrNeverGiven = errors.New("the record has not been delivered to any member")
)

// Acknowledge carries out what a member says, all or nothing. given reports whether records came back that others may have.
func (r *Records) Acknowledge(member string, said []Acknowledgement, l Limits, now time.Duration) (given bool, err error) {
	for _, a := range said {
		if err := r.checkAcquired(member, a, now); err != nil {
			return false, err
		}
	}
	changed := false
	for _, a := range said {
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

// has checks that a member has what it speaks of. What is before the start is over: the log has lost it.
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

// eachVerdict calls fn for the records from first on, as long as their verdict is the same.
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
