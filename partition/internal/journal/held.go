package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The journal stores copies of appends, called entries, in checksummed frames. The entries of one segment are its
// run, and after a crash Replay writes each run back to its segment (replay.go). This file handles a replay that
// cannot read a frame.

// HeldPartitions keeps the entries of partitions that wait for an unreadable block of the journal. The links are its
// only state. It takes no lock, because only Replay and the opener of a partition touch those.
//
// An unreadable frame may have entries of any partition, and the error may pass. A partition without another
// copy must therefore wait for it, while the others need not. Replay holds such a partition: it links the journal
// files into the partition's directory, and applies none of its entries. Apply does that once the files are
// readable, or the operator has overwritten the block.
//
// Invariants:
//   - The links are durable before the journal is set aside.
//   - A held partition is not opened, so no later journal has entries for it.
type HeldPartitions struct{ j *Journal }

// heldNames are the names of the links. The first is created last and removed first, and so marks the hold.
var heldNames = []string{"barnabas.journal.held.0", "barnabas.journal.held.1"}

// holdOnlyCopies holds the partitions that have no other copy, and removes their runs from c.
func (h *HeldPartitions) holdOnlyCopies(c *contents) error {
	j := h.j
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
		err := h.hold(filepath.Join(j.dir, name), c.files)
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
func (h *HeldPartitions) hold(dir string, files []*file) error {
	j := h.j
	held, err := h.isHeld(dir)
	if err != nil {
		return err
	}
	if held { // by an earlier replay, which may have been killed before its last sync
		return j.FS.SyncDir(dir)
	}
	err = h.removeLinks(dir) // a crash between the two links leaves the second without the first
	for i := len(files) - 1; i >= 0 && err == nil; i-- {
		linkErr := j.FS.Link(files[i].Name(), filepath.Join(dir, heldNames[i]))
		err = errors.Join(linkErr, j.FS.SyncDir(dir))
	}
	return err
}

func (h *HeldPartitions) isHeld(dir string) (bool, error) {
	_, err := h.j.FS.Stat(filepath.Join(dir, heldNames[0]))
	if errors.Is(err, vfs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// removeLinks durably removes the links.
func (h *HeldPartitions) removeLinks(dir string) error {
	for _, name := range heldNames {
		err := h.j.FS.Remove(filepath.Join(dir, name))
		if err == nil {
			err = h.j.FS.SyncDir(dir)
		}
		if err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Apply durably writes the entries of a partition directory that a Replay has held, and does nothing for
// another. It must succeed before the log is opened.
func (h *HeldPartitions) Apply(dir string) error {
	j := h.j
	held, err := h.isHeld(dir)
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
		err := h.applyRun(c.files, r)
		if err != nil {
			return err
		}
	}
	return h.removeLinks(dir) // after a crash before this, the next call writes the same entries again
}

// ApplyAll is Apply for each directory, for a tool that opens no log.
func (h *HeldPartitions) ApplyAll() error {
	j := h.j
	names, err := j.FS.ReadDir(j.dir)
	for _, name := range names {
		dir := filepath.Join(j.dir, name)
		info, statErr := j.FS.Stat(dir)
		if statErr == nil && info.IsDir {
			err = errors.Join(err, h.Apply(dir))
		}
	}
	return err
}

// applyRun restores one segment, and saves the entries that do not fit.
func (h *HeldPartitions) applyRun(files []*file, r *run) error {
	saved := &unappliedWriter{j: h.j, run: r}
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
	err := h.j.applier.copyEntries(files, map[uint64]*target{r.id: t})
	err = errors.Join(err, t.failure.err)
	if err != nil {
		return err
	}
	return saved.publish()
}
