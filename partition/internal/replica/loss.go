package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/recovery"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// When no replica has some synced records, waiting cannot bring them back, so the partition
// continues. The loss is recorded first, because leading clears the replicas' own evidence of it.

// lossRecordedLocked reports whether the loss of the records from an offset on is recorded, and
// otherwise starts to record it.
func (r *Replica) lossRecordedLocked(from id.Offset) bool {
	epoch, lost := r.s.epoch, recovery.Range{First: from, Last: r.s.lostBelow - 1}
	return r.completedLocked(&r.s.lead.compare.recordLoss, "record a data loss", func(ctx context.Context) error {
		if err := r.recordLoss(ctx, epoch, lost); err != nil {
			return err
		}
		r.Logger().Error("acknowledged records are missing from every replica; continuing without them",
			slog.Int64("firstOffset", int64(lost.First)), slog.Int64("lastOffset", int64(lost.Last)))
		return nil
	})
}

func (r *Replica) recordLoss(ctx context.Context, epoch id.LeaderEpoch, lost recovery.Range) error {
	if r.env.View().Level() < state.Release04Level {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.s.unrecordedLoss = &lost
		return nil
	}
	r.proposals <- struct{}{}
	defer func() { <-r.proposals }()
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := r.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.Release04Level,
		Body: &statepb.Command_RecordLoss{RecordLoss: &statepb.RecordLoss{
			TopicId: r.TopicID[:], Partition: r.ID.Partition, LeaderEpoch: int32(epoch),
			From: int64(lost.First), To: int64(lost.Last + 1),
		}},
	})
	if err == nil && res.Code != statepb.Code_OK {
		return errors.New(res.Text)
	}
	return err
}

// unrecordedLossLocked describes a loss that the metadata cannot hold, or returns nil.
func (r *Replica) unrecordedLossLocked() error {
	if r.s.unrecordedLoss == nil {
		return nil
	}
	return fmt.Errorf("acknowledged records at offsets %v are missing from every replica. "+
		"Produce them again or restore a backup, then restart this node to end the report", r.s.unrecordedLoss)
}
