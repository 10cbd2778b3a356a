package log

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Retention removes records from the start of a log, for retention.ms, retention.bytes and DeleteRecords. The caller
// decides how far. It takes the writer lock.
//
// Invariants:
//   - The new log start offset is durable before any segment below it is removed. Open removes what a
//     crash has left of them.
//   - It never exceeds the synced end, because a crash could then empty the log.
//   - Deleting records keeps the state of their producers, and the epoch of the last deleted record.
type Retention struct {
	files      logFiles
	segments   *segmentSet
	durability *durability
	recovery   *recoveryState
	roller     *roller
}

// Retention returns the means to delete the log's oldest records.
func (l *Log) Retention() *Retention {
	return &Retention{
		files: l.files, segments: &l.segments, durability: &l.durability, recovery: &l.recovery, roller: &l.roller,
	}
}

// SetLogStart durably raises the log start offset and removes the segments entirely below it
// (DeleteRecords, retention). It ignores a lower offset and keeps producer state. now is as for
// appends. It works on a full disk if at least one segment is removed.
//
// Errors: ErrOffsetOutOfRange above the log end, ErrClosed, ErrFailed, I/O errors.
func (r *Retention) SetLogStart(offset id.Offset, now int64) error {
	r.segments.writer.Lock()
	defer r.segments.writer.Unlock()
	v, err := r.segments.writable()
	if err != nil || offset <= v.start {
		return err
	}
	if offset > v.end {
		return fmt.Errorf("%w: log start %d above the log end %d", ErrOffsetOutOfRange, offset, v.end)
	}
	if offset > r.durability.end() { // a crash must not take the log end back below the log start offset
		r.durability.mu.Lock()
		_, err := r.durability.syncLocked(v)
		r.durability.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if offset == v.end && v.active.size > 0 {
		// A roll lets the active segment be deleted too. It is optional, and fails on a full disk.
		_, err := r.roller.roll(v, now)
		if r.durability.failure() != nil {
			return err
		}
		v = r.segments.current.Load()
	}
	expired := 0 // the number of segments that are entirely below offset
	for expired < len(v.sealed) && v.sealed[expired].next <= offset {
		expired++
	}
	stored, _, err := readCheckpoint(r.files.fs, r.files.dir) // the epoch file stays as it is
	if err != nil {
		return err
	}
	// This write commits the deletion. On a full disk a start mark does (startmark.go).
	c := checkpoint{start: offset, recovery: r.recovery.point, epochs: stored.epochs}
	err = r.recovery.writeCheckpoint(c)
	if errors.Is(err, syscall.ENOSPC) && expired > 0 {
		v, err = r.freeSpace(v, expired, offset)
		if err != nil {
			return err
		}
		return errors.Join(r.files.pruneProducers(v), ignoreDiskFull(r.recovery.writeCheckpoint(c)))
	}
	if err != nil {
		return err
	}
	next := v.from(expired, offset)
	r.segments.publish(next)
	for _, s := range v.sealed[:expired] {
		if r.segments.writer.cfg.KeepsDeleted {
			path := segmentPath(r.files.dir, s.base, logSuffix)
			_ = r.files.fs.Rename(path, segmentPath(r.files.dir, s.base, deletedSuffix)) // or else it is removed below
		}
		err = errors.Join(err, r.files.removeExpired(s))
	}
	deletedSkips := v.skipped[:len(v.skipped)-len(next.skipped)]
	return errors.Join(err, r.files.pruneProducers(next), r.files.removeSkipped(deletedSkips))
}

// removeExpired removes and closes a segment below the durable log start offset. That needs no sync.
func (d logFiles) removeExpired(s *segment) error {
	err := removeFiles(d.fs, d.dir, s.base, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix, positionMapSuffix)
	return errors.Join(err, s.log.Close())
}

// RemoveDeleted removes the files that Config.KeepsDeleted has left of segments that began below an offset.
// The log may be closed, or gone.
func (r *Retention) RemoveDeleted(below id.Offset) error {
	bases, err := offsetsOf(r.files.fs, r.files.dir, deletedSuffix)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	for _, base := range bases {
		if base < below {
			err = errors.Join(err, removeFiles(r.files.fs, r.files.dir, base, deletedSuffix))
		}
	}
	return err
}

// from is the version without its oldest n segments, and with a later start.
func (v *version) from(n int, start id.Offset) *version {
	next := *v
	next.start = start
	next.sealed = v.sealed[n:]
	next.epochs = cutEpochsBelow(v.epochs, start)
	next.takeSkipped(0, start)
	next.gen++
	return &next
}
