package journal

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file decides how a segment becomes durable. An append is usually copied to the journal as an entry, and
// entries are written in groups called frames. There are three ways to durability:
//   - A commit syncs a frame, and covers only the appends that have an entry.
//   - A flush syncs the segment's own file, and covers every change.
//   - Journal.SyncVolume syncs the file system, and counts as a flush of each segment on it.
//
// A segment's run is its entries that a replay would write back after a crash (run.go). The run begins with the
// first entry. It ends when a rotation has flushed the segment and emptied the journal file, or when it is
// revoked, which tells a replay to skip it. A revocation is first queued, and is durable once committed. To release
// a run is to flush the segment and commit the revocation. A segment's tail is the appends that are still in the
// write cache instead of the file.
//
// Each change takes the next value of the counter Journal.tick. A flush covers the changes up to the tick at which
// it began.
//
// Invariants:
//   - Sync only commits if every change without an entry is covered by a flush: bypassed <= flushedLocked().
//   - Bytes below the end of the run change only after the run was released.
//   - A failed sync of the file fails the handle for good, because the kernel may have dropped the pages. The run
//     stays, and the segment is restored: its entries are written to it again. Of the errors of a flush, only a
//     full disk while writing the tail leaves the handle usable.

// segment is a handle: a segment file that was opened for writing through the Journal. One goroutine at a time, the
// writer, changes it.
type segment struct {
	vfs.File
	j                   *Journal
	path, dir, relative string       // relative is the path within the log directory
	size                int64        // -1 if unknown; only the writer uses it
	appended            bool         // through this handle; only the writer uses it
	mount               uint64       // Journal.mount at the open; it counts detachments, not OS mounts
	tail                cachedTail   // see writecache.go
	space               atomic.Int64 // disk space reserved for tail in WriteCache.space, in bytes

	// Journal.mu guards the rest. changed, bypassed and flushed are values of Journal.tick.
	changed  uint64      // the last change
	bypassed uint64      // the last change that is not in the journal
	flushed  uint64      // when the last successful flush began
	flushing bool        // the kernel reports an error to only one of two concurrent syncs
	err      error       // of a failed flush; the file must be reopened
	id       *vfs.FileID // nil until identify has succeeded

	writesThrough bool // WriteCache.WriteThrough has needed the file since the last flush began
	unflushed     int  // bytes journaled since the last flush began; enough of them trigger an early flush
}

// isInPartitionDir reports whether a path names a file in one of the log directory's subdirectories.
func (j *Journal) isInPartitionDir(path string) bool {
	return filepath.Dir(filepath.Dir(path)) == j.dir
}

// wrap returns f unchanged unless it is a segment in one of the journal's partition directories.
func (j *Journal) wrap(f vfs.File, path string) vfs.File {
	if !strings.HasSuffix(path, ".log") || !j.isInPartitionDir(path) {
		return f
	}
	dir := filepath.Dir(path)
	s := &segment{File: f, j: j, path: path, dir: dir, relative: path[len(dir)-len(filepath.Base(dir)):]}
	j.mu.Lock()
	s.mount = j.mount
	j.mu.Unlock()
	s.bypass() // the page cache may hold earlier writes
	return s
}

// bypass records a change that only a flush makes durable.
func (s *segment) bypass() {
	s.j.mu.Lock()
	defer s.j.mu.Unlock()
	s.j.tick++
	s.changed = s.j.tick
	s.bypassed = s.j.tick
	s.size = -1
}

// identify records which file the handle refers to. That waits for the first write, because most
// segments are opened lazily.
func (s *segment) identify() error {
	s.j.mu.Lock()
	known := s.id != nil
	s.j.mu.Unlock()
	if known {
		return nil
	}
	id, err := vfs.Identify(s.File)
	if err == nil {
		s.j.mu.Lock()
		s.id = &id
		s.j.mu.Unlock()
	}
	return err
}

// failureLocked returns why the file must be reopened, or nil. Either the handle has failed, or the log directory
// has gone offline since it was opened (Journal.Detach).
func (s *segment) failureLocked() error {
	if s.err != nil {
		return s.err
	}
	return s.j.checkMountLocked(s.mount)
}

// onVolumeLocked is false if a symbolic link or an OS mount point may have put the file on another file system
// than the log directory.
func (s *segment) onVolumeLocked() bool { return s.id != nil && s.id.Device == s.j.dirID.Device }

// Failure returns the error after which f accepts no more writes, such as a failure to write its cached bytes, or nil.
func Failure(f vfs.File) error {
	s, ok := f.(*segment)
	if !ok {
		return nil
	}
	s.j.mu.Lock()
	defer s.j.mu.Unlock()
	return s.err
}

