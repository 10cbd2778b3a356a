package replica

import (
	"context"
	"errors"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// When no replica has some synced records, waiting cannot bring them back, so the partition
// continues. The loss is recorded first, because leading clears the replicas' own evidence of it, and later
// records reuse its offsets. It begins at the end of the log that will lead, and ends at integrity.lostBelow.

// lossRecorded reports whether the loss of the records from an offset on is recorded, and
// otherwise starts to record it.
func (ld *leadership) lossRecorded(from id.Offset) bool {
	step := &ld.tenure.compare.recordLoss
	started := step.start()
	if started {
		ld.tasks.recordLoss(step, ld.epoch, adminapi.OffsetRange{First: from, Last: ld.integrity.lostBelow - 1})
	}
	return step.done
}

func (p *proposer) recordLoss(step *prerequisite, epoch id.LeaderEpoch, lost adminapi.OffsetRange) {
	p.complete(step, "record a data loss", func(ctx context.Context) error {
		err := p.commitLoss(ctx, epoch, lost)
		if err != nil {
			return err
		}
		p.meta.logger().Error("acknowledged records are missing from every replica; continuing without them",
			slog.Int64("firstOffset", int64(lost.First)), slog.Int64("lastOffset", int64(lost.Last)))
		return nil
	})
}

func (p *proposer) commitLoss(ctx context.Context, epoch id.LeaderEpoch, lost adminapi.OffsetRange) error {
	p.proposals <- struct{}{}
	defer func() { <-p.proposals }()
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := p.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion,
		Body: &statepb.Command_RecordLoss{RecordLoss: &statepb.RecordLoss{
			TopicId: p.meta.topicID[:], Partition: p.meta.tp.Partition, LeaderEpoch: int32(epoch),
			From: int64(lost.First), To: int64(lost.Last + 1),
		}},
	})
	if err == nil && res.Code != statepb.Code_OK {
		return errors.New(res.Text)
	}
	return err
}
