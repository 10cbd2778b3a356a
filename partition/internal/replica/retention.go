package replica

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Only the leader applies retention limits. Followers adopt the new log start offset from their
// next fetch and delete first. The leader deletes last, and then announces the offset as agreed. A
// new leader serves no consumer until its log start offset is agreed.

// RaiseLogStart deletes the records below an offset. Followers delete first, so that clients never
// see the log start offset decrease after a leader change.
func (r *Replica) RaiseLogStart(to id.Offset, why string) error {
	r.mu.Lock()
	if r.leadsLocked(-1) == nil && to > r.s.lead.start {
		r.s.lead.start, r.s.lead.why = to, why
	}
	r.wakeFollowersLocked()
	r.mu.Unlock()
	return r.deleteAgreed()
}

// LogStartTarget returns the highest offset that RaiseLogStart was given in this leader epoch.
func (r *Replica) LogStartTarget() id.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.lead.start
}

// deleteAgreed deletes what the other members of the ISR have deleted.
func (r *Replica) deleteAgreed() error {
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
	return r.CheckError("delete old segments", l, err)
}

// agreedStartLocked returns how far towards the target all electable followers have advanced their
// log start, or -1 if that is not above the leader's.
func (r *Replica) agreedStartLocked() id.Offset {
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

// startsChangedLocked resumes a pending deletion after a follower's log start or the ISR changed.
func (r *Replica) startsChangedLocked() {
	r.s.startWatch.wake()
	if r.agreedStartLocked() >= 0 {
		r.env.Go(func(context.Context) { _ = r.deleteAgreed() })
	}
}

// setLogStart raises the log start offset in the log and the checkpoint. appendMu is held.
func (r *Replica) setLogStart(l *log.Log, to id.Offset, why string) error {
	from, size := l.LogStart(), l.Size()
	err := r.advanceStart(l, to)
	if err == nil {
		r.Logger().Info("old records deleted", slog.Int64("from", int64(from)), slog.Int64("to", int64(to)), slog.Int64("bytes", size-l.Size()), slog.String("reason", why))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if max(r.s.corruptFrom+1, r.s.intactFrom) <= min(l.LogStart(), l.FirstBase()) { // the corrupt segments were deleted
		r.s.corruptFrom, r.s.intactFrom = -1, 0
	}
	return err
}

// removeDeleted removes the files of deleted segments after file.delete.delay.ms; sooner if the disk is full, or the broker stops.
func (r *Replica) removeDeleted(l *log.Log, below id.Offset) {
	delay := r.conf.Load().DeleteDelay
	r.env.Go(func(ctx context.Context) {
		due := time.NewTimer(delay)
		defer due.Stop()
		for waits := true; waits && r.Dir.Full() == nil && !r.Dir.Short(); {
			select {
			case <-ctx.Done():
				waits = false
			case <-due.C:
				waits = false
			case <-time.After(r.env.RetryFailed):
			}
		}
		if err := l.RemoveDeleted(below); err != nil {
			r.Logger().Error("failed to remove the files of deleted segments; will retry", slog.Any("error", err))
		}
	})
}

// DeleteBelow starts a DeleteRecords and returns the target offset. An offset of -1 requests the
// high watermark.
func (r *Replica) DeleteBelow(ctx context.Context, offset id.Offset) (id.Offset, error) {
	r.mu.Lock()
	err := r.leadsLocked(-1)
	epoch, hw := r.s.epoch, r.s.hw
	if err == nil {
		_, err = r.visibleLocked(hw)
	}
	r.mu.Unlock()
	switch {
	case err != nil:
		return 0, err
	case r.Mirror() != "":
		return 0, fmt.Errorf("%w: %s is mirrored: delete the records at the source", errcode.ErrPolicyViolation, r)
	case r.conf.Load().Compacts && !r.conf.Load().Deletes:
		return 0, fmt.Errorf("%w: cleanup.policy of %s is compact", errcode.ErrPolicyViolation, r.ID.Topic)
	case offset == -1:
		offset = hw
	case offset < 0 || offset > hw:
		return 0, fmt.Errorf("%w: the high watermark of %s is %d, cannot delete up to offset %d", errcode.ErrOffsetOutOfRange, r, hw, offset)
	}
	return offset, r.Delete(ctx, epoch, Deletion{To: offset, Reason: "DeleteRecords request"})
}

// LowWatermark returns the lowest log start offset of the live and in-sync replicas.
func (r *Replica) LowWatermark() (id.Offset, error) {
	r.appendMu.Lock() // wait for a running change to be checkpointed
	defer r.appendMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.leadsLocked(-1); err != nil {
		return 0, err
	}
	leader := r.leaderLocked(0)
	return min(leader.LowWatermark(r.TopicID, r.ID.Partition), r.ClientStart(leader.Start)), nil
}

// Compactable returns the log and the offset below which it may be compacted, or nil if it must be left alone.
func (r *Replica) Compactable() (*log.Log, id.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.corruptFrom >= 0 || r.s.role != Following && r.leadsLocked(-1) != nil {
		return nil, 0
	}
	if p := r.MirrorCheckpoint(); p != nil { // a failover may remove the later records
		return r.s.log, min(r.s.hw, id.Offset(p.Stable))
	}
	return r.s.log, r.s.hw
}

// BeginCompaction returns the log, if it is open, and the offset below which tombstones and markers may be removed.
func (r *Replica) BeginCompaction() (*log.Log, id.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.s.role == Leading {
		return r.s.log, new(r.leaderLocked(0)).DeletesTo()
	}
	return r.s.log, log.All
}
