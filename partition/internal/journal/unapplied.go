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

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The journal stores copies of appends, called entries, and those of one segment are its run. After a crash or a
// failed sync, a restore writes each run back to its segment (restore.go), unless a revocation has cancelled it.
// This file handles the entries that do not fit their segment.

// UnappliedEntries keeps and retries the entries that a restore could not apply. It is safe for concurrent use, if
// only the opener or writer of a log names its partition.
//
// Entries are unapplied if their segment is missing, too short or holds other batches, usually because
// somebody moved the partition's directory. They may be the only copy of acknowledged records, so each
// such run is saved as a journal file of its own. Reapply tries it whenever the partition is opened,
// in any log directory.
//
// These files have no revocations. Instead a file is retired before the next append to its partition,
// whose log has then continued with or without the entries. To retire it is to remove it if its entries were
// applied, and otherwise to rename it, so that only an operator finds it.
//
// A file is written under a temporary name, and published under its final one before the journal gives up the
// entries. A crash in between leaves a file that nothing reads, and the next replay saves the entries again.
type UnappliedEntries struct {
	j     *Journal
	files *unappliedFiles // shared by the journals of a broker
}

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

// unappliedFile is a published file, which has the entries of one segment.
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

// find lists the files that earlier processes saved in this log directory.
func (u *UnappliedEntries) find() error {
	j := u.j
	u.files.forgetDir(j.dir)
	names, err := j.FS.ReadDir(j.dir)
	for _, name := range names {
		if strings.HasPrefix(name, unappliedPrefix) && strings.HasSuffix(name, setAsideSuffix) {
			path := filepath.Join(j.dir, name)
			readErr := u.read(path, func(_ []*file, _ uint64, r *storedRun) error {
				u.files.add(path, r.path)
				return nil
			})
			err = errors.Join(err, readErr)
		}
	}
	return err
}

// read passes the run of a file to use. It does nothing if an operator has deleted the file.
func (u *UnappliedEntries) read(path string, use func(files []*file, id uint64, r *storedRun) error) error {
	c, err := load(filepath.Dir(path), []string{filepath.Base(path)}, u.j.FS.Open)
	if err != nil {
		return err
	}
	defer closeFiles(c.files...)
	if c.unreadable != nil {
		return vfs.OnlyCopy(c.unreadable)
	}
	for id, r := range c.runs {
		err = errors.Join(err, use(c.files, id, r))
	}
	return err
}

// unappliedWriter copies entries of a run into a new file, so that the journal can be recycled.
type unappliedWriter struct {
	j      *Journal
	run    *run
	file   *file // temporary; nil before the first write
	frames uint64
}

// segment returns the path of the run's segment within the log directory.
func (w *unappliedWriter) segment() string {
	dir, name := filepath.Split(w.run.path)
	return filepath.Join(filepath.Base(dir), name)
}

// temporary is the same for each attempt, so that a replay reuses the file of an interrupted one.
func (w *unappliedWriter) temporary() string {
	return filepath.Join(w.j.dir, fmt.Sprintf("%s%d.tmp", unappliedPrefix, w.run.id))
}

// write adds entries to the file as one frame.
func (w *unappliedWriter) write(entries []storedEntry) (err error) {
	if w.file == nil {
		w.file, err = openFile(w.temporary(), w.j.FS.Create)
		if err != nil {
			return err
		}
		err = w.file.recycle(1, func(time.Duration) {})
		if err != nil {
			return err
		}
	}
	var fr frame
	var data []byte
	w.frames++
	fr.reset(w.frames)
	segment := w.segment()
	for _, e := range entries {
		data, err = e.appendData(data[:0])
		if err != nil {
			return err
		}
		fr.bytes = appendEntry(fr.bytes, w.run.id, segment, e.position, e.contiguous, data)
	}
	w.file.end, err = w.file.write(&fr, 0)
	return err
}

