package admin

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file presents a group's recorded rebalances. The ZooKeeper-based and the Kafka-protocol members
// of a mixed group have separate records, and one join causes several of each. RebalanceEvents merges those.
//
// The records do not name each other, so the merge goes by cause and time. It affects only what is displayed.

// A record's Kind is state.KindZooKeeper if it concerns the ZooKeeper-based members, and its Before and After
// count only the members of its own kind. A record with the cause "refused" changed nothing. merge turns each
// record into a step that counts both kinds, and joins consecutive steps into events.

// maxPause is the longest time between two steps of one event. It exceeds the 10 s for which the coordinator
// waits for ZooKeeper-based consumers to claim their partitions after a rebalance.
const maxPause = 15 * time.Second

// RebalanceRecords returns a group's rebalances as they are stored, oldest first. The result is not nil.
func RebalanceRecords(g *state.Group) []display.Rebalance {
	records := make([]display.Rebalance, len(g.Rebalances))
	for i, r := range g.Rebalances {
		records[i] = display.Rebalance{Time: time.UnixMilli(r.WallMs).UTC(), Generation: r.Generation,
			Cause: r.Cause, Why: r.Text, Before: r.Before, After: r.After, Joined: r.Joined, Left: r.Left,
			WaitedMs: r.WaitedMs, WaitedFor: r.WaitedFor, Kind: r.Kind, Holds: r.Holds, Moved: r.Moved}
	}
	return records
}

// RebalanceEvents returns one entry for each change of a group, oldest first. Each counts the members of both kinds.
func RebalanceEvents(v *state.View, g *state.Group) []display.Rebalance {
	present := sizes{kafka: int32(len(g.Members))}
	v.Members(g.Name, func(string, *state.Znode) bool {
		present.zooKeeper++
		return true
	})
	return merge(RebalanceRecords(g), present)
}

// sizes counts a group's members of each kind.
type sizes struct{ zooKeeper, kafka int32 }

func (s sizes) total() int32  { return s.zooKeeper + s.kafka }
func (s sizes) isMixed() bool { return s.zooKeeper > 0 && s.kafka > 0 }

// with returns s with n members of the kind that r concerns. A refusal says nothing about either.
func (s sizes) with(r display.Rebalance, n int32) sizes {
	switch {
	case r.Cause == "refused":
	case r.Kind == state.KindZooKeeper:
		s.zooKeeper = n
	default:
		s.kafka = n
	}
	return s
}

// merge implements RebalanceEvents. present gives the number of a kind of member that has no record.
func merge(records []display.Rebalance, present sizes) []display.Rebalance {
	slices.SortStableFunc(records, func(a, b display.Rebalance) int { return began(a).Compare(began(b)) })
	// Going backwards leaves, for each kind, the size before its first record.
	size := present
	for _, r := range slices.Backward(records) {
		size = size.with(r, r.Before)
	}
	steps := make([]event, len(records))
	for i, r := range records {
		before := size
		size = size.with(r, r.After)
		steps[i] = eventOf(r, before, size)
	}
	var events []*event
	var open *event // the latest that is not a refusal
	for i := range steps {
		step := &steps[i]
		switch {
		case step.Cause == "refused": // it changes nothing, and so neither ends nor continues an event
			events = append(events, step)
		case open != nil && open.isContinuedBy(step) && !step.prepares(steps[i+1:], open):
			open.absorb(step)
		default:
			open = step
			events = append(events, step)
		}
	}
	out := make([]display.Rebalance, len(events))
	for i, e := range events {
		out[i] = e.Rebalance
		out[i].Moved = e.moves()
	}
	return out
}

// moves rewords the moves that the record of the ZooKeeper-based members knows no destination for.
func (e *event) moves() (lines []string) {
	onlyJoins := len(e.Joined) > 0 && len(e.Left) == 0
	for _, line := range e.Moved {
		move, released := strings.CutSuffix(line, " to no ZooKeeper-based member")
		switch {
		case released && e.Kind == display.KindMixed && onlyJoins:
			line = move + " to the Kafka-protocol members"
		case released:
			line = strings.Replace(move, " from ", " away from ", 1)
		}
		lines = append(lines, line)
	}
	return lines
}

// began returns when a rebalance began. A record of ZooKeeper-based members has that time, and any other
// is written again at the end.
func began(r display.Rebalance) time.Time {
	if r.Kind == state.KindZooKeeper {
		return r.Time
	}
	return r.Time.Add(-waited(r))
}

func waited(r display.Rebalance) time.Duration { return time.Duration(r.WaitedMs) * time.Millisecond }

// event is one or more records.
type event struct {
	display.Rebalance
	began, ended time.Time
	// isReaction means that it only adjusts one kind of member to the other, so its cause is in another record.
	isReaction bool
}

func eventOf(r display.Rebalance, before, after sizes) event {
	e := event{Rebalance: r, began: began(r), ended: began(r).Add(waited(r))}
	e.Before, e.After = before.total(), after.total()
	keepsMembers := len(r.Joined)+len(r.Left) == 0
	e.isReaction = keepsMembers && slices.Contains([]string{"legacy", "members", "mode"}, r.Cause)
	if before.isMixed() || after.isMixed() {
		e.Kind, e.Generation = display.KindMixed, 0
	}
	return e
}

// pauseBefore returns the time from the end of e to the beginning of next, or 0 if they overlap.
func (e *event) pauseBefore(next *event) time.Duration { return max(0, next.began.Sub(e.ended)) }

// isContinuedBy reports whether next can be a further step of the same change.
func (e *event) isContinuedBy(next *event) bool {
	switch {
	case e.pauseBefore(next) > maxPause:
		return false
	case e.Kind != display.KindMixed: // one kind of member makes room before the first of the other has a record
		return e.isReaction && next.Kind == display.KindMixed
	case e.Cause == "topics" && next.Cause == "topics": // each kind of member records that change
		return true
	}
	return e.isReaction || next.isReaction
}

// prepares reports whether a reaction is closer to the change that follows it than to the previous event.
// If the ZooKeeper-based consumers compute their own assignment, Kafka-protocol members release their partitions
// before such a consumer's join is recorded.
func (e *event) prepares(later []event, previous *event) bool {
	i := slices.IndexFunc(later, func(step event) bool { return !step.isReaction && step.Cause != "refused" })
	return e.isReaction && i >= 0 && e.pauseBefore(&later[i]) < previous.pauseBefore(e)
}

// routineTexts are the explanations of reactions that add nothing to their cause.
var routineTexts = []string{"the group's Kafka-protocol members changed", "the assignment of the ZooKeeper-based consumers changed"}

// absorb adds a further step.
func (e *event) absorb(next *event) {
	note := next.Why
	if e.isReaction && !next.isReaction { // next explains both
		note = e.Why
		e.Cause, e.Why = next.Cause, next.Why
		e.isReaction = false
	}
	if !slices.Contains(routineTexts, note) && !slices.Contains(e.Notes, note) {
		e.Notes = append(e.Notes, note)
	}
	if next.WaitedMs > e.WaitedMs {
		e.WaitedMs, e.WaitedFor = next.WaitedMs, next.WaitedFor
	}
	if next.ended.After(e.ended) {
		e.ended = next.ended
	}
	e.Kind, e.Generation = display.KindMixed, 0
	e.After = next.After
	e.Joined = slices.Concat(e.Joined, next.Joined)
	e.Left = slices.Concat(e.Left, next.Left)
	e.Holds = slices.Concat(e.Holds, next.Holds)
	e.Moved = slices.Concat(e.Moved, next.Moved)
}
