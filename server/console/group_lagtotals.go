package console

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file sums up the lag of groups. A group has one lag, or two if its ZooKeeper-based and its Kafka-protocol members
// keep separate offsets. Each such set of members is a side (groupcoord.LagSide).

// visibleSides measures a group in the topics that the user may describe. logs may be nil.
func visibleSides(v *visit, group string, logs *groupcoord.LagLogs) []groupcoord.LagSide {
	sides := groupcoord.MeasureLag(v.view, group, logs)
	for i := range sides {
		sides[i].Restrict(func(topic string) bool { return v.may(acl.Describe, acl.Topic, topic) })
		v.partitions += len(sides[i].Partitions) // the count lengthens the page's refresh interval (visit.pause)
	}
	return sides
}

// groupLag is the lag of each side of a group that is in use. A separate ZooKeeper side comes last.
type groupLag []lag.Total

func lagOf(sides []groupcoord.LagSide) (l groupLag) {
	for _, s := range sides {
		l = append(l, s.Total())
	}
	return l
}

// sum is for sorting and for the chart. The pages show the sides apart, as the commands do.
func (l groupLag) sum() (records int64) {
	for _, t := range l {
		records += t.Records
	}
	return records
}

// Number returns the lag of the first side.
func (l groupLag) Number() string { return l[0].Format(display.Thousands) }

// OtherSide returns the lag of the second side, or "".
func (l groupLag) OtherSide() string {
	if len(l) == 1 {
		return ""
	}
	return separateSide + ": " + l[1].Format(display.Thousands)
}

// Notes returns what the lag includes and omits.
func (l groupLag) Notes() []string {
	notes := l[0].Notes()
	for _, t := range l[1:] {
		for _, note := range t.Notes() {
			notes = append(notes, separateSide+": "+note)
		}
	}
	return notes
}

// briefNotes returns the lag of the second side and what each lag includes and omits, one per line.
func (l groupLag) briefNotes() (c cell) {
	notes := l[0].BriefNotes()
	for _, t := range l[1:] {
		notes = slices.Concat(notes, []string{l.OtherSide()}, t.BriefNotes())
	}
	for _, note := range notes {
		c = c.and(note)
	}
	return c
}

// Lags returns each group's lag in the partitions that logs has.
func Lags(v *state.View, logs *groupcoord.LagLogs) map[Subject]Reading {
	out := map[Subject]Reading{}
	walker := groupcoord.LagWalker{View: v, Logs: logs}
	for g := range v.Groups {
		if g.Name != "" { // that one has no page, and would be taken for the whole node
			out[Subject{Group: g.Name}] = Reading{Lag: lagOf(walker.Sides(g)).sum()}
		}
	}
	return out
}
