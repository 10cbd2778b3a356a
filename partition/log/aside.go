package log

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Aside describes the offsets in [From, To) that TruncateAside moved out of a log.
type Aside struct {
	Dir      string // readable by Inspect; empty if there was nothing to keep
	From, To id.Offset
}

// TruncateAside is TruncateTo, but keeps the removed bytes, corrupt ones included, in the sibling
// directory <log>.<unique>-stray, which is left to the operator. Successive truncations with the same unique share a
// directory if their ranges are adjacent. Otherwise it gets a numbered name: nothing is overwritten.
//
// Whole segments are renamed, so at most one segment is copied. admit, unless nil, may refuse the
// size of that copy. If the copy is refused or fails, the log is unchanged and remains usable.
// After a crash each record is in the log, in the directory or in both, provided that renames are
// atomic, as they are on journaling and copy-on-write file systems.
func (l *Log) TruncateAside(offset id.Offset, unique string, admit func(bytes int64) error) (Aside, error) {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.writable()
	if err != nil {
		return Aside{}, err
	}
	if offset < 0 {
		return Aside{}, fmt.Errorf("%w: cannot truncate to %d", ErrOffsetOutOfRange, offset)
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	from := max(offset, v.start)
	if from >= v.end {
		// There are no records to keep.
		_, err := l.truncator().truncate(v, offset)
		return Aside{}, err
	}
	if _, err := l.durability.syncLocked(l.segments.current.Load()); err != nil {
		return Aside{}, err
	}
	dir, err := l.files.asideDir(unique, v.end)
	if err == nil {
		err = l.truncator().copyAside(v, from, dir, admit)
	}
	if err != nil {
		return Aside{}, fmt.Errorf("set aside offsets %d to %d of %s: %w", from, v.end-1, l.files.dir, err)
	}
	// cut is the truncation of TruncateTo. It passes each whole segment that it removes to the callback.
	end, err := l.truncator().cut(v, from, func(base id.Offset, f vfs.File) error { return l.files.moveSegment(base, f, dir) })
	if err != nil {
		return Aside{}, l.durability.fail(fmt.Sprintf("truncate to %d", offset), err)
	}
	if offset < end {
		// The requested offset is below the log start offset, so the emptied log must be reset to it.
		_, err = l.truncator().truncate(l.segments.current.Load(), offset)
	}
	return Aside{Dir: dir, From: end, To: v.end}, err
}

// asideDir chooses a directory that has no segments, or whose first segment begins at end.
func (d logFiles) asideDir(unique string, end id.Offset) (string, error) {
	for n, name := 2, unique; ; n, name = n+1, fmt.Sprint(unique, ".", n) {
		dir := suffixedPath(d.dir, name, straySuffix)
		bases, err := offsetsOf(d.fs, dir, logSuffix)
		if err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return "", err
		}
		if len(bases) == 0 || bases[0] == end {
			return dir, nil
		}
	}
}

// copyAside durably copies into dir what cut removes from the segment that holds offset. It also copies the
// topic ID and the compaction state, without which Inspect would take holes for corruption.
func (t *truncator) copyAside(v *version, offset id.Offset, dir string, admit func(int64) error) error {
	i := v.find(offset)
	leaveToCut := func(*CorruptError) error { return nil } // it reads the same batches, and records the skips
	// kept is the part of the segment that stays. Its end offset becomes the base of the copy.
	// reopenAt changes no segment, and true lets it begin at an index entry.
	kept, base, _, err := t.reopenAt(v, i, offset, true, leaveToCut)
	size := t.reader.segment(v, i).size
	if err == nil && admit != nil {
		err = admit(size - kept.size)
	}
	if err == nil {
		err = vfs.EnsureDir(t.files.fs, dir)
	}
	if err != nil {
		return err
	}
	for _, name := range []string{metadataFile, compactedFile} {
		data, err := vfs.ReadFile(t.files.fs, filepath.Join(t.files.dir, name))
		if err == nil {
			err = vfs.ReplaceFile(t.files.fs, filepath.Join(dir, name), data)
		}
		if err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	path := segmentPath(dir, base, logSuffix)
	err = copyTail(t.files.fs, path+".tmp", kept.log, kept.size, size)
	if err == nil {
		err = t.files.fs.Rename(path+".tmp", path)
	}
	if err != nil {
		_ = t.files.fs.Remove(path + ".tmp") // the next attempt overwrites it otherwise
		return err
	}
	return errors.Join(t.files.keepCorruptOriginal(kept.log, dir), t.files.fs.SyncDir(dir))
}

// moveSegment is removeSegment, but moves the records into dir.
func (d logFiles) moveSegment(base id.Offset, f vfs.File, dir string) error {
	size, err := f.Size()
	if err == nil && isMapped(f) {
		err = d.positionMaps().copyAside(base, dir)
	}
	if err == nil && size > 0 { // an empty active segment would replace the one set aside before
		err = d.fs.Rename(segmentPath(d.dir, base, logSuffix), segmentPath(dir, base, logSuffix))
		if err == nil {
			err = d.fs.SyncDir(dir)
		}
	}
	if err != nil {
		return err
	}
	return d.removeSegment(base, f)
}
