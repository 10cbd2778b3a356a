package journal

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// segment is a segment file that is open for writing. To flush it means to sync the file itself.
type segment struct {
	vfs.File
	j                   *Journal
	path, dir, relative string       // relative is the path within the log directory
	size                int64        // -1 if unknown; only the writer uses it
	appended            bool         // through this handle; only the writer uses it
	mount               uint64       // Journal.mount when the file was opened
	tail                tail         // see writecache.go
	space               atomic.Int64 // the bytes of Journal.space that are held for tail

	// Journal.mu guards the rest. The numbers are values of Journal.tick.
	changed  uint64      // the last change
	bypassed uint64      // the last change that is not in the journal
	flushed  uint64      // when the last successful flush began
	flushing bool        // the kernel reports an error to only one of two concurrent syncs
	err      error       // of a failed flush; the file must be reopened
	id       *vfs.FileID // nil until identify has succeeded

	unflushed int // bytes journaled since the last flush began
}

// wrap returns f unchanged unless it is a segment in one of the journal's partition directories.
func (j *Journal) wrap(f vfs.File, path string) vfs.File {
	dir := filepath.Dir(path)
	if !strings.HasSuffix(path, ".log") || filepath.Dir(dir) != j.dir {
		return f
	}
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
	s.size, s.changed, s.bypassed = -1, s.j.tick, s.j.tick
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

// failureLocked returns why the file must be reopened, or nil.
func (s *segment) failureLocked() error {
	if s.err != nil {
		return s.err
	}
	return s.j.checkMountLocked(s.mount)
}

// onVolumeLocked is false if a symbolic link or a mount may have put the file on another file system
// than the log directory.
func (s *segment) onVolumeLocked() bool { return s.id != nil && s.id.Device == s.j.dirID.Device }

// OnVolume reports whether a sync of the log directory's file system covers f, and f has not failed.
func OnVolume(f vfs.File) bool {
	s, ok := f.(*segment)
	if !ok {
		return true
	}
	if s.identify() != nil {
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

func (s *segment) dirtyLocked() bool { return s.changed > s.flushedLocked() }

func (s *segment) needsFlushLocked() bool { return s.bypassed > s.flushedLocked() }

// prepare makes it safe to change the bytes from a position on.
func (s *segment) prepare(position int64) error {
	s.j.mu.Lock()
	r, err := s.j.runLocked(s.dir, s.path), s.failureLocked()
	overlaps := r != nil && position < r.end
	s.j.mu.Unlock()
	if err == nil && overlaps {
		return s.j.release(s.path)
	}
	return err
}

func (s *segment) WriteAt(p []byte, position int64) (int, error) {
	err, size := s.prepare(position), s.size
	if err == nil && size < 0 {
		size, err = s.Size()
		err = errors.Join(err, s.identify())
	}
	if err != nil {
		return 0, err
	}
	if position == size && !s.appended {
		s.appended = true
		s.j.RetireUnapplied(s.dir)
	}
	cached := position == size && s.cache(p, position)
	if !cached {
		if err := s.writeTail(); err != nil {
			return 0, err
		}
		if n, err := s.File.WriteAt(p, position); err != nil || position != size {
			s.bypass()
			s.j.stopIfFull(s.path, err)
			return n, err
		}
	}
	if journaled := s.journal(p, position); cached && !journaled {
		return len(p), s.writeTail()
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
	if s.size, s.changed = position+int64(len(p)), j.tick; !journaled {
		s.bypassed = j.tick
	}
	return journaled
}

func (s *segment) Truncate(size int64) error {
	if err := s.prepare(size); err != nil {
		return err
	}
	if _, end, found := s.tail.bounds(); found && end == size { // as after an append that a full disk refused
		return nil
	}
	s.j.retireApplied(s.dir)
	defer s.bypass()
	s.tail.cut(size)
	if err := s.writeTail(); err != nil {
		return err
	}
	return s.File.Truncate(size)
}

func (s *segment) Allocate(size int64) error {
	defer s.bypass()
	if err := s.writeTail(); err != nil {
		return err
	}
	return s.File.Allocate(size)
}

// Sync commits the journal if that has all unflushed changes. Otherwise, or if that fails, it flushes.
func (s *segment) Sync() error {
	j := s.j
	j.mu.Lock()
	r := s.coveringRunLocked()
	committed := r != nil && j.commitLocked(r.frame) == nil && s.failureLocked() == nil
	j.mu.Unlock()
	if committed {
		return nil
	}
	return s.flush()
}

// coveringRunLocked returns the segment's run if committing it makes the segment durable.
func (s *segment) coveringRunLocked() *run {
	if s.needsFlushLocked() || s.failureLocked() != nil || s.j.err != nil {
		return nil
	}
	return s.j.runLocked(s.dir, s.path)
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
// no longer leads to the file, because the next start would not find what was written.
func (s *segment) flush() error {
	j := s.j
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tuner.awaitMeasurementLocked()
	s.awaitFlushLocked()
	err := s.failureLocked()
	if err != nil {
		return err
	}
	began, id := j.tick, s.id
	dirty := s.dirtyLocked()
	s.flushing, s.unflushed = true, 0
	j.mu.Unlock()
	unwritten := s.writeTail() // it decides whether its error fails the segment
	if dirty && unwritten == nil {
		err = s.File.Sync()
	}
	if err == nil && id != nil {
		_, err = vfs.StatSame(j.FS, s.path, *id)
	}
	j.mu.Lock()
	j.flushEnded.Broadcast()
	s.flushing, s.err = false, cmp.Or(s.err, err)
	if err = cmp.Or(s.err, unwritten); err == nil {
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
func Abandon(f vfs.File) {
	if s, ok := f.(*segment); ok {
		s.j.mu.Lock()
		defer s.j.mu.Unlock()
		if r := s.j.runLocked(s.dir, s.path); r != nil {
			s.j.revokeLocked(r)
		}
	}
}

// Close flushes a segment that has a run, because write errors of closed files can go unreported.
func (s *segment) Close() error {
	j := s.j
	j.mu.Lock()
	r := j.runLocked(s.dir, s.path)
	owns := r != nil && r.segment == s && r.revoked == 0
	j.mu.Unlock()
	var err error
	if owns {
		err = s.flush()
	} else {
		_ = s.writeTail() // the segment was abandoned, or its directory detached
	}
	j.mu.Lock()
	s.awaitFlushLocked() // of a checkpoint
	if owns && err == nil {
		j.revokeLocked(r) // so that deleting many logs takes one commit
	}
	s.err = cmp.Or(s.err, err) // only the run has a tail that could not be written
	if j.cached[s.path] == s {
		delete(j.cached, s.path)
	}
	j.mu.Unlock()
	s.tail.cut(0)
	s.releaseSpace()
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
