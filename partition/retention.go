package partition

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Retention. The leader alone decides what is too old or too much. Followers take the new log start over with their next fetch, and delete what is
// below; the leader does so last, and tells them that the start is agreed. A new leader serves no consumer until its log start is agreed.

// retain deletes old segments of all partitions that are led here, time and again.
func (m *Manager) retain(ctx context.Context) {
	beat := clock.NewBeat(m.deps.Clock, m.cfg.RetentionCheck)
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		m.wall.watch(m.deps.Clock.Now().UnixMilli(), m.deps.Clock.Boot(), m.log)
		for _, r := range m.all() {
			if ctx.Err() != nil {
				return
			}
			if err := r.deleteOld(m.wall.at(m.deps.Clock.Boot())); err != nil {
				r.logger.Error("failed to delete expired segments", slog.Any("error", err))
			}
		}
	}
}

// deleteOld deletes what retention does not keep: whole segments below the high watermark, from the oldest on. now is in milliseconds.
func (r *replica) deleteOld(now int64) error {
	r.mu.Lock()
	leads := r.leadsLocked(-1) == nil
	l, hw := r.s.log, r.s.hw
	r.mu.Unlock()
	conf := r.conf.Load()
	if !leads || !conf.deletes || conf.retentionMs < 0 && conf.retentionBytes < 0 {
		return nil
	}
	//plant:deleted-above hw++
	segments, err := l.Segments()
	if err != nil {
		return r.checkDisk("list segments", l, err)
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
		reason := conf.tooOld(l, s, now)
		if reason == "" && conf.retentionBytes >= 0 && size-gone-s.Size >= conf.retentionBytes {
			reason = fmt.Sprintf("the partition has %d bytes, retention.bytes is %d", size, conf.retentionBytes)
		}
		if reason == "" || end > hw {
			break
		}
		to, gone, why = end, gone+s.Size, reason
	}
	if to == start {
		return nil
	}
	return r.raiseLogStart(to, why)
}

// tooOld says why a segment is past retention.ms; "" if it is not. What counts is its newest record. One without a timestamp, or with one of the
// future, counts by when the file was last written. Old producers write such records, perhaps long after another one wrote the newest timestamp.
func (c *topicConfig) tooOld(l *log.Log, s log.SegmentInfo, now int64) string {
	past := func(ms int64) bool { return c.retentionMs >= 0 && now-ms > c.retentionMs }
	newest, what := s.MaxTimestamp, "the segment's newest timestamp is"
	if newest == record.NoTimestamp || newest > now || past(newest) && !past(s.ModTime) && l.HasUntimed(s.Base) {
		newest, what = s.ModTime, "the segment was last modified at"
	}
	if !past(newest) {
		return ""
	}
	return fmt.Sprintf("%s %s, retention.ms is %d", what, time.UnixMilli(newest).UTC().Format(time.RFC3339), c.retentionMs)
}

// raiseLogStart deletes everything below an offset, on the followers first. So no later leader's log starts lower than this leader has shown.
func (r *replica) raiseLogStart(to id.Offset, why string) error {
	r.mu.Lock()
	if r.leadsLocked(-1) == nil && to > r.s.lead.start {
		r.s.lead.start, r.s.lead.why = to, why
	}
	r.s.endWatch.wake()
	r.mu.Unlock()
	return r.deleteAgreed()
}

// deleteAgreed deletes what the other members of the ISR have deleted.
func (r *replica) deleteAgreed() error {
	r.appendMu.Lock()
	r.mu.Lock()
	l, to, why := r.s.log, r.agreedStartLocked(), r.s.lead.why
	r.mu.Unlock()
	var err error
	if to >= 0 {
		err = r.setLogStart(l, to, why)
	}
	r.appendMu.Unlock()
	r.mu.Lock()
	r.advanceLocked()
	r.s.startWatch.wake()
	r.mu.Unlock()
	return r.checkDisk("delete old segments", l, err)
}

