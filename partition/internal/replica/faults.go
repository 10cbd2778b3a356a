package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Faults handles the errors of a replica's log, according to what they leave behind:
//   - A failed log, whose contents on disk are unknown, takes its replica offline until it is reopened.
//   - A rejected write leaves the log intact. The replica serves reads, and lets another one lead.
//   - Corruption affects some batches. The replica serves the others until it is repaired (repair.go).
//     An unreadable block counts as corruption if it lasts (rereader.go).
//
// Replica.mu guards the fields. The methods that are given an error or a log take it, unless they say otherwise.
//
// Invariants: failure is set from a fatal error until the log is opened again. A write error counts
// until retryAt, or until a write succeeds.
type Faults struct {
	r *Replica

	failure  error
	writeErr error         // last write error other than a full disk
	retryAt  time.Duration // Boot time to reopen a failed log, or to log a write error again
}

// fail takes the replica offline after a disk error. Until it is reopened it returns ErrNotLeader
// and does not replicate. Only the first error is logged.
func (f *Faults) fail(what string, cause error) {
	r := f.r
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
	f.failLocked(cause)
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
func (f *Faults) recordWriteError(err error) {
	r := f.r
	if logdir.IsFull(err) {
		r.Dir.MarkFull(err)
		return
	}
	r.mu.Lock()
	now := r.env.Clock.Boot()
	logged := now < f.retryAt            // an error was logged within the retry interval
	known := logged && f.writeErr != nil // an earlier error still counts
	if !logged {
		f.retryAt = now + r.env.RetryFailed
	}
	f.writeErr = err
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
		f.checkLastBlock(l)
	}
}

// checkLastBlock finds an unreadable block at the end of the log. The kernel cannot append to one, so every
// write would fail until the segment is rolled.
func (f *Faults) checkLastBlock(l *log.Log) {
	_, err := l.Read(log.Fetch{Offset: l.LogEnd() - 1, UpTo: log.All, MinOneBatch: true})
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		f.rollPastCorruption(l)
		f.noteCorruption("verify the last batch after a failed write", l, corrupt)
	}
}

// rollPastCorruption seals the active segment.
func (f *Faults) rollPastCorruption(l *log.Log) {
	err := l.Roll(f.r.env.LogNow())
	if l.Failed() != nil {
		f.fail("roll a corrupt segment", err)
	}
}

// noteWriteSucceeded ends a write error. Replica.mu is held.
func (f *Faults) noteWriteSucceeded() { f.writeErr = nil }

// reopened ends a failure. Replica.mu is held.
func (f *Faults) reopened() { f.failure = nil }

// writeFailed reports whether the last write failed recently. It reads the clock only after an error. Replica.mu
// is held.
func (f *Faults) writeFailed() bool { return f.writeErr != nil && f.r.env.Clock.Boot() < f.retryAt }

// CannotWrite reports whether the disk is full or recently failed a write, so that another replica
// should lead.
func (f *Faults) CannotWrite() bool {
	r := f.r
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Dir.Full() != nil || f.writeFailed()
}

// failLocked ends the role, and schedules the reopening of the log and a write test of its directory.
// Replica.mu is held.
func (f *Faults) failLocked(cause error) {
	r := f.r
	r.Dir.Suspect()
	r.lead.leave(Failed, fmt.Errorf("%w: %s is offline: %w", errcode.ErrNotLeader, r, cause))
	f.failure = cause
	f.retryAt = r.env.Clock.Boot() + r.env.RetryFailed
}

// Check translates a log error, and fails the replica if the log has failed. It records
// corruption, which is never served: a leader resigns if another replica can take over, and
// otherwise serves the intact records. Once out of the ISR, the replica is repaired from its
// leader.
func (f *Faults) Check(what string, l *log.Log, err error) error {
	if err == nil {
		return nil
	}
	if l.Failed() != nil {
		f.fail(what, err)
		return fmt.Errorf("%w: %w", errcode.ErrStorage, err)
	}
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		block := f.noteCorruption(what, l, corrupt)
		if block != nil && vfs.AsUnreadable(err) == nil {
			err = fmt.Errorf("%w; a read of this segment has failed: %w", err, block)
		}
	}
	return errcode.FromLog(err)
}

// checkAtOnce is Check for a caller that cannot wait to see whether a read error lasts.
func (f *Faults) checkAtOnce(what string, l *log.Log, err error) error {
	corrupt, ok := errors.AsType[*log.CorruptError](err)
	if !ok || l.Failed() != nil {
		return f.Check(what, l, err)
	}
	f.recordCorruption(what, l, corrupt)
	return errcode.FromLog(err)
}

