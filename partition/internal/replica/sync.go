package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// syncLoop group-commits the leaders' logs. Each round syncs all dirty logs in parallel, and
// appends made meanwhile share the next round. There is no timer, so a lone append is synced
// immediately and an idle broker does nothing.
func (s *Set) syncLoop(ctx context.Context) {
	for s.syncDue.Wait(ctx) {
		SyncAll(s.unsynced.Take())
	}
}

// requestSync schedules a sync of what has been appended so far. With flush.on.ack=false, the topic's
// flush settings decide when.
func (r *Replica) requestSync() {
	if !r.env.UnsyncedAcks {
		r.queueSync()
	} else if l := r.store.currentLog(); l != nil && r.flushDue(l) {
		r.queueSync()
	} else {
		r.flush.start(r.Config().FlushAfter, r.queueSync)
	}
}

func (r *Replica) queueSync() {
	r.unsynced.Add(r)
	r.syncDue.Notify()
}

// VolumeSyncThreshold is the number of dirty logs at which one syncfs is cheaper than syncing each.
const VolumeSyncThreshold = journal.VolumeSyncThreshold

// SyncAll syncs replicas of one Set and waits for all of them.
func SyncAll(rs []*Replica) {
	var rounds []func()
	var direct []*Replica
	journaled := map[*logdir.Dir][]*Replica{}
	for _, r := range rs {
		if l := r.store.currentLog(); l != nil && l.Journaled() {
			journaled[r.Dir] = append(journaled[r.Dir], r)
		} else {
			direct = append(direct, r)
		}
	}
	for _, rs := range journaled {
		rounds = append(rounds, func() { commitJournaled(rs) })
	}
	if len(direct) > 0 {
		rounds = append(rounds, func() { syncFiles(direct) })
	}
	task.InParallel(rounds, len(rounds), func(round func()) { round() })
}

// commitJournaled syncs replicas of one directory with one commit of its journal. Syncing them in
// turn would instead commit again for each that was appended to meanwhile.
func commitJournaled(rs []*Replica) {
	d := rs[0].Dir
	began := time.Now()
	rest := syncTogether(rs, (*log.Log).Journaled, d.CommitJournal)
	rs[0].env.Pressure.Committed(time.Since(began))
	syncFiles(rest)
}

// syncFiles syncs the replicas' segments, or the whole file system where that is cheaper.
func syncFiles(rs []*Replica) {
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
				rest = syncTogether(rest, func(*log.Log) bool { return true }, d.SyncVolume)
			}
			mu.Lock()
			defer mu.Unlock()
			rs = append(rs, rest...)
		})
	}
	task.OnDisk(rs, workers, func(r *Replica) { _ = r.sync() })
}

// syncTogether calls sync once for all logs that it covers, and returns the replicas that still need
// their own. After an error that is all of them, so that the error reaches the affected log.
func syncTogether(rs []*Replica, covers func(*log.Log) bool, sync func() bool) (rest []*Replica) {
	logs, marks := make([]*log.Log, len(rs)), make([]log.Mark, len(rs))
	for i, r := range rs {
		if l := r.store.currentLog(); l != nil {
			if marks[i] = l.Mark(); covers(l) { // in this order: an append may intervene
				logs[i] = l
			}
		}
	}
	start := time.Now()
	if !sync() {
		return rs
	}
	rs[0].ObserveSync(time.Since(start))
	for i, r := range rs {
		if logs[i] == nil || !logs[i].SyncedTo(marks[i]) {
			rest = append(rest, r)
			continue
		}
		r.mu.Lock()
		r.lead.advance()
		r.mu.Unlock()
	}
	return rest
}

// sync syncs the log and advances the high watermark. An I/O error fails the replica.
func (r *Replica) sync() error {
	l := r.store.currentLog()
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
	r.lead.advance()
	r.mu.Unlock()
	return nil
}

// ObserveSync records the duration of a sync that had data to write.
func (s *shared) ObserveSync(took time.Duration) {
	s.lastSync.Store(int64(took))
	s.env.Synced(took)
}
