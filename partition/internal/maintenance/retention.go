// Package maintenance runs the background work on logs: retention, compaction and scrubbing (Jobs),
// moves between directories (Mover, DirReporter) and deletion (Deleter).
//
// Retention and compaction touch only records below the high watermark, and logs unknown to the
// metadata are kept. Each job has its own goroutine; logs are closed and discarded only on the
// reconciler's.
//
// The reconciler is the goroutine of package partition that opens and closes replicas. Scrubbing
// rereads logs to find corruption. A kept log belongs to a deleted topic that can still be
// undeleted. A directory that is set aside was renamed and left for the operator. Boot time is
// monotonic time since the machine booted, and a level is the cluster's feature level.
package maintenance

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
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
	wall     retentionClock
	damaged  task.Signal

	// The replicas that each job has to look at in its next round.
	toRetain, toClean, toExpire task.Pending[*replica.Replica]
	cleaning                    atomic.Bool // Clean runs
}

// NewJobs starts nothing.
func NewJobs(e *env.Env, replicas *replica.Set) *Jobs {
	j := &Jobs{env: e, replicas: replicas, damaged: task.NewSignal()}
	j.wall.begin(e.Clock)
	return j
}

// ObserveClock records the Raft leader's wall clock, in milliseconds.
func (j *Jobs) ObserveClock(ms int64) { j.wall.observeLeader(ms, j.env.Clock.Boot()) }

// FoundCorruption makes the scrubber checkpoint the position of corrupt data.
func (j *Jobs) FoundCorruption() { j.damaged.Notify() }

// Changed queues replicas whose log, role or configuration may have changed. Others are not visited until something in them is due.
func (j *Jobs) Changed(replicas []*replica.Replica) {
	j.toRetain.Add(replicas...)
	j.toExpire.Add(replicas...)
	if j.cleaning.Load() {
		j.toClean.Add(replicas...)
	}
}

// ExpireProducers forgets the producers last seen before a time.
func (j *Jobs) ExpireProducers(before int64) {
	for _, r := range j.toExpire.Take() {
		if st := r.Status(); st.Log != nil && st.Role != replica.Closed {
			if st.Log.ExpireProducers(before); len(st.Log.Producers()) > 0 {
				j.toExpire.Add(r)
			}
		}
	}
}

// never is the expiry time of a log that only a change can make deletable.
const never int64 = math.MaxInt64

// Retain deletes the expired segments of the partitions that this broker leads.
func (j *Jobs) Retain(ctx context.Context, interval time.Duration) {
	expiries, earliest := map[*replica.Replica]int64{}, never
	for range task.Ticks(ctx, j.env.Clock, interval) {
		j.wall.watch(j.env.Clock.Now().UnixMilli(), j.env.Clock.Boot(), j.env.Log)
		now := j.wall.at(j.env.Clock.Boot())
		if now >= earliest {
			earliest = never
			for r, at := range expiries {
				if now >= at {
					j.toRetain.Add(r)
				} else {
					earliest = min(earliest, at)
				}
			}
		}
		j.toRetain.Add(j.replicas.Active()...)
		for _, r := range j.toRetain.Take() {
			if ctx.Err() != nil {
				return
			}
			next, err := deleteOld(r, now)
			if err != nil {
				r.Logger().Error("failed to delete expired segments", slog.Any("error", err))
			}
			if expiries[r], earliest = next, min(earliest, next); next == never {
				delete(expiries, r)
			}
		}
	}
}

// expiry is the earliest time at which tooOld may become true for a segment.
func expiry(c *replica.TopicConfig, s log.SegmentInfo, now int64) int64 {
	next := never
	for _, from := range []int64{s.MaxTimestamp, s.ModTime} {
		if at := from + c.RetentionMs; c.RetentionMs >= 0 && at >= now { // an overflow is negative
			next = min(next, at)
		}
	}
	return next
}

// deleteOld deletes expired segments below the high watermark, oldest first. It returns when to
// check again.
// Times are in milliseconds.
func deleteOld(r *replica.Replica, now int64) (next int64, err error) {
	snapshot, err := r.BeginRead(-1, false)
	if err != nil || r.Config().Paused {
		return never, nil
	}
	e, next, err := expired(snapshot, r.Config(), now)
	if err != nil || e.To == e.From {
		return next, err
	}
	return now, r.RaiseLogStart(e.To, e.Reason)
}

// Expired is the range of offsets [From, To) that retention does not keep.
type Expired struct {
	From, To id.Offset
	Bytes    int64
	Reason   string
}

// Preview returns what retention would delete from a log now, even if it is paused.
func (j *Jobs) Preview(snapshot replica.Snapshot, conf *replica.TopicConfig) (Expired, error) {
	e, _, err := expired(snapshot, conf, j.wall.at(j.env.Clock.Boot()))
	return e, err
}

// expired also returns the time at which the result may change.
func expired(snapshot replica.Snapshot, conf *replica.TopicConfig, now int64) (_ Expired, next int64, err error) {
	r, l, hw := snapshot.Replica, snapshot.Log, snapshot.HighWatermark
	if !conf.Deletes || conf.RetentionMs < 0 && conf.RetentionBytes < 0 || r.Mirror() != "" {
		return Expired{}, never, nil
	}
	//plant:deleted-above hw++
	segments, err := l.Segments()
	if err != nil {
		return Expired{}, now, r.CheckError("list segments", l, err)
	}
	size, start := int64(0), l.LogStart()
	for _, s := range segments {
		size += s.Size
	}
	to, gone, why, next := start, int64(0), "", never
	for i, s := range segments {
		if s.Size == 0 {
			continue // empty: the active segment, or a lost file that is deleted with the next segment
		}
		end := l.LogEnd()
		if i+1 < len(segments) {
			end = segments[i+1].Base
		}
		reason := tooOld(conf, l, s, now)
		if reason == "" && conf.RetentionBytes >= 0 && size-gone-s.Size >= conf.RetentionBytes {
			reason = fmt.Sprintf("the partition has %d bytes, retention.bytes is %d", size, conf.RetentionBytes)
		}
		if reason == "" && s.MaxTimestamp > now && conf.RetentionMs >= 0 && now-s.ModTime > conf.RetentionMs {
			r.Logger().Warn("a future timestamp keeps a segment from expiring; delete its records or set retention.bytes",
				slog.Int64("segment", int64(s.Base)), slog.Int64("timestamp", s.MaxTimestamp))
		}
		if reason == "" || end > hw {
			next = expiry(conf, s, now) // a higher high watermark counts as a change
			break
		}
		to, gone, why = end, gone+s.Size, reason
	}
	return Expired{start, to, gone, why}, next, nil
}

// tooOld returns why a segment is past retention.ms, or "". As in Kafka, its largest timestamp
// decides, even one in the future. If it has records without a timestamp, or the topic has an old
// message format, the file must be that old too.
func tooOld(c *replica.TopicConfig, l *log.Log, s log.SegmentInfo, now int64) string {
	past := func(ms int64) bool { return c.RetentionMs >= 0 && now-ms > c.RetentionMs }
	newest, what := s.MaxTimestamp, "the segment's newest timestamp is"
	if newest == record.NoTimestamp || past(newest) && !past(s.ModTime) && (c.AgesByFile || l.HasUntimed(s.Base)) {
		newest, what = s.ModTime, "the segment was last modified at"
	}
	if !past(newest) {
		return ""
	}
	return fmt.Sprintf("%s %s, retention.ms is %d", what, time.UnixMilli(newest).UTC().Format(time.RFC3339), c.RetentionMs)
}
