package maintenance

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// RecordGrowth copies into the metadata the growth, the bytes added by conversion from an old message format, that
// a migration up to version 0.8.0 left in the replicas of a directory. It returns when that is done. Followers
// take part, because the leader may be a rebuilt replica already.
//
// A replica's files show its growth (log.ImportedGrowth) as a list of steps, each with an end offset and the bytes
// added below it. A KnownGrowth proposes such a list, and the metadata keeps the larger sum from each offset on, so
// several replicas may propose theirs. One that the metadata already covers is not proposed.
func (j *Jobs) RecordGrowth(ctx context.Context, d *logdir.Dir) {
	for range task.Ticks(ctx, j.env.Clock, time.Second) {
		replicas := slices.DeleteFunc(j.replicas.All(), func(r *replica.Replica) bool { return r.Dir != d })
		known := unrecordedGrowth(replicas)
		err := j.proposeGrowth(ctx, known)
		if err != nil {
			j.env.Log.Debug("cannot record the growth of migrated records yet", slog.Any("error", err))
			continue
		}
		if len(known) > 0 {
			j.env.Log.Info("recorded the growth of migrated records", slog.Int("partitions", len(known)))
		}
		return
	}
}

func unrecordedGrowth(replicas []*replica.Replica) (known []*statepb.KnownGrowth) {
	for _, r := range replicas {
		l := r.Status().Log
		if l == nil {
			continue
		}
		growth, err := log.ImportedGrowth(l, r.Meta.ClientStart(l.LogStart()))
		if err != nil {
			r.Logger().Error("failed to read the growth of migrated records; the next start tries again", slog.Any("error", err))
			continue
		}
		if !r.Meta.Growth().Covers(growth) {
			known = append(known, state.KnownGrowth(r.Key(), 0, growth)) // other replicas may begin earlier
		}
	}
	return known
}

func (j *Jobs) proposeGrowth(ctx context.Context, known []*statepb.KnownGrowth) error {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	for _, cmd := range state.KnownGrowthCommands(known) {
		res, err := j.env.Propose(ctx, cmd)
		if err != nil {
			return err
		}
		if res.Code != statepb.Code_OK {
			return errors.New(res.Text)
		}
	}
	return nil
}
