package mirror

import (
	"context"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Records in message format 0 or 1 are converted to format 2 as they are copied, and may become larger. The
// bytes that they gain are the growth. The metadata records it for each partition,
// and retention does not count it. In a leader's report, Growth is the part that the metadata still lacks,
// and SizeLimit is the retention.bytes that applies after a promotion, or 0.

// allowForGrowth keeps retention.bytes from deleting converted records earlier than the source would.
// It precedes the promotion, with which retention begins.
func (s *Service) allowForGrowth(ctx context.Context, req mirrorapi.Request, partitions []mirrorapi.Partition, warnings findings) error {
	for _, cmd := range remainingGrowth(s.View(), partitions, warnings) {
		err := s.apply(ctx, req, cmd)
		if err != nil {
			return fmt.Errorf("cannot allow for the growth of converted records: %w: run the command again", err)
		}
	}
	return nil
}

// remainingGrowth records what the leaders have measured since they last did that themselves.
func remainingGrowth(v *state.View, partitions []mirrorapi.Partition, warnings findings) []*statepb.Command {
	var items []*statepb.PartitionGrowth
	for _, p := range partitions {
		t, exists := v.Topic(p.Topic)
		row, _ := v.Partition(p.Topic, p.Partition)
		if !exists || row == nil {
			continue
		}
		if !p.Growth.IsEmpty() {
			items = append(items, &statepb.PartitionGrowth{TopicId: t.ID[:], Partition: p.Partition, LogStart: p.Start,
				From: int64(p.Growth.From), To: int64(p.Growth.To), Bytes: p.Growth.Bytes})
		}
		hasGrown := row.Growth.With(p.Growth).From(id.Offset(p.Start)) > 0
		coversNewRecords := v.Level() >= state.NewGrowthLevel || t.Ratio.IsValid()
		if hasGrown && p.SizeLimit > 0 && !coversNewRecords {
			warnings.add(p.Topic, "larger in message format 2: the copied records stay as long as at the source, but if producers send "+
				"few messages per request, raise retention.bytes to keep as many new ones")
		}
	}
	return state.GrowthCommands(items)
}

// ratioChange returns the command, if any, that gives a copy the conversion.Ratio of its source, which scales
// retention.bytes up for the growth of future records too. It follows the command with which the mirror creates
// or takes over the copy.
func (r *round) ratioChange(p topicPlan, local state.Topic) []*statepb.Command {
	if p.settings == nil || p.ratio == local.Ratio {
		return nil
	}
	local.Mirror = r.mirror.Name
	return []*statepb.Command{state.RatioCommand(&local, p.ratio, nil)}
}
