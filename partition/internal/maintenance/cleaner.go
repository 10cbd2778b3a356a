package maintenance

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
	"github.com/barnabas-mq/barnabas/internal/ratelimit"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// CleanerConfig holds the current log.cleaner.* settings.
type CleanerConfig struct {
	Threads        int
	Every          time.Duration
	MemoryBytes    int64
	BytesPerSecond float64
}

// Clean compacts logs, the one with the largest dirty part first.
func (j *Jobs) Clean(ctx context.Context, config func() CleanerConfig) {
	j.cleaning.Store(true)
	j.toClean.Add(j.replicas.All()...)
	c := config()
	pace := &pace{}
	beat := clock.NewBeat(j.env.Clock, c.Every)
	defer beat.Stop()
	busy := map[*replica.Replica]bool{}
	var mu sync.Mutex
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
		}
		c = config()
		beat.Every(c.Every)
		beat.Next()
		pace.perSecond = c.BytesPerSecond
		j.toClean.Add(j.replicas.Active()...)
		candidates := j.toClean.Take()
		var wg sync.WaitGroup
		for range c.Threads {
			wg.Go(func() {
				for ctx.Err() == nil {
					mu.Lock()
					r, upTo := j.dirtiest(candidates, busy)
					if r != nil {
						busy[r] = true
					}
					mu.Unlock()
					if r == nil {
						return
					}
					j.compact(ctx, r, upTo, c.MemoryBytes/int64(c.Threads), pace)
					r.Touch()
				}
			})
		}
		wg.Wait()
		clear(busy) // each log once a round
	}
}

// dirtiest returns the due log with the highest dirty ratio, and the offset to compact up to.
func (j *Jobs) dirtiest(candidates []*replica.Replica, except map[*replica.Replica]bool) (best *replica.Replica, upTo id.Offset) {
	now, most := j.wall.at(j.env.Clock.Boot()), 0.0
	for _, r := range candidates {
		conf := r.Config()
		if !conf.Compacts || conf.Paused || except[r] {
			continue
		}
		l, hw := r.Compactable()
		if l == nil {
			continue
		}
		if conf.MaxLagMs != math.MaxInt64 {
			if err := l.RollOlder(now-conf.MaxLagMs, j.env.LogNow()); err != nil {
				r.Logger().Error("failed to roll the active segment for compaction", slog.Any("error", r.CheckError("roll a segment", l, err)))
				j.toClean.Add(r)
				continue
			}
		}
		hw, held := r.BackedUp(l, hw)
		if held {
			j.toClean.Add(r)
		}
		if conf.AgesByFile && conf.MinLagMs > 0 {
			hw = modifiedBefore(l, hw, compactsBefore(conf, now))
		}
		clean, dirty, since := l.Dirty(hw, compactsBefore(conf, now))
		if (conf.MinLagMs > 0 || conf.MaxLagMs != math.MaxInt64 || r.Mirror() != "") && clean < l.Size() { // it can become due without a write
			j.toClean.Add(r)
		}
		due := since >= 0 && now-since > conf.MaxLagMs
		if ratio := float64(dirty) / float64(max(clean+dirty, 1)); dirty > 0 && (due || ratio > conf.DirtyRatio) && (best == nil || ratio > most) {
			best, most, upTo = r, ratio, hw
		}
	}
	return best, upTo
}

// modifiedBefore lowers upTo to the first uncompacted segment whose file is newer than before.
func modifiedBefore(l *log.Log, upTo id.Offset, before int64) id.Offset {
	segments, err := l.Segments()
	if err != nil {
		return 0 // the next round tries again
	}
	clean, _, _ := l.Dirty(upTo, 0)
	for _, s := range segments {
		if clean -= s.Size; clean < 0 && s.ModTime > before {
			return min(upTo, s.Base)
		}
	}
	return upTo
}

// compactsBefore returns the newest compactable timestamp, or 0 for no limit.
func compactsBefore(c *replica.TopicConfig, now int64) int64 {
	if c.MinLagMs == 0 {
		return 0
	}
	return now - c.MinLagMs
}

func (j *Jobs) compact(ctx context.Context, r *replica.Replica, upTo id.Offset, memory int64, p *pace) {
	conf := r.Config()
	l, deletesTo := r.BeginCompaction()
	if l == nil {
		return
	}
	now, hasRoom := j.wall.at(j.env.Clock.Boot()), r.Dir.CompactionGuard()
	done, err := l.Compact(ctx, log.CompactRules{UpTo: upTo, WrittenBefore: compactsBefore(conf, now), Now: now, DeletesKept: conf.DeletesKeptMs, DeletesTo: deletesTo, MemoryBytes: memory,
		Work: func(n int) error { return cmp.Or(hasRoom(n), p.wait(ctx, n)) }})
	switch {
	case ctx.Err() != nil, errors.Is(err, log.ErrClosed): // the replica was deleted, or has moved
	case err != nil:
		r.Logger().Error("log compaction failed", slog.Any("error", r.CheckError("compact", l, err)))
	case done.To > done.From:
		r.Logger().Info("log compacted", slog.Int64("from", int64(done.From)), slog.Int64("to", int64(done.To)),
			slog.Int64("bytes", done.Before), slog.Int64("left", done.After))
	}
}

// pace is a blocking byte rate limiter. A rate of 0 is unlimited.
type pace struct {
	perSecond float64
	limiter   ratelimit.Limiter
}

func (p *pace) wait(ctx context.Context, bytes int) error {
	return p.limiter.Wait(ctx, float64(bytes), p.perSecond, 0)
}