// publish durably gives the file its name, if anything was written.
func (w *unappliedWriter) publish() error {
	if w.file == nil {
		return nil
	}
	closeFiles(w.file)
	w.file = nil
	j := w.j
	name := fmt.Sprintf("%s%d.%d%s", unappliedPrefix, time.Now().UnixNano(), w.run.id, setAsideSuffix)
	path := filepath.Join(j.dir, name)
	err := j.FS.Rename(w.temporary(), path)
	if err != nil {
		return errors.Join(err, j.FS.Remove(w.temporary()))
	}
	err = j.FS.SyncDir(j.dir)
	if err != nil {
		return err
	}
	j.Unapplied.files.add(path, w.segment())
	j.logger.Error("saved journaled records whose segment is missing, too short or was replaced; "+
		"if the partition stays offline, stop the broker, "+
		"put its directory back in place of any new one, and start the broker",
		slog.String("segment", w.run.path), slog.String("file", path))
	return nil
}

// discard removes a file that was not published.
func (w *unappliedWriter) discard() {
	if w.file != nil {
		closeFiles(w.file)
		_ = w.j.FS.Remove(w.temporary()) // the next attempt overwrites it
	}
}

// Has reports whether any log directory has unapplied entries for the partition directory dir.
func (u *UnappliedEntries) Has(dir string) bool { return len(u.files.of(dir)) > 0 }

// Reapply durably writes those unapplied entries that now fit to a partition directory in this log
// directory. Its log must not be open, and the caller must have checked its topic ID.
func (u *UnappliedEntries) Reapply(dir string) error {
	j := u.j
	for _, saved := range u.files.of(dir) {
		saved.applied = false
		err := u.read(saved.path, func(files []*file, id uint64, r *storedRun) error {
			path := filepath.Join(j.dir, r.path)
			err := j.release(path)
			if err != nil {
				return err
			}
			// copyEntries writes and syncs the entries to this segment up to the first that does not fit, and
			// records the outcome in t. An acknowledgement may depend on those below the position reliedOn.
			t := &target{path: path, reliedOn: r.reliedOn, restarted: true, obsolete: func() bool { return false }}
			err = j.applier.copyEntries(files, map[uint64]*target{id: t})
			if err != nil {
				return err
			}
			readAll := t.seen == r.entries // otherwise a frame has become corrupt since it was counted
			fits := !t.mustSave            // at most entries that no acknowledgement depends on were left out
			saved.applied = t.failure.err == nil && fits && readAll
			return t.failure.err
		})
		if err != nil {
			return fmt.Errorf("apply the journaled records in %s: %w", saved.path, err)
		}
		if saved.applied {
			j.logger.Info("applied saved journal records",
				slog.String("partition", saved.partition), slog.String("file", saved.path))
		}
	}
	return nil
}

// Retire ends the attempts to apply entries to the partition directory dir.
func (u *UnappliedEntries) Retire(dir string) {
	for _, saved := range u.files.of(dir) {
		u.retireFile(saved)
	}
}

// retireApplied keeps Reapply from undoing a truncation. Entries that did not fit stay, because the
// directory that they belong to may still return.
func (u *UnappliedEntries) retireApplied(dir string) {
	for _, saved := range u.files.of(dir) {
		if saved.applied {
			u.retireFile(saved)
		}
	}
}

// retireFile removes a file whose entries were applied, and renames any other. A failure is only logged,
// because the file may be on another disk, which must not stop this one.
func (u *UnappliedEntries) retireFile(saved *unappliedFile) {
	j := u.j
	u.files.forget(func(f *unappliedFile) bool { return f == saved })
	dir, name := filepath.Split(saved.path)
	retired := filepath.Join(dir, retiredPrefix+strings.TrimPrefix(name, unappliedPrefix))
	var err error
	if saved.applied {
		err = j.FS.Remove(saved.path)
	} else {
		err = j.FS.Rename(saved.path, retired)
		if err == nil {
			j.logger.Warn("a partition continues without its saved journal records; "+
				"delete the file once all replicas are in sync",
				slog.String("partition", saved.partition), slog.String("file", retired))
		}
	}
	if err == nil {
		err = j.FS.SyncDir(dir)
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		j.logger.Error("failed to retire outdated journal records; "+
			"move the file with `barnabas data set-aside` before the next start",
			slog.String("file", saved.path), slog.Any("error", err))
	}
}
