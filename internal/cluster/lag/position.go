package lag

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file defines a group's lag. Every command, page and metric gets its number from Position.Lag.

// Position is the input of a group's lag in one partition.
type Position struct {
	Committed id.Offset // -1: none
	// Begin is where a group without a commit began to read, or 0 if that is not known. It is above the log start
	// if auto.offset.reset has skipped the older records.
	Begin id.Offset `json:",omitempty"`
	// Start and End are the log start offset and the high watermark. Each is -1 if the leader has not reported it.
	Start, End id.Offset

	Done    int64 `json:",omitempty"` // records after Committed that a share group has completed
	Skipped int64 `json:",omitempty"` // Skipped.Records

	// Optional marks a partition without a commit that the group is not known to read. A consumer that assigns
	// partitions itself may read only a part of a topic.
	Optional bool `json:",omitempty"`
	// Unsubscribed marks a committed offset in a topic to which none of the running members subscribes.
	Unsubscribed bool `json:",omitempty"`
}

// Next returns the first offset that the group has yet to commit and can still read.
func (p Position) Next() id.Offset {
	if p.Committed >= 0 {
		return max(p.Committed, p.Start)
	}
	return max(p.Begin, p.Start)
}

// OfStopped returns the position of a stopped group in a partition without a commit. That counts only if the leader
// knows where the group began, because auto.offset.reset=latest may have skipped all of its records.
func (p Position) OfStopped(hasBegin bool) Position {
	p.Optional = p.End >= 0 && !hasBegin
	return p
}

// IsMeasured reports whether the leader has reported the offsets that Lag needs.
func (p Position) IsMeasured() bool {
	hasOrigin := p.Committed >= 0 || p.Start >= 0 || p.End == 0
	return p.End >= 0 && hasOrigin
}

// Lag counts the offsets from Next to the high watermark. As in Kafka, that includes transaction markers and the
// gaps that compaction leaves.
func (p Position) Lag() (t Total) {
	switch {
	case !p.IsMeasured() && p.End >= 0:
		t.WithoutStart = 1
	case !p.IsMeasured() && p.Optional:
	case !p.IsMeasured():
		t.Unmeasured = 1
	case p.Optional:
		t.Omitted = max(int64(p.End-max(p.Start, 0)), 0)
	case p.Committed < 0:
		t.Records = max(int64(p.End-p.Next()), 0)
		t.WithoutCommit = t.Records
	case p.Committed > p.End:
		t.PastEnd = 1
	default:
		t.Records = max(int64(p.End-p.Next())-p.Done, 0)
		t.Deleted = int64(p.Next() - p.Committed)
	}
	if p.Unsubscribed {
		t.Unsubscribed = t.Records
	}
	t.Skipped = p.Skipped
	return t
}

// Total is the lag of some partitions, with what it includes and omits.
type Total struct {
	Records       int64 // the lag; a lower bound if Unmeasured is not 0
	WithoutCommit int64 // the part of Records in partitions without a committed offset
	Unsubscribed  int64 // the part of Records in topics to which no member subscribes

	Omitted      int64 // records in the partitions that are Position.Optional
	Deleted      int64 // offsets between the committed offsets and the log starts
	Skipped      int64 // Skipped.Records
	Unmeasured   int   // partitions whose leader has not reported
	WithoutStart int   // partitions without a commit whose leader, of release 0.10.0, reports no log start
	PastEnd      int   // partitions whose committed offset is above the high watermark
	HidesTopics  bool  // the caller may not describe some of the group's topics
}

// Add adds the lag of other partitions.
func (t *Total) Add(other Total) {
	t.Records += other.Records
	t.WithoutCommit += other.WithoutCommit
	t.Unsubscribed += other.Unsubscribed
	t.Omitted += other.Omitted
	t.Deleted += other.Deleted
	t.Skipped += other.Skipped
	t.Unmeasured += other.Unmeasured
	t.WithoutStart += other.WithoutStart
	t.PastEnd += other.PastEnd
	t.HidesTopics = t.HidesTopics || other.HidesTopics
}

// SinceCommit returns the lag as Kafka's tools define it: the distance from the committed offsets to the high
// watermarks, whether or not the records still exist.
func (t Total) SinceCommit() int64 { return t.Records - t.WithoutCommit + t.Deleted }

// IsUnknown reports whether Records is 0 only because partitions were not measured.
func (t Total) IsUnknown() bool { return t.Records == 0 && t.Unmeasured > 0 }

