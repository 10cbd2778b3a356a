package partition

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/log"
)

// syncRounds syncs the logs of leaders. It is self-clocked: a round syncs all that is dirty when it begins, in parallel; the
// next begins when it ended, and serves whoever came meanwhile. No timer: an idle broker does nothing, a single append is synced
// at once, and many share a sync.
type syncRounds struct {
	mu    sync.Mutex
	dirty map[*replica]struct{}
	kick  chan struct{}
}

func newSyncRounds() *syncRounds {
	return &syncRounds{dirty: map[*replica]struct{}{}, kick: make(chan struct{}, 1)}
}

// mark asks for a sync of what has been appended to r so far.
func (c *syncRounds) mark(r *replica) {
	if r.m.cfg.UnsyncedAcks {
		return
	}
	c.mu.Lock()
	c.dirty[r] = struct{}{}
	c.mu.Unlock()
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

func (c *syncRounds) take() []*replica {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*replica, 0, len(c.dirty))
	for r := range c.dirty {
		out = append(out, r)
	}
	clear(c.dirty)
	return out
}

// run is the goroutine of the tick.
func (c *syncRounds) run(ctx context.Context, workers int) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.kick:
		}
		syncAll(c.take(), workers)
	}
}

// manyLogs is from how many on it is cheaper to sync the whole file system: a file's sync costs a commit of the file system's journal, and
// waits for those of others.
const manyLogs = 32

// syncAll syncs replicas of one Manager, and returns when all are.
func syncAll(rs []*replica, workers int) {
	if len(rs) >= manyLogs {
		on := map[*disk][]*replica{}
		for _, r := range rs {
			on[r.disk] = append(on[r.disk], r)
		}
		var mu sync.Mutex
		rs = nil
		InParallel(slices.Collect(maps.Keys(on)), len(on), func(d *disk) {
			rest := on[d]
			if len(rest) >= manyLogs && d.volume != nil {
				rest = d.syncTogether(rest)
			}
			mu.Lock()
			defer mu.Unlock()
			rs = append(rs, rest...)
		})
	}
	onDisk(rs, workers, func(r *replica) { _ = r.sync() })
}

// syncTogether returns those that need a sync of their own: from the first error on all, so that it meets the log that it belongs to. That may be one that
// was written to since the round began.
func (d *disk) syncTogether(rs []*replica) (rest []*replica) {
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
	if !d.syncVolume() {
		return rs
	}
	d.m.observeSync(time.Since(start))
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

func (d *disk) syncVolume() bool {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	if d.apart.Load() {
		return false
	}
	err := d.volume.Sync()
	if err != nil {
		d.apart.Store(true)
		d.m.log.Warn("file system sync failed; syncing each log separately from now on", slog.String("directory", d.path), slog.Any("error", err))
	}
	return err == nil
}

// sync makes what is in the log durable and counts it. An error has failed the replica.
func (r *replica) sync() error {
	r.mu.Lock()
	l := r.s.log
	r.mu.Unlock()
	if l == nil {
		return ErrNotLeader
	}
	start, dirty := time.Now(), l.SyncedEnd() < l.LogEnd()
	if _, err := l.Sync(); err != nil {
		return r.checkDisk("sync", l, err)
	}
	if dirty {
		r.m.observeSync(time.Since(start))
	}
	r.mu.Lock()
	r.advanceLocked()
	r.mu.Unlock()
	return nil
}

// InParallel runs fn on each item, at most n at a time, and waits for all. One item runs on the caller's goroutine.
func InParallel[T any](items []T, n int, fn func(T)) {
	if len(items) == 1 {
		fn(items[0])
		return
	}
	var wg sync.WaitGroup
	next := make(chan T)
	for range min(n, len(items)) {
		wg.Go(func() {
			for it := range next {
				fn(it)
			}
		})
	}
	for _, it := range items {
		next <- it
	}
	close(next)
	wg.Wait()
}
