package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After a loss, an unclean election or a metadata recovery, committed offsets can exceed the log end, and
// their groups would skip the next records. The leader lowers them before it accepts any.

// offsetsLowered reports whether the leader may begin, and otherwise starts to lower the
// offsets. Tick repeats a failed attempt.
func (ld *leadership) offsetsLowered() bool {
	c, epoch, end := ld.term.compare, ld.epoch, ld.store.log.LogEnd()
	mayBeShort := c.unclean || c.recordLoss.done || ld.meta.Row().MetadataLost
	if !mayBeShort || ld.term.mirrored {
		return true
	}
	if c.lowerOffsets.start() {
		ld.tasks.lowerOffsets(&c.lowerOffsets, epoch, end)
	}
	return c.lowerOffsets.done
}

func (p *proposer) lowerOffsets(step *prerequisite, epoch id.LeaderEpoch, end id.Offset) {
	p.complete(step, "lower committed offsets to the log end", func(ctx context.Context) error {
		return p.commitLowerOffsets(ctx, epoch, end)
	})
}

func (p *proposer) commitLowerOffsets(ctx context.Context, epoch id.LeaderEpoch, end id.Offset) error {
	p.proposals <- struct{}{}
	defer func() { <-p.proposals }()
	v := p.env.View()
	beyond := map[string]id.Offset{}
	var commands []*statepb.Command
	v.TopicGroups(p.meta.tp.Topic, p.meta.topicID, func(g *state.Group) bool {
		if o, ok := v.Offset(g.Name, p.meta.tp.Topic, p.meta.tp.Partition); ok && o.Offset > end {
			// Below feature.LowerOffsets, only a write of its znode changes the offset of an active group.
			beyond[g.Name] = o.Offset
			commands = append(commands, &statepb.Command{Level: state.MinLevel, Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{
				Path: fmt.Sprintf("%s/offsets/%s/%d", state.GroupDir(g.Name), p.meta.tp.Topic, p.meta.tp.Partition), Data: fmt.Append(nil, int64(end)), Version: o.Version}}})
		} else if g.Share && v.Level() >= feature.LowerOffsets {
			if p, ok := v.SharePartition(g.Name, p.meta.topicID, p.meta.tp.Partition); ok && p.Exceeds(end) {
				beyond[g.Name] = p.Start
			}
		}
		return true
	})
	if len(beyond) > 0 && v.Level() >= feature.LowerOffsets {
		commands = []*statepb.Command{{Level: feature.LowerOffsets, Body: &statepb.Command_LowerOffsets{LowerOffsets: &statepb.LowerOffsets{
			TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, LeaderEpoch: int32(epoch), LogEnd: int64(end)}}}}
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	for _, cmd := range commands {
		cmd.Version = state.CommandVersion
		switch res, err := p.env.Propose(ctx, cmd); {
		case err != nil:
			return err
		case res.Code == statepb.Code_INVALID: // permanent, so the partition must not wait for it
			p.meta.logger().Error("a committed offset exceeds the log end; correct it with barnabas group reset", slog.String("path", cmd.GetSetZnode().GetPath()), slog.String("reason", res.Text))
		case res.Code != statepb.Code_OK:
			return errors.New(res.Text)
		}
	}
	for group, from := range beyond {
		if from > end {
			p.meta.logger().Warn("lowered a committed offset to the log end, because records were lost", slog.String("group", group), slog.Int64("from", int64(from)), slog.Int64("to", int64(end)))
		}
	}
	return nil
}
