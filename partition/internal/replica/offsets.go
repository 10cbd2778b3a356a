package replica

import (
	"context"
	"errors"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After a loss, an unclean election or a metadata recovery, committed offsets can exceed the log end, and
// their groups would skip the next records. The leader lowers them before it accepts any.
//
// This is a prerequisite of the log comparison (compare.go). One command lowers the offsets of all groups.

// offsetsLowered reports whether the leader may begin, and otherwise starts to lower the
// offsets. Tick repeats a failed attempt.
func (ld *leadership) offsetsLowered() bool {
	c := ld.tenure.compare
	end := ld.store.log.LogEnd()
	mayBeShort := c.unclean || c.recordLoss.done || ld.meta.Row().MetadataLost
	switch {
	case !mayBeShort:
		return true
	case ld.tenure.mirrored:
		return true // the same records will be fetched again, at the same offsets
	}
	started := c.lowerOffsets.start()
	if started {
		ld.tasks.lowerOffsets(&c.lowerOffsets, ld.epoch, end)
	}
	return c.lowerOffsets.done
}

func (p *proposer) lowerOffsets(step *prerequisite, epoch id.LeaderEpoch, end id.Offset) {
	p.complete(step, "lower committed offsets to the log end", func(ctx context.Context) error {
		return p.commitLowerOffsets(ctx, epoch, end)
	})
}

// commitLowerOffsets lowers every group's offset that exceeds end.
func (p *proposer) commitLowerOffsets(ctx context.Context, epoch id.LeaderEpoch, end id.Offset) error {
	p.proposals <- struct{}{}
	defer func() { <-p.proposals }()
	beyond := p.meta.offsetsBeyond(p.env.View(), end)
	if len(beyond) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := p.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion,
		Body: &statepb.Command_LowerOffsets{LowerOffsets: &statepb.LowerOffsets{
			TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, LeaderEpoch: int32(epoch), LogEnd: int64(end),
		}},
	})
	switch {
	case err != nil:
		return err
	case res.Code != statepb.Code_OK:
		return errors.New(res.Text)
	}
	for group, from := range beyond {
		if from > end { // a share group may only have had state for single records beyond end
			p.meta.logger().Warn("lowered a committed offset to the log end, because records were lost",
				slog.String("group", group), slog.Int64("from", int64(from)), slog.Int64("to", int64(end)))
		}
	}
	return nil
}

// offsetsBeyond returns the present offsets of the groups that are beyond end.
func (m *Metadata) offsetsBeyond(v *state.View, end id.Offset) map[string]id.Offset {
	beyond := map[string]id.Offset{}
	v.TopicGroups(m.tp.Topic, m.topicID, func(g *state.Group) bool {
		if o, ok := v.Offset(g.Name, m.tp.Topic, m.tp.Partition); ok && o.Offset > end {
			beyond[g.Name] = o.Offset
		} else if g.Share {
			if share, ok := v.SharePartition(g.Name, m.topicID, m.tp.Partition); ok && share.Exceeds(end) {
				beyond[g.Name] = share.Start
			}
		}
		// A group may keep the offsets of its ZooKeeper-based consumers apart from those committed to a broker.
		if o, ok := v.ZooKeeperOffset(g.Name, m.tp.Topic, m.tp.Partition); ok && o.Offset > end && v.SidesSeparate(g.Name) {
			beyond[g.Name] = max(beyond[g.Name], o.Offset)
		}
		return true
	})
	return beyond
}
