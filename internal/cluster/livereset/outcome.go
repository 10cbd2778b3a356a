package livereset

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file decides whether a running group has followed a reset of its offsets. Run polls the brokers, and observe
// folds each Response into one Result per partition. Events are ordered by indexes of the metadata log.
// Partition.Since is an index by which the holder had got the partition. A Reader is one connection, with the indexes
// of its last fetches: Below the new offset, At it, Arrived at it from elsewhere, and Last at any offset.

// State says what the group has done with a partition since its reset.
type State string

// The states. Only the first three are final.
const (
	Fetched      State = "fetched"      // it has fetched at the new offset
	OwnPosition  State = "own-position" // the new holder fetches elsewhere
	Unsubscribed State = "unsubscribed" // no member reads the topic
	NotFetched   State = "not-fetched"  // the new holder has not fetched
	NotTaken     State = "not-taken"    // no member has been given the partition since
)

// ownPositionAfter is how long the fetches of a partition must miss the new offset before its holder counts as
// keeping its own position. Until its next heartbeat, an evicted member with the same client ID still fetches.
const ownPositionAfter = 10 * time.Second

// idleProofTime is how long a connection that was at the new offset already must stay the only kind of evidence. It
// may be another group's with the same client ID, while the member has yet to fetch from a position of its own.
const idleProofTime = 2 * time.Second

// Result is the outcome in one partition.
type Result struct {
	Target
	State  State
	Member string // the holder, or in the state NotTaken the one before the reset; "" if there is none

	since     id.Index  // the first Partition.Since after the reset
	elsewhere time.Time // when a fetch at another offset was first seen since then
	position  id.Offset // of that fetch
	idleAt    time.Time // when a connection was first seen to stay at the new offset
}

// Outcome is what became of a reset that was applied.
type Outcome struct {
	Results []Result // one for each target
	Starts  []Target // see Response.Starts

	index      id.Index // of the reset
	separate   bool     // see Response.Separate
	unobserved error    // of the last observation
}

func newOutcome(r Reset, applied *Response) *Outcome {
	o := &Outcome{Starts: applied.Starts, index: applied.Index, separate: applied.Separate}
	for i, p := range applied.Partitions {
		result := Result{Target: r.Targets[i], State: NotTaken, Member: p.Holder}
		if p.Unsubscribed {
			result.State = Unsubscribed
		}
		o.Results = append(o.Results, result)
	}
	return o
}

func (r *Result) isDecided() bool { return r.State != NotTaken && r.State != NotFetched }

func (o *Outcome) isDecided() bool {
	return !slices.ContainsFunc(o.Results, func(r Result) bool { return !r.isDecided() })
}

func (o *Outcome) observe(resp *Response, now time.Time) {
	if resp.Index < o.index {
		return // that broker has yet to apply the reset
	}
	for i := range o.Results {
		if r := &o.Results[i]; !r.isDecided() {
			r.observe(&resp.Partitions[i], o.index, now)
		}
	}
}

func (r *Result) observe(p *Partition, reset id.Index, now time.Time) {
	if p.Since != 0 {
		r.State, r.Member = NotFetched, p.Holder
	}
	if r.since == 0 {
		r.since = p.Since
	}
	if r.since == 0 {
		return
	}
	stayed, isContradicted := false, false
	for _, reader := range p.Readers {
		wasBelow := reader.Below >= r.since // it can only have passed the target, coming from an earlier position
		isContradicted = isContradicted || wasBelow
		switch {
		case !wasBelow && reader.Arrived >= reset: // the new holder's first fetch can precede r.since
			r.State = Fetched
			return
		case reader.Last < r.since: // an evicted member stops fetching
		case !wasBelow && reader.At >= reset: // it was at the target already, for example at the end of the log
			stayed = true
		default:
			if r.elsewhere.IsZero() {
				r.elsewhere, r.position = now, reader.Offset
			}
		}
	}
	if stayed && r.idleAt.IsZero() {
		r.idleAt = now
	}
	switch {
	case stayed && !isContradicted && now.Sub(r.idleAt) >= idleProofTime:
		r.State = Fetched
	case !r.elsewhere.IsZero() && now.Sub(r.elsewhere) >= ownPositionAfter:
		r.State = OwnPosition
	}
}

// maxProblems limits the partitions that an error describes.
const maxProblems = 10

// Err returns nil if the group was seen to fetch at every new offset in the topics that it reads. Otherwise it says
// what to do.
func (o *Outcome) Err() error {
	var problems []string
	for i := range o.Results {
		if problem := o.Results[i].problem(); problem != "" {
			problems = append(problems, problem)
		}
	}
	if len(problems) == 0 {
		if !slices.ContainsFunc(o.Results, func(r Result) bool { return r.State == Fetched }) {
			return errors.New("the offsets are set, but no running member of the group reads these topics")
		}
		return nil
	}
	if more := len(problems) - maxProblems; more > 0 {
		problems = append(problems[:maxProblems], "The group has not followed in "+display.Count(more, "more partition")+".")
	}
	if o.separate {
		problems = append(problems, "If a high-level consumer has offsets.storage=kafka, repeat the reset for both sides (--side both).")
	}
	if o.unobserved != nil {
		problems = append(problems, fmt.Sprintf("The last check failed: %v.", o.unobserved))
	}
	return errors.New("the offsets were set, but the group was not seen to fetch at all of them:\n" + strings.Join(problems, "\n"))
}

func (r *Result) problem() string {
	name := fmt.Sprintf("%s-%d: ", r.Topic, r.Partition)
	switch {
	case r.State == Fetched, r.State == Unsubscribed:
		return ""
	case !r.elsewhere.IsZero():
		where := fmt.Sprintf("fetches at offset %d instead of %d", r.position, r.Offset)
		if r.position == r.Offset { // it had caught up when its fetch was seen
			where = fmt.Sprintf("has fetched below offset %d", r.Offset)
		}
		return fmt.Sprintf("%s%s keeps its own position, and %s. "+
			"Restart it, and repeat the reset if it has committed meanwhile. "+
			"If the application stores offsets itself, change them there.", name, r.Member, where)
	case r.State == NotFetched:
		return name + r.Member + " has the partition, but has not fetched from it. Restart that member if it is stuck."
	case r.Member != "":
		return name + "no member has taken it since the reset. It was held by " + r.Member + ". Restart that member if it is stuck."
	}
	return name + "no member has taken it. The group continues at the new offset when one does."
}

// StartsNote describes Response.Starts for a user, or returns "" if there are none.
func StartsNote(starts []Target) string {
	if len(starts) == 0 {
		return ""
	}
	var names []string
	for _, t := range starts[:min(len(starts), maxProblems)] {
		names = append(names, fmt.Sprintf("%s-%d at %d", t.Topic, t.Partition, t.Offset))
	}
	if len(starts) > maxProblems {
		names = append(names, "...")
	}
	return fmt.Sprintf("the group reads %s without a committed offset; so that it skips no record there, "+
		"the reset commits the offsets at which it began: %s", display.Count(len(starts), "other partition"), strings.Join(names, ", "))
}
