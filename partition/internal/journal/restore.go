package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Replay applies and removes the journal of an earlier process or mount. It must succeed before the
// directory is used, and then does nothing. It fails only if the journal is unusable: a segment
// that cannot be written keeps its entries, and cannot be opened until it has them.
func (j *Journal) Replay() error {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	if j.replayed {
		return nil
	}
	dir, err := j.FS.Stat(j.dir)
	if err == nil {
		err = j.findUnapplied()
	}
	if err != nil {
		return fmt.Errorf("read the commit journal: %w", err)
	}
	if err := j.persistFiles(); err != nil {
		return fmt.Errorf("sync the commit journal: %w", err)
	}
	c, err := load(j.dir, fileNames[:], j.FS.OpenRW)
	if err != nil {
		return fmt.Errorf("read the commit journal: %w", err)
	}
	if c.corrupt {
		j.logger.Error("the commit journal is corrupt; any missing records will be fetched from other replicas")
	}
	j.mu.Lock()
	if j.dirID = dir.ID; j.detached {
		j.detached = false
		j.mount++
	}
	j.replayed, j.keep, j.committed = true, c.corrupt, c.lastFrame
	j.open.reset(c.lastFrame + 1)
	for _, f := range c.files {
		j.active, j.spare = f, j.active
	}
	for id, stored := range c.runs {
		r := &run{id: id, path: filepath.Join(j.dir, stored.path), end: stored.entries[len(stored.entries)-1].end(), stored: stored}
		j.runs[filepath.Dir(r.path)] = append(j.runs[filepath.Dir(r.path)], r)
	}
	j.mu.Unlock()
	if err := j.stop(); err != nil {
		j.logger.Error("failed to replay the commit journal; the affected logs stay offline until they can be written: repair the disk or, if it is full, free space or delete a topic", slog.Any("error", err))
	} else if len(c.runs) > 0 {
		j.logger.Info("replayed the commit journal", slog.Int("segments", len(c.runs)))
	}
	return nil
}

// persistFiles makes the journal files durable as they read now. A kill or a failed sync may have left
// a header or the last frame only in the page cache, and either can revoke entries.
func (j *Journal) persistFiles() error {
	c, err := load(j.dir, fileNames[:], j.FS.OpenRW)
	if err != nil {
		return err
	}
	defer closeFiles(c.files...)
	for _, f := range c.files {
		err = errors.Join(err, vfs.Rewrite(f.File, 0, firstFrame), vfs.Rewrite(f.File, f.last, f.end), f.Sync())
	}
	return err
}

