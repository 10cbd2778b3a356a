package partition

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Cleaner is how compacted topics are kept small (log.cleaner.*). Each replica compacts its own log. The zero value of each field means its default.
type Cleaner struct {
	Off            bool          // log.cleaner.enable=false
	Threads        int           // compactions at a time; default 1
	Every          time.Duration // log.cleaner.backoff.ms, between two looks; default 15 s
	MemoryBytes    int64         // log.cleaner.dedupe.buffer.size, for the keys of all compactions; default 128 MiB
	BytesPerSecond float64       // log.cleaner.io.max.bytes.per.second, read and written; 0: any
	// Defaults of topics: min.cleanable.dirty.ratio (0.5), delete.retention.ms (a day), min. and max.compaction.lag.ms (0 and never).
	DirtyRatio                        float64
	DeletesKeptMs, MinLagMs, MaxLagMs int64
}

func (c Cleaner) withDefaults() Cleaner {
	if c.Threads == 0 {
		c.Threads = 1
	}
	if c.Every == 0 {
		c.Every = 15 * time.Second
	}
	if c.MemoryBytes == 0 {
		c.MemoryBytes = 128 << 20
	}
	if c.DirtyRatio == 0 {
		c.DirtyRatio = 0.5
	}
	if c.DeletesKeptMs == 0 {
		c.DeletesKeptMs = 24 * time.Hour.Milliseconds()
	}
	if c.MaxLagMs == 0 {
		c.MaxLagMs = math.MaxInt64
	}
	return c
}

// cleaner is how logs are compacted now: settings may be changed while the broker runs.
func (m *Manager) cleaner() Cleaner {
	c, set := m.cfg.Cleaner, m.settings()
	c.Threads = int(set.Number("log.cleaner.threads", float64(c.Threads)))
	c.Every = time.Duration(set.Number("log.cleaner.backoff.ms", float64(c.Every.Milliseconds()))) * time.Millisecond
	c.MemoryBytes = int64(set.Number("log.cleaner.dedupe.buffer.size", float64(c.MemoryBytes)))
	c.BytesPerSecond = set.Number("log.cleaner.io.max.bytes.per.second", c.BytesPerSecond)
	return c
}

// clean compacts logs, the one with the largest dirty part first.
func (m *Manager) clean(ctx context.Context) {
	c := m.cleaner()
	if c.Off {
		return
	}
	pace := &pace{}
	beat := clock.NewBeat(m.deps.Clock, c.Every)
	defer beat.Stop()
	busy := map[*replica]bool{}
	var mu sync.Mutex
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
		}
		c = m.cleaner()
		beat.Every(c.Every)
		beat.Next()
		pace.perSecond = c.BytesPerSecond
		var wg sync.WaitGroup
		for range c.Threads {
			wg.Go(func() {
				for ctx.Err() == nil {
					mu.Lock()
					r, upTo := m.dirtiest(busy)
					if r != nil {
						busy[r] = true
					}
					mu.Unlock()
					if r == nil {
						return
					}
					r.compact(ctx, upTo, c.MemoryBytes/int64(c.Threads), pace)
				}
			})
		}
		wg.Wait()
		clear(busy) // each log once a round
	}
}

// dirtiest finds the log that gains most by a compaction, and up to where it may be compacted.
func (m *Manager) dirtiest(except map[*replica]bool) (best *replica, upTo id.Offset) {
	now, most := m.wall.at(m.deps.Clock.Boot()), 0.0
	for _, r := range m.all() {
		conf := r.conf.Load()
		if !conf.compacts || except[r] {
			continue
		}
		r.mu.Lock()
		l, hw := r.s.log, r.s.hw
		ready := r.s.damagedAt < 0 && (r.s.role == following || r.leadsLocked(-1) == nil)
		r.mu.Unlock()
		if !ready || l == nil {
			continue
		}
		if conf.maxLagMs != math.MaxInt64 {
			if err := l.RollOlder(now-conf.maxLagMs, m.logNow()); err != nil {
				r.logger.Error("failed to roll the active segment for compaction", slog.Any("error", r.checkDisk("roll a segment", l, err)))
				continue
			}
		}
		clean, dirty, since := l.Dirty(hw, conf.compactsBefore(now))
		due := since >= 0 && now-since > conf.maxLagMs
		if ratio := float64(dirty) / float64(max(clean+dirty, 1)); dirty > 0 && (due || ratio > conf.dirtyRatio) && (best == nil || ratio > most) {
			best, most, upTo = r, ratio, hw
		}
	}
	return best, upTo
}

// compactsBefore is the time up to which records may be compacted; 0: whatever their time, be it in the future.
func (c *topicConfig) compactsBefore(now int64) int64 {
	if c.minLagMs == 0 {
		return 0
	}
	return now - c.minLagMs
}

func (r *replica) compact(ctx context.Context, upTo id.Offset, memory int64, p *pace) {
	conf := r.conf.Load()
	r.mu.Lock()
	l, deletesTo := r.s.log, log.All
	if r.s.role == leading {
		leader := r.leaderLocked(0)
		deletesTo = leader.DeletesTo()
	}
	r.mu.Unlock()
	now, hasRoom := r.m.wall.at(r.m.deps.Clock.Boot()), r.disk.lend()
	done, err := l.Compact(ctx, log.CompactRules{UpTo: upTo, WrittenBefore: conf.compactsBefore(now), Now: now, DeletesKept: conf.deletesKeptMs, DeletesTo: deletesTo, MemoryBytes: memory,
		Work: func(n int) error { return cmp.Or(hasRoom(n), p.wait(ctx, n)) }})
	switch {
	case ctx.Err() != nil, errors.Is(err, log.ErrClosed): // the replica was deleted, or has moved
	case err != nil:
		r.logger.Error("log compaction failed", slog.Any("error", r.checkDisk("compact", l, err)))
	case done.To > done.From:
		r.logger.Info("log compacted", slog.Int64("from", int64(done.From)), slog.Int64("to", int64(done.To)),
			slog.Int64("bytes", done.Before), slog.Int64("left", done.After))
	}
}

// pace spreads work over time.
type pace struct {
	perSecond float64

	mu   sync.Mutex
	free time.Time // when what was done so far is paid for
}

func (p *pace) wait(ctx context.Context, bytes int) error {
	if p.perSecond <= 0 {
		return ctx.Err()
	}
	p.mu.Lock()
	now := time.Now()
	if p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(bytes) / p.perSecond * float64(time.Second)))
	wait := p.free.Sub(now)
	p.mu.Unlock()
	if wait < time.Millisecond {
		return ctx.Err()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait):
		return nil
	}
}
