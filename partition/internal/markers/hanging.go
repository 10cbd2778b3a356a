package markers

import (
	"context"
	"log/slog"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A hanging transaction is open in a log but unknown to the metadata. An unclean election or a
// metadata loss can drop its marker and keep its records, which blocks read_committed consumers
// forever. A new leader therefore aborts such transactions.

// hasOpen reports whether a replica has open transactions that it may abort. It ignores a corrupt log, unless
// that is the only replica, and a partition that mirrors another cluster, from which its markers come.
func hasOpen(r *replica.Replica) bool {
	l := r.HealthyLog() // in a corrupt one it may be the marker that cannot be read, and another replica has it
	if len(r.Row().Replicas) == 1 {
		l = r.Status().Log // consumers get an error for the records whose outcome is unknown, and can read on behind them
	}
	return l != nil && r.Meta.Mirror() == "" && len(l.Producers().OpenTransactions()) > 0
}

// endHanging inspects the queued partitions without waiting for any, because a log may be busy.
func (w *Writer) endHanging(ctx context.Context) {
	for w.inspect.Wait(ctx) {
		suspects := w.suspects.Take()
		// Stale metadata would make a live transaction look hanging. The partitions share one catch-up, which
		// runs only if one of them has an open transaction.
		catchUp := sync.OnceFunc(func() {
			for ctx.Err() == nil && w.env.CatchUp(ctx) != nil {
				clock.Sleep(ctx, env.RetryBackoff)
			}
		})
		w.env.Go(func(ctx context.Context) {
			task.OnDisk(suspects, 1, func(tp id.TopicPartition) { w.endHangingIn(ctx, tp, catchUp) })
		})
	}
}

func (w *Writer) endHangingIn(ctx context.Context, tp id.TopicPartition, catchUp func()) {
	r := w.replicas.Find(tp)
	if r == nil || !hasOpen(r) {
		return
	}
	catchUp()
	if ctx.Err() != nil {
		return
	}
	if err := AbortHanging(r); err != nil {
		r.Logger().Debug("failed to abort hanging transactions; the next leader will retry", slog.Any("error", err))
	}
}

// AbortHanging aborts a leader's hanging transactions. The metadata must be up to date.
func AbortHanging(r *replica.Replica) error {
	_, err := r.Transactions.AppendMarkers(func(v *state.View, l *log.Log) (due []log.Marker) {
		open := l.Producers().OpenTransactions()
		if len(open) == 0 {
			return nil
		}
		ending := replication.Ending(v, r.Key())
		for _, t := range open {
			if ending(state.ProducerEpoch{ID: t.ProducerID, Epoch: t.Epoch}) {
				// The metadata knows this transaction, so a marker will follow.
				continue
			}
			r.Logger().Warn("aborting a hanging transaction whose marker was lost in an unclean election, a disk failure or a mirror failover",
				slog.Int64("producer", t.ProducerID), slog.Int("epoch", int(t.Epoch)),
				slog.Int64("firstOffset", int64(t.First)))
			due = append(due, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch}) // an abort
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
