package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// An unreadable frame may have entries of any partition, and the error may pass. A partition without another
// copy must therefore wait for it, while the others need not. Replay holds such a partition: it links the journal
// files into the partition's directory, and applies none of its entries. ApplyHeld does that once the files are
// readable, or the operator has overwritten the block.
//
// Invariants:
//   - The links are durable before the journal is set aside.
//   - A held partition is not opened, so no later journal has entries for it.

// heldNames are the names of the links. The first is created last and removed first, and so marks the hold.
var heldNames = []string{"barnabas.journal.held.0", "barnabas.journal.held.1"}

// holdOnlyCopies holds the partitions that have no other copy, and removes their runs from c.
func (j *Journal) holdOnlyCopies(c *contents) error {
	if j.Replicated == nil {
		return vfs.OnlyCopy(c.unreadable)
	}
	names, err := j.FS.ReadDir(j.dir)
	if err != nil {
		return err
	}
	held := map[string]bool{}
	for _, name := range names {
		if j.Replicated(name) {
			continue
		}
		err := j.hold(filepath.Join(j.dir, name), c.files)
		if err != nil {
			return errors.Join(vfs.OnlyCopy(c.unreadable), err)
		}
		held[name] = true
	}
	maps.DeleteFunc(c.runs, func(_ uint64, r *storedRun) bool { return held[filepath.Dir(r.path)] })
	j.logger.Error("the commit journal has an unreadable block; partitions without another copy stay offline",
		slog.Int("offline", len(held)), slog.Any("error", c.unreadable))
	return nil
}

// hold durably links files into a partition directory, unless that is held already.
func (j *Journal) hold(dir string, files []*file) error {
	held, err := j.isHeld(dir)
	if err != nil {
		return err
	}
	if held { // by an earlier replay, which may have been killed before its last sync
		return j.FS.SyncDir(dir)
	}
	err = j.removeHeld(dir) // a crash between the two links leaves the second without the first
	for i := len(files) - 1; i >= 0 && err == nil; i-- {
		linkErr := j.FS.Link(files[i].Name(), filepath.Join(dir, heldNames[i]))
		err = errors.Join(linkErr, j.FS.SyncDir(dir))
	}
	return err
}

func (j *Journal) isHeld(dir string) (bool, error) {
	_, err := j.FS.Stat(filepath.Join(dir, heldNames[0]))
	if errors.Is(err, vfs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// removeHeld durably removes the links.
func (j *Journal) removeHeld(dir string) error {
	for _, name := range heldNames {
		err := j.FS.Remove(filepath.Join(dir, name))
		if err == nil {
			err = j.FS.SyncDir(dir)
		}
		if err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// ApplyHeld durably writes the entries of a partition directory that a Replay has held, and does nothing for
// another. It must succeed before the log is opened.
func (j *Journal) ApplyHeld(dir string) error {
	held, err := j.isHeld(dir)
	if err != nil || !held {
		return err
	}
	c, err := load(dir, heldNames, j.FS.Open)
	if err != nil {
		return err
	}
	defer closeFiles(c.files...)
	if c.unreadable != nil && !j.isReplicated(dir) {
		return fmt.Errorf("%w: %w", errUnreadable, vfs.OnlyCopy(c.unreadable))
	}
	for id, stored := range c.runs {
		if filepath.Dir(stored.path) != filepath.Base(dir) { // the files have the runs of all partitions
			continue
		}
		r := &run{id: id, path: filepath.Join(j.dir, stored.path), extent: stored.extent}
		err := j.applyHeldRun(c.files, r)
		if err != nil {
			return err
		}
	}
	return j.removeHeld(dir) // after a crash before this, the next call writes the same entries again
}

// ApplyAllHeld is ApplyHeld for each directory, for a tool that opens no log.
func (j *Journal) ApplyAllHeld() error {
	names, err := j.FS.ReadDir(j.dir)
	for _, name := range names {
		dir := filepath.Join(j.dir, name)
		info, statErr := j.FS.Stat(dir)
		if statErr == nil && info.IsDir {
			err = errors.Join(err, j.ApplyHeld(dir))
		}
	}
	return err
}

// applyHeldRun restores one segment, and saves the entries that do not fit.
func (j *Journal) applyHeldRun(files []*file, r *run) error {
	saved := &unappliedWriter{j: j, run: r}
	defer saved.discard()
	// copyEntries writes and syncs the run's entries to this segment, and leaves a write error in t.failure.
	// Entries that do not fit go to saved if an acknowledgement may depend on them, which is so below the position
	// reliedOn.
	t := &target{
		path:      r.path,
		reliedOn:  r.reliedOn,
		restarted: true,
		obsolete:  func() bool { return false }, // the run is not in the journal, so nothing revokes it
		saved:     saved,
	}
	err := j.copyEntries(files, map[uint64]*target{r.id: t})
	err = errors.Join(err, t.failure.err)
	if err != nil {
		return err
	}
	return saved.publish()
}