// Format returns the lag for display. number formats Records.
func (t Total) Format(number func(int64) string) string {
	switch {
	case t.IsUnknown():
		return "unknown"
	case t.Unmeasured > 0:
		return "at least " + number(t.Records)
	}
	return number(t.Records)
}

// remark qualifies a lag, as a phrase and as whole sentences.
type remark struct{ brief, full string }

func (t Total) remarks() (all []remark) {
	add := func(n int64, unit, brief, full string) {
		if n > 0 {
			count := display.Count(int(n), unit)
			all = append(all, remark{fmt.Sprintf(brief, count), fmt.Sprintf(full, count)})
		}
	}
	add(int64(t.Unmeasured), "partition", "%s not measured",
		"The lag omits %s whose leader is down, did not respond or runs an older version.")
	add(int64(t.WithoutStart), "partition", "omits %s without a commit",
		"The lag omits %s without a committed offset, whose leader runs an older version.")
	add(t.Deleted, "record", "omits %s already deleted",
		"The lag omits %s that retention or a trim deleted before the group committed them.")
	if t.Skipped > t.Deleted {
		add(t.Skipped, "record", "skipped %s",
			"The group has skipped at least %s, because retention or a trim overtook it.")
	}
	add(int64(t.PastEnd), "partition", "%s past the end",
		"The lag omits %s whose committed offset is past the end of the log. A consumer that starts there follows auto.offset.reset.")
	add(t.WithoutCommit, "record", "includes %s without a commit",
		"The lag includes %s in partitions without a committed offset. A consumer that starts with auto.offset.reset=latest skips them.")
	add(t.Omitted, "record", "omits %s in other partitions",
		"The lag omits %s in partitions without a committed offset, which the group is not known to read, or in which its starting point is unknown.")
	add(t.Unsubscribed, "record", "includes %s in unsubscribed topics",
		"The lag includes %s in topics to which no running member subscribes.")
	if t.HidesTopics {
		all = append(all, remark{"omits topics that you may not describe", "The lag omits the topics that you may not describe."})
	}
	return all
}

// Notes returns what the lag includes and omits, in whole sentences.
func (t Total) Notes() (notes []string) {
	for _, r := range t.remarks() {
		notes = append(notes, r.full)
	}
	return notes
}

// BriefNotes returns Notes as phrases for a table.
func (t Total) BriefNotes() (notes []string) {
	for _, r := range t.remarks() {
		notes = append(notes, r.brief)
	}
	return notes
}

// BeginOf returns Position.Begin for the fetches that can be a group's. There must be at least one.
func BeginOf(fetches []Fetch) id.Offset {
	lowest := fetches[0].Lowest
	for _, f := range fetches {
		lowest = min(lowest, f.Lowest)
	}
	return lowest
}

// Skipped describes the records that a group has missed in one partition because the log start overtook it,
// since the broker became the leader.
type Skipped struct {
	Records int64         // those that were deleted, and those that auto.offset.reset then jumped over
	Resets  int           // how often a consumer was refused an offset below the log start, and continued at a later one
	Ago     time.Duration // since Records last grew
}

// Reset is a connection's jump after a fetch that was out of range.
type Reset struct {
	id.TopicPartition
	ClientID, Host string
	From, To       id.Offset // the refused offset, and the next one that was served
	WasReading     bool      // the connection came to From by reading the partition
}

// Position returns the input of the partition's lag.
func (p Partition) Position() Position {
	at := Position{Committed: p.Committed, Start: -1, End: -1, Optional: p.Optional}
	if p.Log == nil {
		return at
	}
	at.Start, at.End, at.Begin = p.Log.Start, p.Log.End, p.Log.Begin
	if p.Owner != "" && len(p.Log.Fetches) > 0 {
		at.Begin = min(BeginOf(p.Log.Fetches), at.End)
	}
	if p.Stopped {
		at = at.OfStopped(p.Log.HasBegin)
	}
	if p.Log.Skipped != nil {
		at.Skipped = p.Log.Skipped.Records
	}
	return at
}

// Total returns the group's lag at the time of the sample.
func (s Sample) Total() (t Total) {
	for _, p := range s.Partitions {
		t.Add(p.Position().Lag())
	}
	for _, p := range s.Unsubscribed {
		at := p.Position()
		at.Unsubscribed = true
		t.Add(at.Lag())
	}
	return t
}
