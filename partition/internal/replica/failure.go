package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file sorts disk errors by what they leave behind:
//   - A failed log, whose contents on disk are unknown, takes its replica offline until it is reopened.
//   - A rejected write leaves the log intact. The replica serves reads, and lets another one lead.
//   - Corruption affects some batches. The replica serves the others until it is repaired (repair.go).
//     An unreadable block counts as corruption if it lasts (readable.go).

// fail takes the replica offline after a disk error. Until it is reopened it returns ErrNotLeader
// and does not replicate. Only the first error is logged.
func (r *Replica) fail(what string, cause error) {
	r.mu.Lock()
	if r.lead.role == Failed || r.lead.role == Closed {
		r.mu.Unlock()
		return
	}
	if !errors.Is(cause, logdir.ErrOffline) { // logged once for the whole directory
		r.Logger().Error("replica is offline after a disk error",
			slog.String("operation", what), slog.Any("error", cause),
			slog.String("role", r.lead.role.String()), slog.Duration("retry", r.env.RetryFailed))
	}
	led := r.lead.role == Leading
	epoch := r.lead.epoch
	r.failLocked(cause)
	r.mu.Unlock()
	r.requestISRRemoval()
	if logdir.IsFull(cause) {
		r.Dir.MarkFull(errcode.FromLog(cause))
	}
	if led {
		r.proposer.resign(epoch, id.NoBroker)
	}
}

// recordWriteError handles a failed write that left the log intact. A full disk affects all its
// replicas (package logdir). After any other error only this replica acts as if its disk were full,
// for Config.RetryFailed or until a write succeeds.
func (r *Replica) recordWriteError(err error) {
	if logdir.IsFull(err) {
		r.Dir.MarkFull(err)
		return
	}
	r.mu.Lock()
	known, logged := r.faults.rejectedWrite(err, r.env.Clock.Boot(), r.env.RetryFailed)
	r.watch.touch()
	role := r.lead.role
	l := r.store.log
	r.mu.Unlock()
	if !logged {
		r.Logger().Error("disk write failed; existing records are intact",
			slog.String("role", role.String()), slog.Any("error", err))
	}
	r.Dir.WriteRejected(!known)
	if l != nil {
		r.checkLastBlock(l)
	}
}

// checkLastBlock finds an unreadable block at the end of the log. The kernel cannot append to one, so every
// write would fail until the segment is rolled.
func (r *Replica) checkLastBlock(l *log.Log) {
	_, err := l.Read(log.Fetch{Offset: l.LogEnd() - 1, UpTo: log.All, MinOneBatch: true})
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		r.rollPastCorruption(l)
		r.noteCorruption("verify the last batch after a failed write", l, corrupt)
	}
}

// rollPastCorruption seals the active segment.
func (r *Replica) rollPastCorruption(l *log.Log) {
	err := l.Roll(r.env.LogNow())
	if l.Failed() != nil {
		r.fail("roll a corrupt segment", err)
	}
}

// CannotWrite reports whether the disk is full or recently failed a write, so that another replica
// should lead.
func (r *Replica) CannotWrite() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Dir.Full() != nil || r.faults.writeFailed(r.env.Clock)
}

// requestISRRemoval makes a failed replica ask its leader to remove it from the ISR, so that writes,
// deletions and log comparisons stop waiting for it.
func (r *Replica) requestISRRemoval() {
	r.unfollow()
	row := r.Row()
	if self, _ := r.env.Self(); row.Leader != self && row.Leader != id.NoBroker {
		r.host.Fetchers.Follow(r, row.Leader)
	}
}

// failLocked ends the role, and schedules the reopening of the log and a write test of its directory.
func (r *Replica) failLocked(cause error) {
	r.Dir.Suspect()
	r.lead.leave(Failed, fmt.Errorf("%w: %s is offline: %w", errcode.ErrNotLeader, r, cause))
	r.faults.failed(cause, r.env.Clock.Boot()+r.env.RetryFailed)
}

