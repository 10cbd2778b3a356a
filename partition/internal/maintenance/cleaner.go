package maintenance

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Every replica compacts its own log. Once per log.cleaner.backoff.ms a pass visits the replicas in
// Jobs.toClean, which are those that have changed and those that time alone can make due.
//
// A backup that missed a tombstone would have to upload the partition again, so compaction is held below the
// offset that Backup.CompactionLimit returns. If that keeps a due log waiting, the cleaner requests a recovery point,
// and runs another pass as soon as it exists.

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
	var point <-chan struct{} // nil unless a requested recovery point is outstanding
	for {
		mayRequest := false // at most one point is requested per beat
		select {
		case <-ctx.Done():
			return
		case <-point:
			point = nil
		case <-beat.C:
			c = config()
			beat.Every(c.Every)
			beat.Next()
			mayRequest = point == nil && j.env.RequestPoint != nil
		}
		pace.perSecond = c.BytesPerSecond
		if needsPoint := j.cleanDue(ctx, c, pace); needsPoint && mayRequest {
			point = j.requestPoint(ctx)
		}
	}
}

// cleanerPass is the state that the cleaner's threads share while they compact each due log once.
type cleanerPass struct {
	mu         sync.Mutex
	candidates []*replica.Replica
	taken      map[*replica.Replica]bool
	needsPoint bool // compaction is due for records that are not backed up
}

// cleanDue runs one pass, and reports whether a recovery point would allow more compaction.
func (j *Jobs) cleanDue(ctx context.Context, c CleanerConfig, pace *pace) (needsPoint bool) {
	j.forgetObsoleteFailures()
	j.toClean.Add(j.replicas.Active()...)
	pass := &cleanerPass{candidates: j.toClean.Take(), taken: map[*replica.Replica]bool{}}
	var wg sync.WaitGroup
	for range c.Threads {
		wg.Go(func() {
			for ctx.Err() == nil {
				r, upTo := j.takeDirtiest(pass)
				if r == nil {
					return
				}
				j.compact(ctx, r, upTo, c.MemoryBytes/int64(c.Threads), pace)
				r.Touch()
			}
		})
	}
	wg.Wait()
	return pass.needsPoint
}

// takeDirtiest returns the due log with the highest dirty ratio, and the offset to compact up to.
// It marks that log as taken. It also rolls active segments that are older than max.compaction.lag.ms, and
// queues the replicas that the next pass must visit again.
func (j *Jobs) takeDirtiest(pass *cleanerPass) (best *replica.Replica, upTo id.Offset) {
	pass.mu.Lock()
	defer pass.mu.Unlock()
	now, most := j.confirmedNow(), 0.0
	for _, r := range pass.candidates {
		conf := r.Config()
		if !conf.Compacts || conf.Paused || pass.taken[r] {
			continue
		}
		l, hw := r.Compactable()
		if l == nil {
			continue
		}
		if conf.MaxLagMs != math.MaxInt64 {
			if err := l.RollOlder(now-conf.MaxLagMs, j.env.LogNow()); err != nil {
				r.Logger().Error("failed to roll the active segment for compaction",
					slog.Any("error", r.Faults.Check("roll a segment", l, err)))
				j.toClean.Add(r)
				continue
			}
		}
		backedUp, held := r.Backup.CompactionLimit(l, hw)
		allowed := j.measureCleanable(l, conf, backedUp, now)
		if held {
			j.toClean.Add(r)
			if all := j.measureCleanable(l, conf, hw, now); all.due && all.dirty > allowed.dirty {
				pass.needsPoint = true
			}
		}
		canBecomeDueWithoutWrite := conf.MinLagMs > 0 || conf.MaxLagMs != math.MaxInt64 || r.Meta.Mirror() != ""
		if canBecomeDueWithoutWrite && allowed.clean < l.Size() {
			j.toClean.Add(r)
		}
		if !allowed.due {
			j.failed.forget(r)
		}
		if allowed.due && (best == nil || allowed.ratio > most) {
			best, most, upTo = r, allowed.ratio, allowed.upTo
		}
	}
	if best != nil {
		pass.taken[best] = true
	}
	return best, upTo
}

// cleanable describes the part of a log that may be compacted.
type cleanable struct {
	upTo         id.Offset
	clean, dirty int64 // bytes
	ratio        float64
	due          bool
}

func (j *Jobs) measureCleanable(l *log.Log, conf *replica.TopicConfig, upTo id.Offset, now int64) cleanable {
	if conf.AgesByFile && conf.MinLagMs > 0 {
		upTo = j.modifiedBefore(l, upTo, compactsBefore(conf, now))
	}
	clean, dirty, since := l.Cleaner().Dirty(upTo, compactsBefore(conf, now))
	ratio := float64(dirty) / float64(max(clean+dirty, 1))
	overdue := since >= 0 && now-since > conf.MaxLagMs
	return cleanable{upTo, clean, dirty, ratio, dirty > 0 && (overdue || ratio > conf.DirtyRatio)}
}

// modifiedBefore lowers upTo to the first uncompacted segment whose file is newer than before.
func (j *Jobs) modifiedBefore(l *log.Log, upTo id.Offset, before int64) id.Offset {
	segments, err := j.segments(l)
	if err != nil {
		return 0 // the next round tries again
	}
	clean, _, _ := l.Cleaner().Dirty(upTo, 0)
	for _, s := range segments {
		// clean falls below 0 at the first segment that is not entirely compacted.
		clean -= s.Size
		if clean < 0 && s.ModTime > before {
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
	return max(now-c.MinLagMs, noDate)
}

func (j *Jobs) compact(ctx context.Context, r *replica.Replica, upTo id.Offset, memory int64, p *pace) {
	conf := r.Config()
	l, deletesTo := r.BeginCompaction()
	if l == nil {
		return
	}
	today := j.env.Date.Status()
	now := reachedMs(today)
	// hasRoom aborts the compaction well before it would fill the disk.
	hasRoom := r.Dir.CompactionGuard()
	deletesKept := conf.DeletesKeptMs
	if !today.Exact { // now may be far behind, so a later compaction starts the retention period of the tombstones
		deletesKept = math.MaxInt64
	}
	// Without a configured rate, a yielder pauses the compaction while producers wait for the disk.
	throttle := p.wait
	if configured := p.perSecond > 0; !configured && !r.Dir.Short() {
		throttle = newYielder(&j.env.Pressure).wait
	}
	done, err := l.Cleaner().Compact(ctx, log.CompactRules{
		UpTo:          upTo,
		WrittenBefore: compactsBefore(conf, now),
		Now:           now,
		DeletesKept:   deletesKept,
		DeletesTo:     deletesTo,
		MemoryBytes:   memory,
		Work:          func(n int) error { return cmp.Or(hasRoom(n), throttle(ctx, n)) },
	})
	j.toDescribe[r.Dir.Number].Add(r)
	switch {
	case ctx.Err() != nil, errors.Is(err, log.ErrClosed): // the replica was deleted, or has moved
	case err != nil:
		err = r.Faults.Check("compact", l, err)
		j.failed.add(r, err)
		r.Logger().Error("log compaction failed", slog.Any("error", err))
	case done.To > done.From:
		j.failed.forget(r)
		r.Logger().Info("log compacted", slog.Int64("from", int64(done.From)), slog.Int64("to", int64(done.To)),
			slog.Int64("bytes", done.Before), slog.Int64("left", done.After))
	}
}
