package partition

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// housekeep periodically shrinks ISRs, detects lost leases, reopens failed replicas, retries deletions and
// checks for a new broker epoch. It then passes the replicas that may have changed to the background jobs, to
// the budget for producer state, and to checkpointEnds.
//
// It must not wait for a disk or for a log's write lock, because one hung directory would then suspend these
// checks for all. Such work is only queued for other goroutines.
func (m *Manager) housekeep(ctx context.Context) {
	_, epoch := m.env.Self()
	deletes := m.env.Clock.Boot() + m.cfg.RetryFailed // the Boot time at which failed deletions are next retried
	for range task.Ticks(ctx, m.env.Clock, m.env.CheckEvery()) {
		if _, e := m.env.Self(); e != epoch {
			epoch = e
			m.SelfChanged()
		}
		now := m.env.Clock.Boot()
		if now >= deletes {
			deletes = now + m.cfg.RetryFailed
			for _, d := range m.deleter.TakeFailed() {
				m.work.delete(d)
				m.work.wake()
			}
			for _, tp := range m.deleter.FailedReassigned() {
				m.work.partition(tp)
				m.work.wake()
			}
		}
		changed := m.replicas.Tick(now, m.sessions.Heartbeats())
		m.jobs.Changed(changed)
		m.budget.Changed(changed)
		m.toCheckpoint.Add(changed...)
		m.checkpointDue.Notify()
	}
}

// expireProducers periodically forgets idle producers.
func (m *Manager) expireProducers(ctx context.Context, d *logdir.Dir) {
	lastExpiry := m.env.LogNow()
	for range task.Ticks(ctx, m.env.Clock, m.env.CheckEvery()) {
		expiry := int64(m.env.Settings().Number(setting.ProducerIDExpirationMs.Name, float64(m.cfg.ProducerExpiry.Milliseconds())))
		if logNow := m.env.LogNow(); logNow-lastExpiry >= min(expiry, expireEvery.Milliseconds()) {
			lastExpiry = logNow
			m.jobs.ExpireProducers(d, logNow-expiry)
		}
	}
}

// purge removes the logs of deleted topics after their delay.
func (m *Manager) purge(ctx context.Context, d *logdir.Dir) {
	m.deleter.Purge(ctx, d, func(t maintenance.DeletedTopic) {
		m.work.delete(t)
		m.work.wake()
	})
}

// expireEvery is the interval between checks for idle producers, unless producer.id.expiration.ms is shorter.
const expireEvery = 10 * time.Minute

// checkpointEnds checkpoints the end offsets of the logs that have changed.
func (m *Manager) checkpointEnds(ctx context.Context) {
	failing := false
	for m.checkpointDue.Wait(ctx) {
		changed := m.toCheckpoint.Take()
		err := m.replicas.CheckpointEnds(changed)
		if err != nil && !failing {
			m.env.Log.Warn("failed to write the log end file; a loss of recent records from disk may go undetected",
				slog.String("file", filepath.Join(m.cfg.EndsDir, logdir.EndsFile)), slog.Any("error", err))
		}
		failing = err != nil
		if failing {
			m.toCheckpoint.Add(changed...)
		}
	}
}

// watchDisk periodically checks whether a log directory is offline or full.
func (m *Manager) watchDisk(ctx context.Context, d *logdir.Dir, reporter *maintenance.DirReporter) {
	for range task.Ticks(ctx, m.env.Clock, m.env.CheckEvery()) {
		d.Check()
		reporter.Report()
	}
}

// shedLeadership transfers leadership away from replicas that cannot write. It does no disk I/O,
// which could hang.
func (m *Manager) shedLeadership(ctx context.Context) {
	cannotWrite := func(r *replica.Replica) bool { return r.Faults.CannotWrite() }
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.diskUnwritable:
		case <-again:
		}
		again = nil
		if slices.ContainsFunc(m.dirs.All, (*logdir.Dir).RejectsWrites) {
			pause := m.env.CheckEvery()
			if _, more := m.replicas.TransferLeadership(ctx, stepaside.FullDisk, cannotWrite); more {
				pause = min(pause, env.RetryBackoff) // some elections were refused: their partitions had just changed
			}
			again = time.After(pause)
		}
	}
}