// noteCorruption records corruption, unless a read error may explain it. It then returns the unreadable
// block, which is read again later.
func (f *Faults) noteCorruption(what string, l *log.Log, corrupt *log.CorruptError) *vfs.UnreadableError {
	block := log.UnreadableBlock(l, corrupt)
	if block == nil {
		f.recordCorruption(what, l, corrupt)
	} else {
		f.r.rereads.schedule(what, l, corrupt, block)
	}
	return block
}

// recordCorruption notes corruption in l, protects the valid batches behind it, and starts the repair.
func (f *Faults) recordCorruption(what string, l *log.Log, corrupt *log.CorruptError) {
	r := f.r
	r.mu.Lock()
	isLowest := r.integrity.found(corrupt.Offset)
	if isLowest {
		r.watch.touch()
	}
	leads := r.lead.role == Leading
	epoch := r.lead.epoch
	// A follower will truncate at the lowest corruption, but a leader serves what lies behind each.
	newToLeader := leads && corrupt.Offset >= r.integrity.intactFrom
	r.mu.Unlock()
	if isLowest || newToLeader {
		// Crash recovery could truncate the active segment at the corruption, and this may be the only copy.
		f.rollPastCorruption(l)
	}
	if newToLeader { // scan before resigning, because a follower truncates the corrupt range
		err := l.Repairer().IndexBehindCorruption(corrupt.Offset)
		if err != nil {
			r.Logger().Warn("failed to index the valid batches behind corruption", slog.Any("error", err))
		}
		from := l.Repairer().NextReadable(corrupt.Offset)
		r.mu.Lock()
		r.integrity.readableFrom(from)
		r.mu.Unlock()
	}
	if !isLowest {
		return // the repair of the lower corruption covers this too
	}
	r.Dir.Suspect() // the whole disk may be failing
	if log.UnreadableBlock(l, corrupt) != nil {
		r.env.Go(func(ctx context.Context) { r.rereads.awaitReadable(ctx, l, corrupt.Offset) })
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
func (f *Faults) checkSkipped(l *log.Log) {
	if corrupt := l.Skipped(); corrupt != nil {
		f.recordCorruption("rebuild the producer state", l, corrupt)
	}
}

// FailDir stops the replicas of a directory that went offline.
func (s *Set) FailDir(d *logdir.Dir, why error) {
	for _, r := range s.All() {
		if r.Dir == d {
			r.Faults.fail("access the log directory", why)
		}
	}
}

// hasFailedWith reports whether the replica is offline with the same error, which is then logged
// already. Replica.mu is held.
func (f *Faults) hasFailedWith(err error) bool {
	hasFailed := f.r.lead.role == Failed && f.failure != nil
	return hasFailed && f.failure.Error() == err.Error()
}

// checkAppend is Check for errors that the client may have caused. A failed write that
// leaves the log intact does not fail the replica, which keeps serving reads if no other can lead.
func (f *Faults) checkAppend(l *log.Log, err error) error {
	if l.Failed() != nil {
		// appendMu is held, which fail does not take.
		f.fail("append", err)
		return fmt.Errorf("%w: %w", errcode.ErrStorage, err)
	}
	err = errcode.FromLog(err)
	if errcode.Code(err) == errcode.ErrStorage.Code {
		f.recordWriteError(err)
	}
	return err
}

// checkFetchedAppend attributes an error to this log, the leader's batches or the disk. wrote means
// that some batches of the response were appended before it. appendMu is held.
func (f *Faults) checkFetchedAppend(l *log.Log, err error, wrote bool) error {
	const what = "append fetched records"
	last := l.LogEnd() - 1
	epochDecreases := errors.Is(err, log.ErrStaleEpoch)
	followsOwnBatch := !wrote && last >= l.LogStart()
	switch {
	case l.Failed() != nil:
		return f.Check(what, l, err)
	case epochDecreases && followsOwnBatch:
		// Leader epochs never decrease, so the epoch of the last local batch is corrupt. The CRC
		// does not cover that field.
		f.recordCorruption(what, l, &log.CorruptError{Dir: f.r.Path, Segment: l.BaseOf(last), Offset: last, Cause: err})
		return err
	case epochDecreases || errors.Is(err, record.ErrCorrupt) || errors.Is(err, log.ErrNotContiguous):
		// Nothing is wrong with this replica, which fetches the batch again.
		f.r.Logger().Error("rejected an invalid batch from the leader", slog.Any("error", err))
		return err
	}
	err = f.Check(what, l, err)
	if isRejectedWrite(l, err) {
		f.recordWriteError(err)
	}
	return err
}

// isRejectedWrite reports whether err, a result of Check, is a disk error that has left l intact.
func isRejectedWrite(l *log.Log, err error) bool {
	return l.Failed() == nil && errcode.Code(err) == errcode.ErrStorage.Code
}
