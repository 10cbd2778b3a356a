package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A replay loads the journal files that a crash or a Detach has left, adopts their runs (the entries of each
// segment) as its own, and then stops the journal. Stopping restores every run to its segment, and removes
// the files only if all succeeded.

// errUnreadable marks the errors that concern the whole journal instead of one segment.
var errUnreadable = errors.New("read the commit journal")

// Replay applies and removes the journal of an earlier process or mount. It must succeed before the
// directory is used, and then does nothing. It fails if the journal is or becomes unusable, and the
// next call then starts again. A segment that cannot be written does not fail it: the segment keeps
// its entries, and cannot be opened until it has them.
func (j *Journal) Replay() error {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	if j.replayed {
		return nil
	}
	defer j.pastStartup.Store(true)
	j.progress.done.Store(0)
	j.progress.total.Store(0)
	j.progress.running.Store(true)
	defer j.progress.running.Store(false)
	dir, err := j.FS.Stat(j.dir)
	if err == nil {
		err = j.findUnapplied()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	j.space.remove() // it was kept for the records that are written now
	c, err := j.loadDurably()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if c.unreadable != nil {
		err = j.holdOnlyCopies(c)
	}
	if err != nil {
		closeFiles(c.files...)
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if c.corrupt {
		j.corrupt.Store(true)
		j.logger.Error("the commit journal is corrupt; any missing records will be fetched from other replicas")
	}
	j.adopt(c, dir.ID)
	err = j.stop()
	switch {
	case err != nil && j.lostFiles(err, c.files):
		j.detach() // the next Replay opens them again
		return fmt.Errorf("the replay of the commit journal was interrupted: %w", err)
	case err != nil:
		j.logger.Error("failed to replay the commit journal; "+
			"the affected logs stay offline until they can be written: "+
			"repair the disk or, if it is full, free space or delete a topic", slog.Any("error", err))
	case len(c.runs) > 0:
		j.logger.Info("replayed the commit journal", slog.Int("segments", len(c.runs)))
	}
	return nil
}

// replayProgress counts the entries of a Replay.
type replayProgress struct {
	running     atomic.Bool
	done, total atomic.Int64
}

// ReplayProgress returns how many entries a running Replay has applied. total is 0 during its first pass.
func (j *Journal) ReplayProgress() (done, total int64, running bool) {
	return j.progress.done.Load(), j.progress.total.Load(), j.progress.running.Load()
}

// FoundCorruption reports whether a Replay may have missed committed entries.
func (j *Journal) FoundCorruption() bool { return j.corrupt.Load() }

// adopt makes the loaded files and their runs those of the journal.
func (j *Journal) adopt(c *contents, dir vfs.FileID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dirID = dir
	if j.detached {
		j.detached = false
		j.mount++
	}
	j.replayed = true
	j.setAside = c.corrupt
	j.committed = c.lastFrame
	j.open.reset(c.lastFrame + 1)
	for _, f := range c.files {
		j.spare = j.active
		j.active = f // the last has the newest frames
	}
	for id, stored := range c.runs {
		j.progress.total.Add(int64(stored.entries))
		r := &run{id: id, path: filepath.Join(j.dir, stored.path), extent: stored.extent, found: stored.entries}
		j.runs[filepath.Dir(r.path)] = append(j.runs[filepath.Dir(r.path)], r)
	}
}

// lostFiles reports whether, after a replay failed with err, no later restore could use the open files.
// A stall of the disk ends them for good.
func (j *Journal) lostFiles(err error, files []*file) bool {
	if errors.Is(err, errUnreadable) {
		return true
	}
	for _, f := range files {
		err := readPadded(f, make([]byte, headerSize), 0)
		if err != nil {
			return true
		}
	}
	return j.checkDir() != nil
}

// loadDurably loads the journal files, and makes them durable as they were read. A kill or a failed sync
// may have left a header or the last frame only in the page cache, and either can revoke entries.
func (j *Journal) loadDurably() (*contents, error) {
	c, err := load(j.dir, fileNames[:], j.FS.OpenRW)
	if err != nil {
		return nil, err
	}
	unchanged := true
	for _, f := range c.files {
		err = errors.Join(err, f.rewriteHeader(), vfs.Rewrite(f.File, f.last, f.end), f.Sync())
		unchanged = unchanged && f.endsAsLoaded()
	}
	if err == nil && unchanged {
		return c, nil
	}
	closeFiles(c.files...)
	if err != nil {
		return nil, err
	}
	return load(j.dir, fileNames[:], j.FS.OpenRW) // the kernel dropped such a page before it was rewritten
}

// endsAsLoaded reports whether the file still has the header and the last frame that load found.
func (f *file) endsAsLoaded() bool {
	hasLast := f.last == f.end // a file without frames has none to lose
	err := f.eachFrame(f.last, f.end, func(int64, []byte) { hasLast = true })
	recycled, headerErr := f.recycled()
	if err != nil || headerErr != nil {
		return false // the next load reports it
	}
	return hasLast && !recycled
}
