package replica

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Retention deletes the start of a replica's log, for retention limits, eviction and DeleteRecords. It changes the
// log under Replica.appendMu.
//
// Only the leader decides on a deletion. Followers adopt the new log start offset from their
// next fetch and delete first. The leader deletes last, and then announces the offset as agreed. A
// new leader serves no consumer until its log start offset is agreed.
//
// The offset that the leader is working towards is its target (logstart.go). RaiseLogStart sets it, and
// deleteAgreed runs again whenever the followers' log start offsets or the ISR change.
type Retention struct{ r *Replica }

// RaiseLogStart deletes the records below an offset. Followers delete first, so that clients never
// see the log start offset decrease after a leader change.
func (rt *Retention) RaiseLogStart(to id.Offset, why string) error {
	r := rt.r
	r.mu.Lock()
	if r.lead.leads(-1) == nil {
		r.logStart.raise(to, why)
	}
	r.lead.followers.wake()
	r.mu.Unlock()
	return rt.deleteAgreed()
}

// Target returns the highest offset that RaiseLogStart was given in this leader epoch.
func (rt *Retention) Target() id.Offset {
	r := rt.r
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logStart.target
}

// deleteAgreed deletes what the other members of the ISR have deleted.
func (rt *Retention) deleteAgreed() error {
	r := rt.r
	r.appendMu.Lock()
	r.mu.Lock()
	l := r.store.log
	to := r.lead.agreedStart()
	why := r.logStart.why
	r.mu.Unlock()
	var err error
	if to >= 0 {
		err = rt.setLogStart(l, to, why)
	}
	r.appendMu.Unlock()
	r.mu.Lock()
	r.lead.advance()
	r.watch.start.wake()
	r.mu.Unlock()
	return r.Faults.Check("delete old segments", l, err)
}

// agreedStart returns how far towards the target all electable followers have advanced their
// log start, or -1 if that is not above the leader's.
func (ld *leadership) agreedStart() id.Offset {
	if ld.leads(-1) != nil {
		return -1
	}
	leader := ld.input(0)
	to := leader.CommonStart(ld.logStart.target)
	if to <= ld.store.log.LogStart() {
		return -1
	}
	return to
}

// startsChanged resumes a pending deletion after a follower's log start or the ISR changed.
func (ld *leadership) startsChanged() {
	ld.watch.start.wake()
	if ld.agreedStart() >= 0 {
		ld.startDeletion()
	}
}

// setLogStart raises the log start offset in the log and the checkpoint. appendMu is held.
func (rt *Retention) setLogStart(l *log.Log, to id.Offset, why string) error {
	r := rt.r
	from := l.LogStart()
	size := l.Size()
	err := r.store.advanceStart(l, to)
	if err == nil {
		r.Logger().Info("old records deleted", slog.Int64("from", int64(from)), slog.Int64("to", int64(to)),
			slog.Int64("bytes", size-l.Size()), slog.String("reason", why))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.integrity.deletedBelow(min(l.LogStart(), l.FirstBase()))
	r.watch.hw.wake()
	return err
}

// removeDeleted removes the files of deleted segments after file.delete.delay.ms; sooner if the disk is
// full, or the broker stops.
func (st *storage) removeDeleted(l *log.Log, below id.Offset) {
	delay := st.meta.Config().DeleteDelay
	st.env.Go(func(ctx context.Context) {
		due := time.NewTimer(delay)
		defer due.Stop()
		needsSpace := func() bool { return st.dir.Full() != nil || st.dir.Short() }
		for waits := true; waits && !needsSpace(); {
			select {
			case <-ctx.Done():
				waits = false
			case <-due.C:
				waits = false
			case <-time.After(st.env.RetryFailed):
			}
		}
		err := l.Retention().RemoveDeleted(below)
		if err != nil {
			st.meta.logger().Error("failed to remove the files of deleted segments; will retry", slog.Any("error", err))
		}
		st.mu.Lock()
		defer st.mu.Unlock()
		st.watch.touch() // the removal has invalidated the log's saved description
	})
}

// DeleteBelow starts a DeleteRecords and returns the target offset. An offset of -1 requests the
// high watermark.
func (rt *Retention) DeleteBelow(ctx context.Context, offset id.Offset) (id.Offset, error) {
	r := rt.r
	r.mu.Lock()
	err := r.lead.leads(-1)
	epoch := r.lead.epoch
	hw := r.store.hw
	if err == nil {
		_, err = r.lead.visible(hw, r.env.Clock.Boot())
	}
	r.mu.Unlock()
	switch {
	case err != nil:
		return 0, err
	case r.Meta.Mirror() != "":
		return 0, fmt.Errorf("%w: %s is mirrored: delete the records at the source", errcode.ErrPolicyViolation, r)
	case r.Config().Compacts && !r.Config().Deletes:
		return 0, fmt.Errorf("%w: cleanup.policy of %s is compact", errcode.ErrPolicyViolation, r.ID.Topic)
	case offset == -1:
		offset = hw
	case offset < 0 || offset > hw:
		return 0, fmt.Errorf("%w: the high watermark of %s is %d, cannot delete up to offset %d",
			errcode.ErrOffsetOutOfRange, r, hw, offset)
	}
	return offset, rt.Delete(ctx, epoch, Deletion{To: offset, Reason: "DeleteRecords request"})
}

// LowWatermark returns the lowest log start offset of the live and in-sync replicas.
func (rt *Retention) LowWatermark() (id.Offset, error) {
	r := rt.r
	r.appendMu.Lock() // wait for a running change to be checkpointed
	defer r.appendMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.lead.leads(-1); err != nil {
		return 0, err
	}
	leader := r.lead.input(0)
	return min(leader.LowWatermark(r.TopicID, r.ID.Partition), r.Meta.ClientStart(leader.Start)), nil
}

// Deletion is a new log start offset for both tiers.
type Deletion struct {
	To     id.Offset
	Reason string
	// RemoteBytes, if known, is how much the tier row shrinks if it still starts at From.
	From        id.Offset
	RemoteBytes int64
}

// Delete carries out a deletion that was decided in a leader epoch.
func (rt *Retention) Delete(ctx context.Context, epoch id.LeaderEpoch, d Deletion) error {
	if err := rt.r.tiering.delete(ctx, epoch, d); err != nil {
		return err
	}
	if l := rt.r.store.currentLog(); l == nil || d.To <= l.LogStart() {
		return nil
	}
	return rt.RaiseLogStart(d.To, d.Reason)
}
