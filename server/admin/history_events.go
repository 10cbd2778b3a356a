package admin

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file groups a mixed group's rebalance records into events, for display only.
//
// When one member joins such a group, the ZooKeeper-based and the Kafka-protocol members each rebalance, often more
// than once. One record has the join, and the others are reactions to it (state.Rebalance.IsReaction). A reaction
// cannot name that record: it may come first, or answer several changes at once. It is therefore attributed to the
// change that is nearest in time.

// maxPause is the longest time between two records of one event. It exceeds the 10 s for which the coordinator
// waits for ZooKeeper-based consumers to claim their partitions after a rebalance.
const maxPause = 15 * time.Second

// sizes counts a group's members of each kind.
type sizes struct{ zooKeeper, kafka int32 }

func (s sizes) total() int32  { return s.zooKeeper + s.kafka }
func (s sizes) isMixed() bool { return s.zooKeeper > 0 && s.kafka > 0 }

// with returns s with n members of the kind that r concerns. A refusal says nothing about either.
func (s sizes) with(r *state.Rebalance, n int32) sizes {
	switch {
	case r.IsRefusal():
	case r.Kind == state.KindZooKeeper:
		s.zooKeeper = n
	default:
		s.kafka = n
	}
	return s
}

// merge returns the events of a group's records. present gives the number of a kind of member that has no record.
func merge(records []*state.Rebalance, present sizes) []display.Rebalance {
	singles := oneEventEach(records, present)
	var events []*event
	var latest *event // that is not a refusal
	for i, e := range singles {
		switch {
		case e.explainedBy.IsRefusal(): // it changes nothing, and so neither ends nor continues an event
			events = append(events, e)
		case latest != nil && latest.isContinuedBy(e) && !e.prepares(singles[i+1:], latest):
			latest.absorb(e)
		default:
			latest = e
			events = append(events, e)
		}
	}
	out := make([]display.Rebalance, len(events))
	for i, e := range events {
		out[i] = e.Rebalance
		for _, r := range e.records {
			out[i].Moved = append(out[i].Moved, r.MovedWith(e.describeRelease)...)
		}
	}
	return out
}

// event is one change of a group. Its Before and After count the members of both kinds.
type event struct {
	display.Rebalance
	records      []*state.Rebalance
	explainedBy  *state.Rebalance // supplies Cause and Why: the first record that is no reaction, or else the first
	began, ended time.Time
}

// oneEventEach returns an event for each record, in the order in which the rebalances began.
func oneEventEach(records []*state.Rebalance, present sizes) []*event {
	records = slices.SortedStableFunc(slices.Values(records), func(a, b *state.Rebalance) int {
		return began(a).Compare(began(b))
	})
	// Going backwards leaves, for each kind, the size before its first record.
	before := present
	for _, r := range slices.Backward(records) {
		before = before.with(r, r.Before)
	}
	events := make([]*event, len(records))
	for i, r := range records {
		after := before.with(r, r.After)
		e := &event{Rebalance: displayed(r), records: []*state.Rebalance{r}, explainedBy: r,
			began: began(r), ended: began(r).Add(waited(r))}
		e.Before, e.After = before.total(), after.total()
		if before.isMixed() || after.isMixed() {
			e.Kind, e.Generation = display.KindMixed, 0
		}
		events[i], before = e, after
	}
	return events
}

// began returns when a rebalance began. A record of ZooKeeper-based members has that time, and any other
// is written again at the end.
func began(r *state.Rebalance) time.Time {
	written := time.UnixMilli(r.WallMs)
	if r.Kind == state.KindZooKeeper {
		return written
	}
	return written.Add(-waited(r))
}

func waited(r *state.Rebalance) time.Duration { return time.Duration(r.WaitedMs) * time.Millisecond }

// isReaction reports whether e has only reactions so far.
func (e *event) isReaction() bool { return e.explainedBy.IsReaction() }

// pauseBefore returns the time from the end of e to the beginning of next, or 0 if they overlap.
func (e *event) pauseBefore(next *event) time.Duration { return max(0, next.began.Sub(e.ended)) }

// isContinuedBy reports whether next can belong to the same change.
func (e *event) isContinuedBy(next *event) bool {
	switch {
	case e.pauseBefore(next) > maxPause:
		return false
	case e.Kind != display.KindMixed: // one kind of member makes room before the first of the other has a record
		return e.isReaction() && next.Kind == display.KindMixed
	case e.Cause == "topics" && next.Cause == "topics": // each kind of member records that change
		return true
	}
	return e.isReaction() || next.isReaction()
}

// prepares reports whether e is a reaction that is closer to the change that follows it than to the previous event.
// If the ZooKeeper-based consumers compute their own assignment, Kafka-protocol members release their partitions
// before such a consumer's join is recorded.
func (e *event) prepares(later []*event, previous *event) bool {
	i := slices.IndexFunc(later, func(l *event) bool { return !l.isReaction() && !l.explainedBy.IsRefusal() })
	return e.isReaction() && i >= 0 && e.pauseBefore(later[i]) < previous.pauseBefore(e)
}

// absorb adds the next record of the same change. The text that does not explain the event becomes a note.
func (e *event) absorb(next *event) {
	secondary := next.explainedBy
	if e.isReaction() && !next.isReaction() {
		secondary, e.explainedBy = e.explainedBy, next.explainedBy
		e.Cause, e.Why = next.Cause, next.Why
	}
	if !secondary.IsRoutine() && !slices.Contains(e.Notes, secondary.Text) {
		e.Notes = append(e.Notes, secondary.Text)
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
	e.records = append(e.records, next.records...)
}

// describeRelease words a move that has no destination among the ZooKeeper-based consumers. If members have only
// joined a mixed group, the partitions must have gone to the other kind.
func (e *event) describeRelease(m state.Move) string {
	onlyJoins := len(e.Joined) > 0 && len(e.Left) == 0
	if e.Kind == display.KindMixed && onlyJoins {
		return m.Partitions + " from " + m.From + " to the Kafka-protocol members"
	}
	return m.Partitions + " away from " + m.From
}