// CheckError translates a log error, and fails the replica if the log has failed. It records
// corruption, which is never served: a leader resigns if another replica can take over, and
// otherwise serves the intact records. Once out of the ISR, the replica is repaired from its
// leader.
func (r *Replica) CheckError(what string, l *log.Log, err error) error {
	if err == nil {
		return nil
	}
	if l.Failed() != nil {
		r.fail(what, err)
		return fmt.Errorf("%w: %w", errcode.ErrStorage, err)
	}
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		block := r.noteCorruption(what, l, corrupt)
		if block != nil && vfs.AsUnreadable(err) == nil {
			err = fmt.Errorf("%w; a read of this segment has failed: %w", err, block)
		}
	}
	return errcode.FromLog(err)
}

// checkErrorAtOnce is CheckError for a caller that cannot wait to see whether a read error lasts.
func (r *Replica) checkErrorAtOnce(what string, l *log.Log, err error) error {
	corrupt, ok := errors.AsType[*log.CorruptError](err)
	if !ok || l.Failed() != nil {
		return r.CheckError(what, l, err)
	}
	r.recordCorruption(what, l, corrupt)
	return errcode.FromLog(err)
}

// noteCorruption records corruption, unless a read error may explain it. It then returns the unreadable
// block, which is read again later.
func (r *Replica) noteCorruption(what string, l *log.Log, corrupt *log.CorruptError) *vfs.UnreadableError {
	block := log.UnreadableBlock(l, corrupt)
	if block == nil {
		r.recordCorruption(what, l, corrupt)
	} else {
		r.rereadLater(what, l, corrupt, block)
	}
	return block
}

// recordCorruption notes corruption in l, protects the valid batches behind it, and starts the repair.
func (r *Replica) recordCorruption(what string, l *log.Log, corrupt *log.CorruptError) {
	r.mu.Lock()
	isLowest := r.repair.found(corrupt.Offset)
	if isLowest {
		r.watch.touch()
	}
	leads := r.lead.role == Leading
	epoch := r.lead.epoch
	// A follower will truncate at the lowest corruption, but a leader serves what lies behind each.
	newToLeader := leads && corrupt.Offset >= r.repair.intactFrom
	r.mu.Unlock()
	if isLowest || newToLeader {
		// Crash recovery could truncate the active segment at the corruption, and this may be the only copy.
		r.rollPastCorruption(l)
	}
	if newToLeader { // scan before resigning, because a follower truncates the corrupt range
		err := l.Repairer().IndexBehindCorruption(corrupt.Offset)
		if err != nil {
			r.Logger().Warn("failed to index the valid batches behind corruption", slog.Any("error", err))
		}
		from := l.Repairer().NextReadable(corrupt.Offset)
		r.mu.Lock()
		r.repair.readableFrom(from)
		r.mu.Unlock()
	}
	if !isLowest {
		return // the repair of the lower corruption covers this too
	}
	r.Dir.Suspect() // the whole disk may be failing
	if log.UnreadableBlock(l, corrupt) != nil {
		r.env.Go(func(ctx context.Context) { r.awaitReadable(ctx, l, corrupt.Offset) })
	}
	if leads {
		r.proposer.resign(epoch, id.NoBroker)
	} else { // it may be out of the ISR already
		r.host.Reconcile(r.ID)
		r.host.Fetchers.Refresh(r)
	}
	r.host.FoundCorruption()
	r.Logger().Error("log corruption detected; the affected records are not served",
		slog.String("operation", what), slog.Any("error", corrupt))
}

// checkSkipped follows each truncation. If that has rebuilt the producer state without some corrupt batches, the
// replica must be repaired before it leads.
func (r *Replica) checkSkipped(l *log.Log) {
	if corrupt := l.Skipped(); corrupt != nil {
		r.recordCorruption("rebuild the producer state", l, corrupt)
	}
}

// HealthyLog returns the log, or nil if it is closed, failed or known to be corrupt.
func (r *Replica) HealthyLog() *log.Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	offline := r.lead.role == Failed || r.lead.role == Closed
	if offline || r.repair.corrupt() {
		return nil
	}
	return r.store.log
}

// FailDir stops the replicas of a directory that went offline.
func (s *Set) FailDir(d *logdir.Dir, why error) {
	for _, r := range s.All() {
		if r.Dir == d {
			r.fail("access the log directory", why)
		}
	}
}
