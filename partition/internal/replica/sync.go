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

// syncLoop group-commits the leaders' logs. Each round syncs all dirty logs in parallel, and
// appends made meanwhile share the next round. There is no timer, so a lone append is synced
// immediately and an idle broker does nothing.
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

// VolumeSyncThreshold is the number of dirty logs at which one syncfs is cheaper than syncing each:
// every file sync costs a journal commit and waits for the others.
const VolumeSyncThreshold = 32

// SyncAll syncs replicas of one Set and waits for all of them.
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

// syncTogether syncs d's file system and returns the replicas that still need their own sync. After
// the first error that is always all of them, so that the error reaches the affected log, even one
// written after the round began.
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

// sync syncs the log and advances the high watermark. An I/O error fails the replica.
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
