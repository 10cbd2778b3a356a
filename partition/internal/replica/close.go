package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file closes replicas: a single one that leaves this broker or its directory, and all of them at a shutdown.

// Close closes a replica that is not this broker's any more. Its directory stays.
func (s *Set) Close(r *Replica, closing func(*log.Log) error) {
	s.mu.Lock()
	if s.replicas[r.ID] == r {
		delete(s.replicas, r.ID)
	}
	s.mu.Unlock()
	r.unfollow()
	r.Dir.LogClosed()
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	r.lead.leave(Closed, fmt.Errorf("%w: %s", r.Meta.goneError(), r)) // a replica that only moves is not unknown
	l := r.store.log
	r.mu.Unlock()
	r.flush.timer.stop()
	if l != nil {
		err := closing(l)
		if err != nil && !errors.Is(err, log.ErrClosed) {
			r.Logger().Error("log not closed cleanly", slog.Any("error", err))
		}
	}
}

// StopServing ends every replica's role and fails waiting requests.
func (s *Set) StopServing() {
	for _, r := range s.All() {
		r.appendMu.Lock()
		r.mu.Lock()
		r.lead.leave(Closed, fmt.Errorf("%w: %w", errcode.ErrNotLeader, errcode.ErrStopped))
		r.mu.Unlock()
		r.appendMu.Unlock()
	}
}

// CloseLogs closes all logs and records the clean shutdown. It reports whether all were synced.
func (s *Set) CloseLogs() (synced bool) {
	var unsynced atomic.Bool
	parallel.Each(s.syncers, len(s.syncers), func(dir *syncer) {
		// One round syncs all dirty logs of a directory, which is cheaper than a sync in each Close.
		dir.round(slices.DeleteFunc(s.All(), func(r *Replica) bool {
			openHere := r.Dir == dir.dir && r.store.log != nil
			return !openHere || r.store.log.SyncedEnd() == r.store.log.LogEnd()
		}))
		dir.running.Wait()
	})
	closing := map[*logdir.Dir]*log.Closing{}
	for _, d := range s.dirs.All {
		if d.Offline() != nil {
			unsynced.Store(true)
			continue
		}
		c := d.BeginShutdown()
		if c != nil {
			closing[d] = c
		}
	}
	parallel.Each(s.All(), s.env.Workers, func(r *Replica) {
		r.appendMu.Lock()
		defer r.appendMu.Unlock()
		if r.store.log == nil {
			unsynced.Store(true) // its contents are unknown
			return
		}
		closeLog := r.store.log.Close
		if c := closing[r.Dir]; c != nil && !r.integrity.corrupt() { // the next start must scan a corrupt log
			closeLog = func() error { return c.Close(r.store.log) }
		}
		err := errors.Join(closeLog(), r.store.log.Failed())
		if err != nil {
			r.Logger().Error("log not closed cleanly", slog.Any("error", err))
			unsynced.Store(true)
		}
	})
	for d, c := range closing {
		err := d.EndShutdown(c)
		if err != nil {
			s.env.Log.Warn("failed to record a clean shutdown; the logs will be scanned at the next start",
				slog.String("directory", d.Path), slog.Any("error", err))
		}
	}
	return !unsynced.Load()
}
