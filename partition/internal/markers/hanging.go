package markers

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A hanging transaction is open in a log but unknown to the metadata. An unclean election or a
// metadata loss can drop its marker and keep its records, which blocks read_committed consumers
// forever. A new leader therefore aborts such transactions.

// hasOpen says whether a replica is here and has open transactions.
func (w *Writer) hasOpen(tp id.TopicPartition) bool {
	r := w.replicas.Find(tp)
	if r == nil || r.Meta.Mirror() != "" {
		return false
	}
	l := r.HealthyLog() // in a damaged one it may be the marker that cannot be read
	return l != nil && len(l.OpenTransactions()) > 0
}

func (w *Writer) endHanging(ctx context.Context) {
	for w.inspect.Wait(ctx) {
		in := slices.DeleteFunc(w.suspects.Take(), func(tp id.TopicPartition) bool { return !w.hasOpen(tp) })
		for len(in) > 0 && ctx.Err() == nil && w.env.CatchUp(ctx) != nil {
			clock.Sleep(ctx, env.RetryBackoff)
		}
		for _, tp := range in {
			if r := w.replicas.Find(tp); r != nil && ctx.Err() == nil {
				if err := AbortHanging(r); err != nil {
					r.Logger().Debug("failed to abort hanging transactions; the next leader will retry", slog.Any("error", err))
				}
			}
		}
	}
}

// AbortHanging aborts a leader's hanging transactions. The metadata must be up to date.
func AbortHanging(r *replica.Replica) error {
	_, err := r.AppendMarkers(func(v *state.View, l *log.Log) (due []log.Marker) {
		open := l.OpenTransactions()
		if len(open) == 0 {
			return nil
		}
		ending := replication.Ending(v, r.Key())
		for _, t := range open {
			if ending(state.ProducerEpoch{ID: t.ProducerID, Epoch: t.Epoch}) {
				continue
			}
			r.Logger().Warn("aborting a hanging transaction whose marker was lost in an unclean election, a disk failure or a mirror failover",
				slog.Int64("producer", t.ProducerID), slog.Int("epoch", int(t.Epoch)), slog.Int64("firstOffset", int64(t.First)))
			due = append(due, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch})
		}
		return due
	})
	return err
}

// Inspect queues a search for hanging transactions.
func (w *Writer) Inspect(tp id.TopicPartition) {
	w.suspects.Add(tp)
	w.inspect.Notify()
}