// OnVolume reports whether a sync of the log directory's file system covers f, and f has not failed.
func OnVolume(f vfs.File) bool {
	s, ok := f.(*segment)
	if !ok {
		return true
	}
	err := s.identify()
	if err != nil {
		return false
	}
	s.j.mu.Lock()
	defer s.j.mu.Unlock()
	return s.onVolumeLocked() && s.failureLocked() == nil
}

// flushedLocked returns the tick up to which all changes are durable in the file itself.
func (s *segment) flushedLocked() uint64 {
	if s.onVolumeLocked() {
		return max(s.flushed, s.j.volumeFlushed)
	}
	return s.flushed
}

// dirtyLocked reports whether the file has any change that no flush has covered.
func (s *segment) dirtyLocked() bool { return s.changed > s.flushedLocked() }

// needsFlushLocked reports whether such a change has no entry, so that a commit would not cover it either.
func (s *segment) needsFlushLocked() bool { return s.bypassed > s.flushedLocked() }

// prepare makes it safe to change the bytes from a position on.
func (s *segment) prepare(position int64) error {
	s.j.mu.Lock()
	r := s.j.runs.find(s.dir, s.path)
	err := s.failureLocked()
	overlaps := r != nil && position < r.end // a replay would undo the change
	s.j.mu.Unlock()
	if err == nil && overlaps {
		return s.j.release(s.path)
	}
	return err
}

// WriteAt writes to the file or the write cache, and offers an append to the journal.
func (s *segment) WriteAt(p []byte, position int64) (int, error) {
	err := s.prepare(position)
	size := s.size
	if err == nil && size < 0 {
		size, err = s.Size()
		err = errors.Join(err, s.identify())
	}
	if err != nil {
		return 0, err
	}
	isAppend := position == size
	if isAppend && !s.appended {
		// An entry does not fit if its segment is missing, too short or holds other batches. A replay saves such
		// entries in a file, and Reapply tries them whenever the partition is opened (unapplied.go). New records may
		// take their offsets from now on, so all are retired, whether or not they were applied.
		s.appended = true
		s.j.Unapplied.Retire(s.dir)
	}
	cached := isAppend && s.cache(p, position)
	if !cached {
		err := s.writeTail() // the file must have all earlier bytes first
		if err != nil {
			return 0, err
		}
		n, err := s.File.WriteAt(p, position)
		if err != nil || !isAppend { // only a complete append can have an entry
			s.bypass()
			s.j.stopIfFull(s.path, err)
			return n, err
		}
	}
	journaled := s.journal(p, position)
	if cached && !journaled {
		return len(p), s.writeTail() // no rotation would write bytes that are in no run
	}
	return len(p), nil
}

// journal records an append that the file or the tail has. It returns false if only a flush makes that durable.
func (s *segment) journal(p []byte, position int64) bool {
	j := s.j
	j.mu.Lock()
	defer j.mu.Unlock()
	journaled := j.addLocked(s, position, p) // may unlock
	j.tick++
	s.size = position + int64(len(p))
	s.changed = j.tick
	if !journaled {
		s.bypassed = j.tick
	}
	return journaled
}

// Truncate shortens the segment, including its tail.
func (s *segment) Truncate(size int64) error {
	err := s.prepare(size)
	if err != nil {
		return err
	}
	if _, end, found := s.tail.bounds(); found && end == size {
		// The segment has this size already. The log is undoing an append that a full disk refused, and writing the
		// tail would fail too.
		return nil
	}
	// Saved entries (see WriteAt) that were applied must not be applied again, which would undo the truncation. The
	// others stay: no new record has taken their offsets, and the directory that they fit may still return.
	s.j.Unapplied.retireApplied(s.dir)
	defer s.bypass()
	s.tail.cut(size)
	err = s.writeTail()
	if err != nil {
		return err
	}
	return s.File.Truncate(size)
}

func (s *segment) Allocate(size int64) error {
	defer s.bypass()
	err := s.writeTail()
	if err != nil {
		return err
	}
	return s.File.Allocate(size)
}

// Sync commits the journal if that has all unflushed changes. Otherwise, or if that fails, it flushes.
func (s *segment) Sync() error {
	j := s.j
	j.mu.Lock()
	committed := false
	if r := s.coveringRunLocked(); r != nil {
		err := j.commitLocked(r.frame)
		// If the segment failed while the lock was released, its restore may have missed this frame.
		committed = err == nil && s.failureLocked() == nil
	}
	j.mu.Unlock()
	if committed {
		return nil
	}
	return s.flush()
}