// agreedStartLocked is where the log is to begin by the leader's wish and every other member of the ISR has it begin; -1: where it does.
func (r *replica) agreedStartLocked() id.Offset {
	if r.leadsLocked(-1) != nil {
		return -1
	}
	leader := r.leaderLocked(0)
	to := leader.CommonStart(r.s.lead.start)
	if to <= r.s.log.LogStart() {
		return -1
	}
	return to
}

// startsChangedLocked: a follower has raised its log start, or the ISR is another.
func (r *replica) startsChangedLocked() {
	r.s.startWatch.wake()
	if r.agreedStartLocked() >= 0 {
		r.m.spawn(func(context.Context) { _ = r.deleteAgreed() })
	}
}

// setLogStart raises the log start where it is remembered: in the log, and for the case that it is wounded. appendMu is held.
func (r *replica) setLogStart(l *log.Log, to id.Offset, why string) error {
	from, size := l.LogStart(), l.Size()
	err := r.beginAt(l, to)
	if l.Size() < size {
		r.removeDeleted(l, l.FirstBase())
	}
	if err == nil {
		r.logger.Info("old records deleted", slog.Int64("from", int64(from)), slog.Int64("to", int64(to)), slog.Int64("bytes", size-l.Size()), slog.String("reason", why))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if max(r.s.damagedAt+1, r.s.soundFrom) <= min(l.LogStart(), l.FirstBase()) { // damage has gone with its segment
		r.s.damagedAt, r.s.soundFrom = -1, 0
	}
	return err
}

// removeDeleted removes the files of deleted segments after file.delete.delay.ms; sooner if the disk is full, or the broker stops.
func (r *replica) removeDeleted(l *log.Log, below id.Offset) {
	delay := r.conf.Load().deleteDelay
	r.m.spawn(func(ctx context.Context) {
		due := time.NewTimer(delay)
		defer due.Stop()
		for waits := true; waits && r.disk.Full() == nil; {
			select {
			case <-ctx.Done():
				waits = false
			case <-due.C:
				waits = false
			case <-time.After(r.m.cfg.RetryFailed):
			}
		}
		if err := l.RemoveDeleted(below); err != nil {
			r.logger.Error("failed to remove the files of deleted segments; will retry", slog.Any("error", err))
		}
	})
}

// wall is the wall time that records age by. Deleting needs more care than showing a time: it is the earlier of what this machine's clock said at
// the start and what the Raft leader's said with its last entry, each gone on by the time since. So no jump of one clock deletes anything early. But the clock may
// have been wrong at the start, and set right since: its new time counts when it has kept to it, and agreed with the Raft leader's clock, for jumpCounts.
type wall struct {
	own     atomic.Pointer[reading]
	cluster atomic.Pointer[reading]
	jumped  *reading // where own has jumped to, and when; nil: nowhere. Only watch touches it.
}

const (
	jumpCounts = time.Hour
	jumpLeast  = time.Minute // less is no jump
)

func (w *wall) begin(c clock.Clock) { w.own.Store(&reading{c.Now().UnixMilli(), c.Boot()}) }

// watch is called now and then with what this machine's clock says.
func (w *wall) watch(now int64, boot time.Duration, logger *slog.Logger) {
	off := func(r *reading) time.Duration { return time.Duration(now-r.at(boot)) * time.Millisecond }
	apart := func(r *reading) bool { return r != nil && off(r).Abs() >= jumpLeast }
	own := w.own.Load()
	switch {
	case !apart(own) || apart(w.cluster.Load()):
		w.jumped = nil
	case w.jumped == nil || apart(w.jumped):
		w.jumped = &reading{now, boot}
		logger.Warn("system clock jumped; retention will use the new time if it remains stable, so correct the clock if it is wrong",
			slog.Duration("by", off(own)), slog.Duration("in", jumpCounts))
	case boot-w.jumped.boot >= jumpCounts:
		logger.Info("retention now uses the changed system clock", slog.Duration("jumpedBy", off(own)))
		w.own.Store(&reading{now, boot})
		w.jumped = nil
	}
}

// reading is a wall clock at a Boot time.
type reading struct {
	ms   int64
	boot time.Duration
}

func (r *reading) at(boot time.Duration) int64 { return r.ms + (boot - r.boot).Milliseconds() }

// heard notes the Raft leader's clock as an entry shows it.
func (w *wall) heard(ms int64, boot time.Duration) {
	if old := w.cluster.Load(); old == nil || old.ms != ms {
		w.cluster.Store(&reading{ms, boot})
	}
}

func (w *wall) at(boot time.Duration) int64 {
	now := w.own.Load().at(boot)
	if cluster := w.cluster.Load(); cluster != nil {
		now = min(now, cluster.at(boot))
	}
	return now
}

// DeleteItem asks that a partition begins at Offset; -1: at the high watermark.
type DeleteItem struct {
	Topic     string
	Partition int32
	Offset    id.Offset
}

// DeleteResult answers it with the log start, or -1 and an error.
type DeleteResult struct {
	LogStart id.Offset
	Err      error
}

// DeleteRecords deletes everything below the given offsets (DeleteRecords), and waits until each live replica has done it, at most for
// timeout. Errors: ErrUnknownTopicOrPartition, ErrNotLeader,
// ErrOffsetOutOfRange above the high watermark, ErrPolicyViolation for a topic that is only compacted, ErrRequestTimedOut, ErrStorage.
func (m *Manager) DeleteRecords(ctx context.Context, items []DeleteItem, timeout time.Duration) []DeleteResult {
	out := make([]DeleteResult, len(items))
	p := parked{wait: timeout}
	defer p.end()
	waits := make([]*replica, len(items))
	for i, it := range items {
		r, err := m.replica(it.Topic, it.Partition)
		if err == nil {
			items[i].Offset, err = r.deleteBelow(it.Offset)
		}
		if err != nil {
			out[i] = DeleteResult{-1, err}
			continue
		}
		waits[i] = r
		p.watch(r, &r.s.startWatch)
	}
	for {
		left := 0
		for i, r := range waits {
			if r == nil {
				continue
			}
			start, err := r.start()
			switch {
			case err != nil:
				out[i], waits[i] = DeleteResult{-1, err}, nil
			case start >= items[i].Offset:
				out[i], waits[i] = DeleteResult{start, nil}, nil
			case p.over:
				out[i] = DeleteResult{-1, fmt.Errorf("%w: the low watermark of %s is still %d: a live replica has not completed the deletion", ErrRequestTimedOut, r, start)}
			default:
				left++
			}
		}
		if left == 0 || !p.sleep(ctx, parkedForEvent) {
			return out
		}
	}
}

// deleteBelow raises the log start, and returns what it is to be.
func (r *replica) deleteBelow(offset id.Offset) (id.Offset, error) {
	r.mu.Lock()
	err := r.leadsLocked(-1)
	l, hw := r.s.log, r.s.hw
	if err == nil {
		_, err = r.shownLocked(hw)
	}
	r.mu.Unlock()
	switch {
	case err != nil:
		return 0, err
	case r.conf.Load().compacts && !r.conf.Load().deletes:
		return 0, fmt.Errorf("%w: cleanup.policy of %s is compact", ErrPolicyViolation, r.tp.Topic)
	case offset == -1:
		offset = hw
	case offset < 0 || offset > hw:
		return 0, fmt.Errorf("%w: the high watermark of %s is %d, cannot delete up to offset %d", ErrOffsetOutOfRange, r, hw, offset)
	}
	if offset > l.LogStart() {
		return offset, r.raiseLogStart(offset, "DeleteRecords request")
	}
	return offset, nil
}

// start is where the log begins at all replicas that are live or in sync. The leader's begins there after those in sync.
func (r *replica) start() (id.Offset, error) {
	r.appendMu.Lock() // whoever raises the start holds it until the file of log ends has it too
	defer r.appendMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.leadsLocked(-1); err != nil {
		return 0, err
	}
	leader := r.leaderLocked(0)
	return leader.LowWatermark(r.topicID, r.tp.Partition), nil
}