// restore durably rewrites the entries of those runs that need it, and returns the first error.
func (j *Journal) restore(runs []*run) error {
	j.restoring.Lock()
	defer j.restoring.Unlock()
	if err := j.checkDir(); err != nil { // an unmounted disk may return
		return err
	}
	runs = j.needingRestore(runs) // a concurrent call may have restored some
	if slices.ContainsFunc(runs, func(r *run) bool { return r.stored == nil }) {
		if err := j.locate(); err != nil {
			return err
		}
	}
	j.mu.Lock()
	runs = slices.DeleteFunc(runs, func(r *run) bool { // flushed and dropped meanwhile
		return r.stored == nil || j.runLocked(filepath.Dir(r.path), r.path) != r
	})
	j.mu.Unlock()
	together := len(runs) >= VolumeSyncThreshold && storedBytes(runs) <= maxVolumeSyncBytes && j.SyncVolume()
	done, err := j.rewriteAll(runs, together)
	if together && !j.SyncVolume() {
		done, err = j.rewriteAll(runs, false)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, r := range done {
		r.restored, r.stored = true, nil
	}
	return err
}

// maxVolumeSyncBytes is the most that a restore leaves to one syncfs, which must not count as a stall.
const maxVolumeSyncBytes = 96 << 20

func storedBytes(runs []*run) (total int64) {
	for _, r := range runs {
		for _, e := range r.stored.entries {
			total += int64(e.size)
		}
	}
	return total
}

// locate finds the entries of all runs that need a restore, so that the files are read only once.
func (j *Journal) locate() error {
	j.mu.Lock()
	runs := slices.DeleteFunc(j.allRunsLocked(), func(r *run) bool { return !r.needsRestoreLocked() })
	// If this fails, the restore misses the uncommitted entries. They are never acknowledged, because
	// segment.Sync and OnVolume check for a failed segment after the commit.
	_ = j.commitLocked(j.lastEntry)
	var files []*file
	for _, f := range []*file{j.active, j.spare} {
		if f != nil {
			files = append(files, &file{File: f.File})
		}
	}
	j.mu.Unlock()
	c, err := index(files) // c.corrupt means nothing while frames are being written
	if err != nil {
		return err
	}
	for _, r := range runs {
		r.stored = cmp.Or(c.runs[r.id], &storedRun{})
	}
	return nil
}

// rewriteAll writes entries to their segments, even if the page cache has them: after a failed
// sync the kernel considers such pages clean.
func (j *Journal) rewriteAll(runs []*run, volumeSyncFollows bool) (done []*run, first error) {
	var mu sync.Mutex
	parallel.Each(runs, VolumeSyncThreshold, func(r *run) {
		unapplied, err := j.applyTo(r.path, r.stored.entries, r.segment == nil, volumeSyncFollows)
		if err == nil && mayBeAcknowledged(unapplied) {
			err = j.saveUnapplied(r, unapplied)
		}
		mu.Lock()
		defer mu.Unlock()
		if first = cmp.Or(first, err); err == nil {
			done = append(done, r)
		}
	})
	return done, first
}

// mayBeAcknowledged reports whether a commit alone may have made any of the entries count as durable.
func mayBeAcknowledged(entries []storedEntry) bool {
	return slices.ContainsFunc(entries, func(e storedEntry) bool { return e.contiguous })
}

// applyTo is apply for the segment at a path, which may be missing. It syncs the segment, unless a
// sync of the volume follows that covers it.
func (j *Journal) applyTo(path string, entries []storedEntry, restarted, volumeSyncFollows bool) (unapplied []storedEntry, err error) {
	f, err := j.FS.OpenRW(path)
	if errors.Is(err, vfs.ErrNotExist) {
		return entries, j.checkDir()
	} else if err != nil {
		return entries, err
	}
	id, err := vfs.Identify(f)
	if err == nil {
		unapplied, err = apply(f, entries, restarted)
	}
	j.mu.Lock()
	covered := volumeSyncFollows && id.Device == j.dirID.Device
	j.mu.Unlock()
	if err == nil && !covered {
		err = f.Sync()
	}
	return unapplied, errors.Join(err, f.Close())
}

// apply writes entries to a segment. It stops at a gap, and before it would destroy an intact batch.
// After a restart, a full disk may refuse to overwrite entries that the segment already has.
func apply(segment vfs.File, entries []storedEntry, restarted bool) (unapplied []storedEntry, err error) {
	size, err := segment.Size()
	var data []byte
	for err == nil && len(entries) > 0 && entries[0].position <= size {
		position, n := entries[0].position, 0
		for data = data[:0]; n < len(entries) && entries[n].position == position+int64(len(data)) && len(data) < fastAppend; n++ {
			e := entries[n]
			data = append(data, make([]byte, e.size)...)
			if err := readPadded(e.file, data[len(data)-int(e.size):], e.at); err != nil {
				return entries, err
			}
		}
		old := make([]byte, min(int64(len(data)), size-position))
		if err := readPadded(segment, old, position); err != nil {
			return entries, err
		}
		if conflict, err := conflicts(segment, size, position, old, data); conflict || err != nil {
			return entries, err
		}
		if _, err = segment.WriteAt(data, position); restarted && errors.Is(err, syscall.ENOSPC) && bytes.Equal(old, data) {
			if onDisk(segment, position, data) {
				err = nil
			}
		}
		entries, size = entries[n:], max(size, position+int64(len(data)))
	}
	return entries, err
}

// onDisk reports whether the disk, and not only the page cache, has data at a position of a segment.
func onDisk(segment vfs.File, position int64, data []byte) bool {
	stored := make([]byte, len(data))
	return vfs.Reload(segment) == nil && readPadded(segment, stored, position) == nil && bytes.Equal(stored, data)
}

// conflicts reports whether writing data over old would change an intact batch, as in a segment that was
// replaced while the broker was down. Zeros are what a torn append leaves, and never conflict.
func conflicts(segment vfs.File, size, position int64, old, data []byte) (bool, error) {
	for i, b := range old {
		if b != 0 && b != data[i] {
			return inIntactBatch(segment, size, position+int64(i))
		}
	}
	return false, nil
}

// inIntactBatch reports whether the byte at a position belongs to a batch with a valid checksum.
func inIntactBatch(segment vfs.File, size, position int64) (bool, error) {
	head := make([]byte, record.HeaderSize)
	for at := int64(0); ; {
		if err := readPadded(segment, head, at); err != nil {
			return false, err
		}
		length, _, err := record.Peek(head)
		if err != nil || length < record.HeaderSize || length > size-at {
			return false, nil
		}
		if at += length; at > position {
			batch := make(record.Batch, length)
			err := readPadded(segment, batch, at-length)
			return err == nil && batch.Check() == nil, err
		}
	}
}
