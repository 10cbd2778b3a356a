package console

import (
	"github.com/barnabas-mq/barnabas/groupcoord"
)

// position is a row in the table of a group's partitions: the committed offset, the log's offsets and their consumer.
type position struct {
	groupcoord.LagPartition
	Reader string // the member that consumes it

	separate bool // it is that of ZooKeeper-based members whose offsets are separate from the Kafka-protocol members'
}

// positions returns a group's positions in the topics that the user may describe. Without logs, they have no lag.
func positions(v *visit, group string, logs *groupcoord.LagLogs) []position {
	return positionsOf(visibleSides(v, group, logs))
}

func positionsOf(sides []groupcoord.LagSide) (out []position) {
	for _, s := range sides {
		for _, p := range s.Partitions {
			out = append(out, position{LagPartition: p, separate: s.Kind == groupcoord.ZooKeeperSide})
		}
	}
	return out
}

// unknownLag is the result of recordsBehind for a partition whose lag has no number.
const unknownLag = -1

// recordsBehind returns the partition's lag in records, or unknownLag.
func (p *position) recordsBehind() int64 {
	switch {
	case p.Gone:
		return unknownLag // the partition was deleted
	case p.Optional:
		return unknownLag // the group has no commit in it, and is not known to read it
	case !p.IsMeasured():
		return unknownLag // its leader has not reported the offsets that the lag needs
	}
	return p.Lag().Records
}

// lagCell shows the partition's lag, or why it has none.
func (p *position) lagCell() cell {
	mayNotBeRead := p.Optional
	// Without a commit, the lag counts from the log start offset, which a leader of barnabas 0.10.0 does not report.
	lacksLogStart := p.Lag().WithoutStart > 0
	switch {
	case p.Gone:
		return textOr("", "partition deleted")
	case mayNotBeRead, lacksLogStart:
		return textOr("", "not counted")
	}
	return numberOr(p.recordsBehind(), "unknown")
}

// note says what the partition's lag omits.
func (p *position) note() string {
	switch lag := p.Lag(); {
	case lag.Deleted > 0: // retention has passed the committed offset
		return number(lag.Deleted) + " more were deleted"
	case lag.PastEnd > 0:
		return "offset past the end"
	}
	return ""
}
