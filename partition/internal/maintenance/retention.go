// Package maintenance runs the background work on logs: retention, compaction, scrubbing, moves between directories and deletion.
package maintenance

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Jobs are retention, compaction and scrubbing. Each runs on a goroutine of its own.
type Jobs struct {
	env      *env.Env
	replicas *replica.Set
	wall     wall
	damaged  task.Signal
}

// NewJobs starts nothing.
func NewJobs(e *env.Env, replicas *replica.Set) *Jobs {
	j := &Jobs{env: e, replicas: replicas, damaged: task.NewSignal()}
	j.wall.begin(e.Clock)
	return j
}

// ObserveClock records the Raft leader's wall clock, in milliseconds.
func (j *Jobs) ObserveClock(ms int64) { j.wall.heard(ms, j.env.Clock.Boot()) }

// FoundCorruption makes the scrubber checkpoint the position of corrupt data.
func (j *Jobs) FoundCorruption() { j.damaged.Notify() }

// Retain deletes old segments of all partitions that are led here, time and again.
func (j *Jobs) Retain(ctx context.Context, interval time.Duration) {
	for range task.Ticks(ctx, j.env.Clock, interval) {
		j.wall.watch(j.env.Clock.Now().UnixMilli(), j.env.Clock.Boot(), j.env.Log)
		for _, r := range j.replicas.All() {
			if ctx.Err() != nil {
				return
			}
			if err := deleteOld(r, j.wall.at(j.env.Clock.Boot())); err != nil {
				r.Logger().Error("failed to delete expired segments", slog.Any("error", err))
			}
		}
	}
}

// deleteOld deletes what retention does not keep: whole segments below the high watermark, from the oldest on. now is in milliseconds.
func deleteOld(r *replica.Replica, now int64) error {
	snapshot, err := r.BeginRead(-1, false)
	l, hw, conf := snapshot.Log, snapshot.HighWatermark, r.Config()
	if err != nil || !conf.Deletes || conf.RetentionMs < 0 && conf.RetentionBytes < 0 {
		return nil
	}
	//plant:deleted-above hw++
	segments, err := l.Segments()
	if err != nil {
		return r.CheckError("list segments", l, err)
	}
	size, start := int64(0), l.LogStart()
	for _, s := range segments {
		size += s.Size
	}
	to, gone, why := start, int64(0), ""
	for i, s := range segments {
		if s.Size == 0 {
			continue // the newest one, or one whose file was lost: it goes with the next
		}
		end := l.LogEnd()
		if i+1 < len(segments) {
			end = segments[i+1].Base
		}
		reason := tooOld(conf, l, s, now)
		if reason == "" && conf.RetentionBytes >= 0 && size-gone-s.Size >= conf.RetentionBytes {
			reason = fmt.Sprintf("the partition has %d bytes, retention.bytes is %d", size, conf.RetentionBytes)
		}
		if reason == "" || end > hw {
			break
		}
		to, gone, why = end, gone+s.Size, reason
	}
	if to == start {
		return nil
	}
	return r.RaiseLogStart(to, why)
}

// tooOld says why a segment is past retention.ms; "" if it is not. What counts is its newest record. One without a timestamp, or with one of the
// Progress, counts by when the file was last written. Old producers write such records, perhaps long after another one wrote the newest timestamp.
func tooOld(c *replica.TopicConfig, l *log.Log, s log.SegmentInfo, now int64) string {
	past := func(ms int64) bool { return c.RetentionMs >= 0 && now-ms > c.RetentionMs }
	newest, what := s.MaxTimestamp, "the segment's newest timestamp is"
	if newest == record.NoTimestamp || newest > now || past(newest) && !past(s.ModTime) && l.HasUntimed(s.Base) {
		newest, what = s.ModTime, "the segment was last modified at"
	}
	if !past(newest) {
		return ""
	}
	return fmt.Sprintf("%s %s, retention.ms is %d", what, time.UnixMilli(newest).UTC().Format(time.RFC3339), c.RetentionMs)
}
