package journal

import (
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file makes a Journal a vfs.FS, so that nothing reaches a segment without the journal's knowledge. After a
// crash, a replay writes the journal's copies of a segment's appends (its run) to the segment's path. Two rules follow:
//   - Whatever could change the file at a path first releases its run: the segment is made durable, and the run
//     is revoked, so that no replay undoes the change (run.go).
//   - Whatever reads a segment first completes it, if a crash or a failed sync may have lost entries. It also sees
//     the appends that are still in the write cache.

// Create implements vfs.FS. A log's new file, such as its next segment or barnabas.checkpoint, may imply where the
// segments end. Their tails are therefore written first, so that another process that reads the running log, as a
// rollback does, finds it merely shorter, and without a gap.
func (j *Journal) Create(path string) (vfs.File, error) {
	for _, s := range j.Cache.segmentsIn(filepath.Dir(path)) {
		err := s.writeTail()
		if err != nil && !isDiskFull(err) { // retention may need the new file to free space
			return nil, err
		}
	}
	return j.openWritable(path, j.FS.Create)
}

// OpenRW implements vfs.FS.
func (j *Journal) OpenRW(path string) (vfs.File, error) { return j.openWritable(path, j.FS.OpenRW) }

func (j *Journal) openWritable(path string, open func(string) (vfs.File, error)) (vfs.File, error) {
	err := j.release(path)
	if err != nil {
		return nil, err
	}
	f, err := open(path)
	if err != nil {
		j.stopIfFull(path, err)
		return nil, err
	}
	return j.wrap(f, path), nil
}

var (
	_ vfs.LateOpener   = (*Journal)(nil)
	_ vfs.VolumeOpener = (*Journal)(nil)
)

// OpenLater supports vfs.OpenLater. Call Stat first, which reveals a segment that is incomplete.
func (j *Journal) OpenLater(path string) vfs.File { return j.wrap(vfs.OpenLater(j.FS, path), path) }

// Open implements vfs.FS.
func (j *Journal) Open(path string) (vfs.File, error) {
	err := j.complete(path)
	if err != nil {
		return nil, err
	}
	err = j.Cache.writeTailAt(path)
	if err != nil {
		return nil, err
	}
	return j.FS.Open(path)
}

// Stat implements vfs.FS.
func (j *Journal) Stat(path string) (vfs.Info, error) {
	err := j.complete(path)
	if err != nil {
		return vfs.Info{}, err
	}
	if s := j.Cache.segmentAt(path); s != nil {
		return s.tail.stat(func() (vfs.Info, error) { return j.FS.Stat(path) })
	}
	return j.FS.Stat(path)
}

// Lookup implements vfs.FS. Only a segment can differ from its file. The journals of other log directories look up
// their own files through this one.
func (j *Journal) Lookup(path string) (vfs.Entry, error) {
	if j.isInPartitionDir(path) {
		return vfs.EntryOf(j.Stat(path))
	}
	return j.FS.Lookup(path)
}

// complete restores the segments at or below path that may lack entries, before they are read.
func (j *Journal) complete(path string) error {
	j.mu.Lock()
	incomplete := slices.ContainsFunc(j.runs.at(path), (*run).needsRestoreLocked)
	j.mu.Unlock()
	if incomplete {
		return j.release(path)
	}
	return nil
}

// Remove implements vfs.FS.
func (j *Journal) Remove(path string) error {
	err := j.release(path)
	if err != nil {
		return err
	}
	return j.FS.Remove(path)
}

// Rename implements vfs.FS.
func (j *Journal) Rename(from, to string) error {
	for _, path := range []string{from, to} {
		err := j.release(path)
		if err != nil {
			return err
		}
	}
	return j.FS.Rename(from, to)
}

// RenameDeleted renames the directory of a closed log that is being deleted. Unlike Rename, it drops
// the log's entries instead of restoring them, so it needs no free space.
func RenameDeleted(fsys vfs.FS, from, to string) error {
	j, ok := fsys.(*Journal)
	if !ok {
		return fsys.Rename(from, to)
	}
	if !j.contains(from) {
		return RenameDeleted(j.FS, from, to)
	}
	err := j.release(to)
	if err != nil {
		return err
	}
	j.mu.Lock()
	mount := j.mount
	runs := j.runs.at(from)
	j.mu.Unlock()
	// If the revocations cannot be written, they stay queued. Whatever reuses the path commits them
	// first, and until then a replay finds no segment there.
	_ = j.revoke(runs, mount)
	return j.FS.Rename(from, to)
}

// Volume supports vfs.OpenVolume.
func (j *Journal) Volume(dir string) (vfs.Volume, error) { return vfs.OpenVolume(j.FS, dir) }
