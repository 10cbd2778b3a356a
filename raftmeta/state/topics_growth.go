package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/conversion"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// GrowthLevel enables Partition.Growth, Topic.ScaledLimit and the command RecordGrowth.
const GrowthLevel = release09Level

func encodeGrowthStep(e *enc, s conversion.Step) {
	e.i64(1, int64(s.End))
	e.i64(2, s.Bytes)
}

func decodeGrowthStep(d *dec) (s conversion.Step) {
	for d.next() {
		switch d.num {
		case 1:
			s.End = id.Offset(d.i64())
		case 2:
			s.Bytes = d.i64()
		default:
			d.unknown()
		}
	}
	return s
}

// GrowthCommands returns the commands that record the growth of any number of mirrored partitions.
func GrowthCommands(partitions []*statepb.PartitionGrowth) (commands []*statepb.Command) {
	const perCommand = 2000
	for some := range slices.Chunk(partitions, perCommand) {
		commands = append(commands, &statepb.Command{Level: GrowthLevel, Body: &statepb.Command_RecordGrowth{RecordGrowth: &statepb.RecordGrowth{Partitions: some}}})
	}
	return commands
}

// recordGrowth leaves the partition epochs alone and reports no change. It runs as often as records
// are mirrored, and retention does not apply before the promotion, which publishes the rows.
func (s *topicsOwner) recordGrowth(c *statepb.RecordGrowth) *statepb.Result {
	for _, item := range c.Partitions {
		t, old, refusal := s.partitionByID(item.TopicId, item.Partition)
		if refusal != nil || t.Mirror == "" {
			continue
		}
		p := *old
		span := conversion.Span{From: id.Offset(item.From), To: id.Offset(item.To), Bytes: item.Bytes}
		p.Growth = old.Growth.With(span).Retained(id.Offset(item.LogStart))
		s.storePartition(t, item.Partition, &p)
	}
	return &statepb.Result{}
}