// coveringRunLocked returns the segment's run if committing it makes the segment durable.
//
// Unlike Close, it may return a run that is revoked or belongs to another handle. Such a run takes no entries from
// this handle, so the first case catches later appends. Earlier ones were flushed or abandoned before the revocation.
func (s *segment) coveringRunLocked() *run {
	switch {
	case s.needsFlushLocked():
		return nil // a change has no entry
	case s.failureLocked() != nil:
		return nil // flush reports the error
	case s.j.err != nil:
		return nil // the journal cannot be written
	}
	return s.j.runs.find(s.dir, s.path)
}

// Covers reports whether syncing f needs only a commit, which it shares with the other segments.
func Covers(f vfs.File) bool {
	s, ok := f.(*segment)
	if !ok {
		return false
	}
	s.j.mu.Lock()
	defer s.j.mu.Unlock()
	return s.coveringRunLocked() != nil
}

// flush syncs the file, unless it has not changed since the last time. It fails if the segment's path
// no longer leads to the file, because the next start would not find what was written. That check needs the file's
// ID, which WriteAt and OnVolume record. It is skipped for a handle that has only been truncated, for example.
func (s *segment) flush() error {
	j := s.j
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tuner.awaitMeasurementLocked() // a sync would distort the measurement of the disk's latency
	s.awaitFlushLocked()
	err := s.failureLocked()
	if err != nil {
		return err
	}
	began := j.tick // later changes may miss the sync
	id := s.id
	dirty := s.dirtyLocked()
	s.flushing = true
	s.unflushed = 0
	s.writesThrough = false
	j.mu.Unlock()

	// writeTail decides whether its error fails the segment. A full disk does not.
	tailErr := s.writeTail()
	if dirty && tailErr == nil {
		err = s.File.Sync()
	}
	if err == nil && id != nil {
		_, err = vfs.LookupSame(j.FS, s.path, *id)
	}

	j.mu.Lock()
	j.flushEnded.Broadcast()
	s.flushing = false
	s.err = cmp.Or(s.err, err)
	err = cmp.Or(s.err, tailErr)
	if err == nil {
		s.flushed = began
	}
	return err
}

func (s *segment) awaitFlushLocked() {
	for s.flushing {
		s.j.flushEnded.Wait()
	}
}

// Abandon gives up the durability of a file that is about to be closed and deleted, which saves its flush.
// Unlike Close, it revokes the path's run whichever handle began it, because no flush has to cover the entries.
// Revoking a run twice has no effect.
func Abandon(f vfs.File) {
	if s, ok := f.(*segment); ok {
		s.j.mu.Lock()
		defer s.j.mu.Unlock()
		if r := s.j.runs.find(s.dir, s.path); r != nil {
			s.j.revokeLocked(r)
		}
	}
}

// Close flushes a segment that has a run, because write errors of closed files can go unreported.
func (s *segment) Close() error {
	j := s.j
	j.mu.Lock()
	r := j.runs.find(s.dir, s.path)
	// A run of another handle, or one whose revocation is queued, is not this handle's to persist.
	owns := r != nil && r.segment == s && !r.isRevoked()
	j.mu.Unlock()
	var err error
	if owns {
		err = s.flush()
	} else {
		_ = s.writeTail() // any tail belongs to an abandoned segment, or to an offline log directory
	}
	j.mu.Lock()
	s.awaitFlushLocked() // of a rotation
	if owns && err == nil {
		j.revokeLocked(r) // queued now, so that deleting many logs takes one commit
	}
	// Even a full disk fails the segment now. The tail is discarded below, so it must be restored from the run.
	s.err = cmp.Or(s.err, err)
	if j.Cache.segments[s.path] == s {
		delete(j.Cache.segments, s.path)
	}
	j.mu.Unlock()
	s.tail.cut(0)
	s.releaseSpace() // returns the disk space that was reserved for the tail
	return errors.Join(err, s.File.Close())
}

var (
	_ vfs.Duplicator = (*segment)(nil)
	_ vfs.Dated      = (*segment)(nil)
	_ vfs.Evicter    = (*segment)(nil)
)

// Duplicate supports vfs.Duplicate.
func (s *segment) Duplicate() (int, error) { return vfs.Duplicate(s.File) }

// Modified supports vfs.Modified.
func (s *segment) Modified() int64 { return s.tail.modifiedTime(s.File) }

// Evict supports vfs.Evict.
func (s *segment) Evict() { vfs.Evict(s.File) }
