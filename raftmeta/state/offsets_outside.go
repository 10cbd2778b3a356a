package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A job may keep its progress in the offset znodes while its KafkaConsumer commits too. With shared sides
// those commits replace what it wrote, and it skips records after a restart. A row therefore remembers the
// last such write: to report the conflict, and to put the value back when the sides are separated.

// outsideWrite is the last write to an offset's ZooKeeper side, if its client was not a member of the group.
type outsideWrite struct {
	offset   id.Offset
	replaced bool  // a Kafka commit has changed the offset since
	inARow   int32 // replaced writes, each within conflictWindowMs of the previous one
	lastMs   int64 // cluster clock at the latest replacement
	// besideMembers marks an OffsetCommit v0 of a partition that a Kafka-protocol member held.
	// membersOffset is then the group's own offset before it.
	besideMembers bool
	membersOffset id.Offset
}

// ForKafkaAPI returns the offset that OffsetFetch shows from v1 on. As on Kafka, another application's
// OffsetCommit v0 does not move running Kafka-protocol members away from the group's own offset.
func (o *Offset) ForKafkaAPI() *Offset {
	switch {
	case !o.isOutsideWrite() || !o.outside.besideMembers:
		return o
	case o.Offset == o.outside.membersOffset:
		return o // a write that repeats a commit keeps its metadata
	case o.kafkaCommit != nil && o.kafkaCommit.Offset == o.outside.membersOffset:
		return o.kafkaCommit
	}
	return &Offset{Partition: o.Partition, Offset: o.outside.membersOffset, LeaderEpoch: -1}
}

func (o *Offset) isOutsideWrite() bool { return o.Origin == FromZnode && o.outside != nil }

// outsideCommit describes an item of an OffsetCommit v0 from a client outside the group.
func (s *offsetsOwner) outsideCommit(group string, it *statepb.OffsetItem, offset id.Offset) *outsideWrite {
	w := &outsideWrite{offset: offset}
	member, byLeader := s.holders().member(group, it.Topic, it.Partition)
	old, exists := s.read.offset(group, it.Topic, it.Partition)
	isHeld := member != nil || byLeader
	switch {
	case !isHeld || !exists:
	case old.isOutsideWrite():
		w.besideMembers = old.outside.besideMembers
		w.membersOffset = old.outside.membersOffset
	default:
		w.besideMembers = true
		w.membersOffset = old.Offset
	}
	return w
}

const (
	// conflictWindowMs covers a job that runs once a day.
	conflictWindowMs = 25 * 3600_000
	// conflictThreshold is the number of replaced writes that make a conflict. One is a tool's reset.
	conflictThreshold = 2
)

// isRecent is false for a time from the clock of the cluster that a backup was taken from, if that is ahead.
func (w *outsideWrite) isRecent(clockMs int64) bool {
	return w.lastMs <= clockMs && clockMs-w.lastMs < conflictWindowMs
}

func (w *outsideWrite) isConflict(clockMs int64) bool {
	return w != nil && w.inARow >= conflictThreshold && w.isRecent(clockMs)
}

// trackOutsideWrite carries the record of an outside write from old to the row that replaces it. A new commit
// has no stores yet, and has outside set only if it is an outside write itself. The first Kafka commit of
// another offset after such a write counts as its replacement.
func (s *offsetsOwner) trackOutsideWrite(group, topic string, o, old *Offset) {
	last := old.outside
	isCommit := o.stores == 0 && o.By != mirrorCommitter // and not lowered, restored or mirrored
	switch {
	case last == nil || !isCommit:
	case o.outside != nil:
		// The next outside write continues the count.
		o.outside.inARow = last.inARow
		o.outside.lastMs = last.lastMs
	case o.Origin == FromZnode: // a member's write
	case last.replaced || o.Offset == last.offset:
		// The write was already counted, or this commit agrees with it.
		o.outside = last
	default:
		o.outside = &outsideWrite{offset: last.offset, replaced: true, inARow: 1, lastMs: s.meta.ClockMs}
		if last.isRecent(s.meta.ClockMs) {
			o.outside.inARow = min(last.inARow+1, conflictThreshold)
		}
		if o.outside.isConflict(s.meta.ClockMs) {
			s.changed(Change{Kind: OffsetConflict, Group: group, Topic: topic, Partition: o.Partition})
		}
	}
}

// OffsetConflict describes how Kafka commits keep replacing what a non-member writes to a group's offset
// znodes, with the remedy. It returns "" if they do not. The text names no topic.
func (v *View) OffsetConflict(group string) string {
	partitions := 0
	v.Offsets(group, func(_ string, o *Offset) bool {
		if o.outside.isConflict(v.ClockMs()) {
			partitions++
		}
		return true
	})
	if partitions == 0 {
		return ""
	}
	return fmt.Sprintf("Kafka commits keep replacing what a client outside the group writes to %d of its offset znodes. "+
		"If an application keeps its progress there, it can skip records after a restart. "+
		"To keep both values, as Kafka does, run %s.",
		partitions, shell.Barnabas("config set group", group, setting.LegacySides.Name+"="+setting.SidesSeparate).Code())
}
