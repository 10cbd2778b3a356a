package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// syncLoop syncs the logs of leaders. It is self-clocked: a round syncs all that is dirty when it begins, in parallel; the
// next begins when it ended, and serves whoever came meanwhile. No timer: an idle broker does nothing, a single append is synced
// at once, and many share a sync.
func (s *shared) syncLoop(ctx context.Context) {
	for s.syncDue.Wait(ctx) {
		SyncAll(s.unsynced.Take())
	}
}

// requestSync schedules a sync of what has been appended so far.
func (r *Replica) requestSync() {
	if !r.env.UnsyncedAcks {
		r.unsynced.Add(r)
		r.syncDue.Notify()
	}
}

// VolumeSyncThreshold is from how many on it is cheaper to sync the whole file system: a file's sync costs a commit of the file system's journal, and
// waits for those of others.
const VolumeSyncThreshold = 32

// SyncAll syncs replicas of one Set, and returns when all are.
func SyncAll(rs []*Replica) {
	if len(rs) == 0 {
		return
	}
	workers := rs[0].env.Workers
	if len(rs) >= VolumeSyncThreshold {
		on := map[*logdir.Dir][]*Replica{}
		for _, r := range rs {
			on[r.Dir] = append(on[r.Dir], r)
		}
		var mu sync.Mutex
		rs = nil
		task.InParallel(slices.Collect(maps.Keys(on)), len(on), func(d *logdir.Dir) {
			rest := on[d]
			if len(rest) >= VolumeSyncThreshold {
				rest = syncTogether(d, rest)
			}
			mu.Lock()
			defer mu.Unlock()
			rs = append(rs, rest...)
		})
	}
	task.OnDisk(rs, workers, func(r *Replica) { _ = r.sync() })
}

// syncTogether returns those that need a sync of their own: from the first error on all, so that it meets the log that it belongs to. That may be one that
// was written to since the round began.
func syncTogether(d *logdir.Dir, rs []*Replica) (rest []*Replica) {
	logs, marks := make([]*log.Log, len(rs)), make([]log.Mark, len(rs))
	for i, r := range rs {
		r.mu.Lock()
		logs[i] = r.s.log
		r.mu.Unlock()
		if logs[i] != nil {
			marks[i] = logs[i].Mark()
		}
	}
	start := time.Now()
	if !d.SyncVolume() {
		return rs
	}
	rs[0].ObserveSync(time.Since(start))
	for i, r := range rs {
		if logs[i] == nil || !logs[i].SyncedTo(marks[i]) {
			rest = append(rest, r)
			continue
		}
		r.mu.Lock()
		r.advanceLocked()
		r.mu.Unlock()
	}
	return rest
}

// sync makes what is in the log durable and counts it. An error has failed the replica.
func (r *Replica) sync() error {
	r.mu.Lock()
	l := r.s.log
	r.mu.Unlock()
	if l == nil {
		return errcode.ErrNotLeader
	}
	start, dirty := time.Now(), l.SyncedEnd() < l.LogEnd()
	if _, err := l.Sync(); err != nil {
		return r.CheckError("sync", l, err)
	}
	if dirty {
		r.ObserveSync(time.Since(start))
	}
	r.mu.Lock()
	r.advanceLocked()
	r.mu.Unlock()
	return nil
}

// ObserveSync records the duration of a sync that had data to write.
func (s *shared) ObserveSync(took time.Duration) {
	s.lastSync.Store(int64(took))
	s.env.Synced(took)
}
