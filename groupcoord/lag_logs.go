package groupcoord

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// LagLookup asks the leaders of the partitions that count for some groups. It waits only briefly for a leader that
// does not respond, and omits its partitions.
type LagLookup func(ctx context.Context, v *state.View, groups []string) *LagLogs

// LagLogs is what partition leaders have reported. The zero value is empty.
type LagLogs struct {
	ranges  map[string][]LogRange // by topic and partition
	details map[LagKey]LagDetail
	groups  map[string]bool // those with details
}

// LogRange is a partition's log start offset and high watermark.
type LogRange struct{ Start, End id.Offset }

var unknownRange = LogRange{-1, -1}

// LagDetail is what a leader knows of a position beyond the metadata. Most positions have none.
type LagDetail struct {
	Begin id.Offset `json:",omitempty"` // where a group without a commit began to read, or 0
	// HasBegin means that Begin is known in a partition that former members have read (LagPartition.Stopped).
	HasBegin bool         `json:",omitempty"`
	Skipped  *lag.Skipped `json:",omitempty"`
}

// SetRange records the offsets of a partition's log.
func (l *LagLogs) SetRange(tp id.TopicPartition, r LogRange) {
	if l.ranges == nil {
		l.ranges = map[string][]LogRange{}
	}
	ranges := l.ranges[tp.Topic]
	for len(ranges) <= int(tp.Partition) {
		ranges = append(ranges, unknownRange)
	}
	ranges[tp.Partition] = r
	l.ranges[tp.Topic] = ranges
}

// SetDetail records what a leader knows of one position.
func (l *LagLogs) SetDetail(k LagKey, d LagDetail) {
	if l.details == nil {
		l.details, l.groups = map[LagKey]LagDetail{}, map[string]bool{}
	}
	l.details[k], l.groups[k.Group] = d, true
}

// rangesOf returns the start and end of each of a topic's partitions, for lag.Row.Ranges.
func (l *LagLogs) rangesOf(topic string, partitions int32) [][2]id.Offset {
	all := make([][2]id.Offset, partitions)
	for n := range partitions {
		r := rangeIn(l.ranges[topic], n)
		all[n] = [2]id.Offset{r.Start, r.End}
	}
	return all
}

func rangeIn(ranges []LogRange, partition int32) LogRange {
	if int(partition) < len(ranges) {
		return ranges[partition]
	}
	return unknownRange
}

// fill completes a side's positions. l may be nil.
func (l *LagLogs) fill(s *LagSide) {
	if l == nil {
		for i := range s.Partitions {
			s.Partitions[i].Start, s.Partitions[i].End = unknownRange.Start, unknownRange.End
		}
		return
	}
	hasDetails := l.groups[s.Group.Name]
	for topic, partitions := range s.EachTopic {
		ranges := l.ranges[topic]
		for i := range partitions {
			p := &partitions[i]
			r := rangeIn(ranges, p.Partition)
			var d LagDetail
			if hasDetails {
				d = l.details[s.Key(p.TopicPartition)]
			}
			p.Start, p.End, p.Begin = r.Start, r.End, d.Begin
			if d.Skipped != nil {
				p.Skipped = d.Skipped.Records
			}
			if p.Stopped {
				p.Position = p.OfStopped(d.HasBegin)
			}
		}
	}
}

// LagTiming is what one broker knows of a side's progress in the partitions of a topic that it leads. If Topic
// is "", it covers the side's topics that have no Seconds of their own.
type LagTiming struct {
	Group, Topic string
	Kind         SideKind
	Seconds      float64 // for which the oldest record of the lag has been in the log; -1: not stated here
	IsLowerBound bool    // a record of the lag is older than the broker's observations
	Skipped      int64   // lag.Skipped.Records, summed since the broker started
}
