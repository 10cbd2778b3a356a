package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After a loss, an unclean election or a metadata recovery, committed offsets can exceed the log end, and
// their groups would skip the next records. The leader lowers them before it accepts any.

// offsetsLoweredLocked reports whether the leader may begin, and otherwise starts to lower the
// offsets. Tick repeats a failed attempt.
func (r *Replica) offsetsLoweredLocked() bool {
	c, epoch, end := r.s.lead.compare, r.s.epoch, r.s.log.LogEnd()
	mayBeShort := c.unclean || c.recordLoss.done || r.row.Load().MetadataLost
	if !mayBeShort || r.s.lead.mirrored {
		return true
	}
	return r.completedLocked(&c.lowerOffsets, "lower committed offsets to the log end", func(ctx context.Context) error {
		return r.lowerOffsets(ctx, epoch, end)
	})
}

func (r *Replica) lowerOffsets(ctx context.Context, epoch id.LeaderEpoch, end id.Offset) error {
	r.proposals <- struct{}{}
	defer func() { <-r.proposals }()
	v := r.env.View()
	beyond := map[string]id.Offset{}
	var commands []*statepb.Command
	v.TopicGroups(r.ID.Topic, r.TopicID, func(g *state.Group) bool {
		if o, ok := v.Offset(g.Name, r.ID.Topic, r.ID.Partition); ok && o.Offset > end {
			// Below Release03Level, only a write of its znode changes the offset of an active group.
			beyond[g.Name] = o.Offset
			commands = append(commands, &statepb.Command{Level: state.MinLevel, Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{
				Path: fmt.Sprintf("%s/offsets/%s/%d", state.GroupDir(g.Name), r.ID.Topic, r.ID.Partition), Data: fmt.Append(nil, int64(end)), Version: o.Version}}})
		} else if g.Share && v.Level() >= state.Release03Level {
			if p, ok := v.SharePartition(g.Name, r.TopicID, r.ID.Partition); ok && p.MayExceed(end) {
				beyond[g.Name] = p.Start
			}
		}
		return true
	})
	if len(beyond) > 0 && v.Level() >= state.Release03Level {
		commands = []*statepb.Command{{Level: state.Release03Level, Body: &statepb.Command_LowerOffsets{LowerOffsets: &statepb.LowerOffsets{
			TopicId: r.TopicID[:], Partition: r.ID.Partition, LeaderEpoch: int32(epoch), LogEnd: int64(end)}}}}
	}
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	for _, cmd := range commands {
		cmd.Version = state.CommandVersion
		switch res, err := r.env.Propose(ctx, cmd); {
		case err != nil:
			return err
		case res.Code == statepb.Code_INVALID: // permanent, so the partition must not wait for it
			r.Logger().Error("a committed offset exceeds the log end; correct it with barnabas group reset", slog.String("path", cmd.GetSetZnode().GetPath()), slog.String("reason", res.Text))
		case res.Code != statepb.Code_OK:
			return errors.New(res.Text)
		}
	}
	for group, from := range beyond {
		if from > end {
			r.Logger().Warn("lowered a committed offset to the log end, because records were lost", slog.String("group", group), slog.Int64("from", int64(from)), slog.Int64("to", int64(end)))
		}
	}
	return nil
}
