package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Entries are unapplied if their segment is missing, too short or holds other batches, usually because
// somebody moved the partition's directory. They may be the only copy of acknowledged records, so each
// such run is saved as a journal file of its own. Reapply tries it whenever the partition is opened,
// in any log directory.
//
// These files have no revocations. Instead a file is retired before the next append to its partition,
// whose log has then continued with or without the entries.
const (
	unappliedPrefix = "barnabas.journal.unapplied."
	retiredPrefix   = "barnabas.journal.retired."
	setAsideSuffix  = ".damaged"
)

// unappliedFiles lists the files of all log directories, oldest first.
type unappliedFiles struct {
	mu    sync.Mutex
	files []*unappliedFile
}

type unappliedFile struct {
	path      string
	partition string // the name of the partition's directory
	applied   bool   // the log as last opened has the entries; only the log's opener or writer uses it
}

func (u *unappliedFiles) add(path, segment string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.files = append(u.files, &unappliedFile{path: path, partition: filepath.Dir(segment)})
}

// of returns the files for the partition directory at a path.
func (u *unappliedFiles) of(dir string) (files []*unappliedFile) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, f := range u.files {
		if f.partition == filepath.Base(dir) {
			files = append(files, f)
		}
	}
	return files
}

func (u *unappliedFiles) forget(matches func(*unappliedFile) bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.files = slices.DeleteFunc(u.files, matches)
}

func (u *unappliedFiles) forgetDir(logDir string) {
	u.forget(func(f *unappliedFile) bool { return filepath.Dir(f.path) == logDir })
}

// findUnapplied lists the files that earlier processes saved in this log directory.
func (j *Journal) findUnapplied() error {
	j.unapplied.forgetDir(j.dir)
	names, err := j.FS.ReadDir(j.dir)
	for _, name := range names {
		if strings.HasPrefix(name, unappliedPrefix) && strings.HasSuffix(name, setAsideSuffix) {
			path := filepath.Join(j.dir, name)
			err = errors.Join(err, j.readUnapplied(path, func(r *storedRun) error {
				j.unapplied.add(path, r.path)
				return nil
			}))
		}
	}
	return err
}

// readUnapplied passes the run of a file to use. It does nothing if an operator has deleted the file.
func (j *Journal) readUnapplied(path string, use func(*storedRun) error) error {
	c, err := load(filepath.Dir(path), []string{filepath.Base(path)}, j.FS.Open)
	if err != nil {
		return err
	}
	defer closeFiles(c.files...)
	for _, r := range c.runs {
		err = errors.Join(err, use(r))
	}
	return err
}

// saveUnapplied durably copies entries of a run into a new file, so that the journal can be recycled.
func (j *Journal) saveUnapplied(r *run, entries []storedEntry) error {
	var fr frame
	fr.reset(1)
	for _, e := range entries {
		data := make([]byte, e.size)
		if err := readPadded(e.file, data, e.at); err != nil {
			return err
		}
		fr.bytes = appendEntry(fr.bytes, r.id, r.stored.path, e.position, e.contiguous, data)
	}
	path := filepath.Join(j.dir, fmt.Sprintf("%s%d.%d%s", unappliedPrefix, time.Now().UnixNano(), r.id, setAsideSuffix))
	if err := vfs.WriteFileAtomic(j.FS, path, encodeFile(&fr)); err != nil {
		return errors.Join(err, vfs.RemoveAll(j.FS, path+".tmp"))
	}
	j.unapplied.add(path, r.stored.path)
	j.logger.Error("saved journaled records whose segment is missing, too short or was replaced; if the partition stays offline, stop the broker, "+
		"put its directory back in place of any new one, and start the broker", slog.String("segment", r.path), slog.String("file", path))
	return nil
}

// HasUnapplied reports whether any log directory has unapplied entries for the partition directory dir.
func (j *Journal) HasUnapplied(dir string) bool { return len(j.unapplied.of(dir)) > 0 }

// Reapply durably writes those unapplied entries that now fit to a partition directory in this log
// directory. Its log must not be open, and the caller must have checked its topic ID.
func (j *Journal) Reapply(dir string) error {
	for _, saved := range j.unapplied.of(dir) {
		saved.applied = false
		err := j.readUnapplied(saved.path, func(r *storedRun) error {
			path := filepath.Join(j.dir, r.path)
			if err := j.release(path); err != nil {
				return err
			}
			rest, err := j.applyTo(path, r.entries, true, false)
			saved.applied = err == nil && !mayBeAcknowledged(rest)
			return err
		})
		if err != nil {
			return fmt.Errorf("apply the journaled records in %s: %w", saved.path, err)
		}
		if saved.applied {
			j.logger.Info("applied saved journal records", slog.String("partition", saved.partition), slog.String("file", saved.path))
		}
	}
	return nil
}

// RetireUnapplied ends the attempts to apply entries to the partition directory dir.
func (j *Journal) RetireUnapplied(dir string) {
	for _, saved := range j.unapplied.of(dir) {
		j.retire(saved)
	}
}

// retireApplied keeps Reapply from undoing a truncation. Entries that did not fit stay, because the
// directory that they belong to may still return.
func (j *Journal) retireApplied(dir string) {
	for _, saved := range j.unapplied.of(dir) {
		if saved.applied {
			j.retire(saved)
		}
	}
}

// retire removes a file whose entries were applied, and renames any other. A failure is only logged,
// because the file may be on another disk, which must not stop this one.
func (j *Journal) retire(saved *unappliedFile) {
	j.unapplied.forget(func(f *unappliedFile) bool { return f == saved })
	dir, name := filepath.Split(saved.path)
	retired := filepath.Join(dir, retiredPrefix+strings.TrimPrefix(name, unappliedPrefix))
	var err error
	if saved.applied {
		err = j.FS.Remove(saved.path)
	} else if err = j.FS.Rename(saved.path, retired); err == nil {
		j.logger.Warn("a partition continues without its saved journal records; delete the file once all replicas are in sync",
			slog.String("partition", saved.partition), slog.String("file", retired))
	}
	if err == nil {
		err = j.FS.SyncDir(dir)
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		j.logger.Error("failed to retire outdated journal records; move the file with `barnabas data set-aside` before the next start",
			slog.String("file", saved.path), slog.Any("error", err))
	}
}
