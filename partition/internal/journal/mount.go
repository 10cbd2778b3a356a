package journal

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The journal holds open files, but a replay finds files by path. This file handles the cases in
// which the two stop agreeing: the journal files are removed or replaced, or the log directory goes
// offline or is mounted again. segment.flush does the same for segments.
//
// A mount lasts from a Replay to the next Detach, and Journal.mount counts those changes. An open segment, or an
// operation that releases the lock, remembers the count, and fails if it has changed: its files may be on another disk.

// errDetached fails changes between Detach and Replay, and all later ones through older handles.
var errDetached = errors.New("the log directory went offline or was mounted again")

// Detach closes the journal and leaves its files as a crash would. Nothing in the directory can be
// changed until Replay has succeeded, and segments that are open now must be reopened.
func (j *Journal) Detach() {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	j.detach()
}

// detach is Detach for a caller that holds maintaining. It forgets the runs without revoking them, so the next
// Replay finds them in the files.
func (j *Journal) detach() {
	j.restoring.Lock()
	defer j.restoring.Unlock()
	j.mu.Lock()
	j.accepting = false
	j.detached = true
	j.mount++
	files := j.resetLocked()
	j.mu.Unlock()
	closeFiles(files...)
	j.replayed = false
	j.pastStartup.Store(true)
	j.Unapplied.files.forgetDir(j.dir)
}

// checkMountLocked fails if the journal was detached since the caller read j.mount.
func (j *Journal) checkMountLocked(mount uint64) error {
	if j.detached || mount != j.mount {
		return fmt.Errorf("%s: %w", j.dir, errDetached)
	}
	return nil
}

// checkDir fails unless the directory's path leads to the directory that Replay found.
func (j *Journal) checkDir() error {
	j.mu.Lock()
	id := j.dirID
	j.mu.Unlock()
	_, err := vfs.LookupSame(j.FS, j.dir, id)
	return err
}

// Remounted reports whether another directory has taken the place of the one that Replay found.
func (j *Journal) Remounted() bool {
	info, err := j.FS.Stat(j.dir)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		return false // the directory is offline, and nothing has taken its place
	}
	return j.detached || info.ID != j.dirID
}

// CheckFiles stops a journal whose files were removed or replaced, which flushes the segments.
// Every commit checks that too; this is for a journal that is idle.
func (j *Journal) CheckFiles() {
	locked := j.maintaining.TryLock()
	if !locked {
		return // the segments are being flushed
	}
	defer j.maintaining.Unlock()
	j.mu.Lock()
	active := j.active
	recordsDependOnIt := j.accepting && len(j.runs) > 0
	j.mu.Unlock()
	if !recordsDependOnIt {
		return
	}
	if err := active.checkPath(j.FS, firstFrame); err != nil {
		err = errors.Join(err, j.stop()) // Maintain starts a new one
		j.logger.Warn("the commit journal is gone; syncing the logs instead", slog.Any("error", err))
	}
}

// checkPath fails unless a replay would find this file, with at least size bytes.
func (f *file) checkPath(fsys vfs.FS, size int64) error {
	entry, err := vfs.LookupSame(fsys, f.Name(), f.id)
	if err == nil && entry.Size < size {
		return fmt.Errorf("%s was truncated while in use", f.Name())
	}
	return err
}
