package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file recovers a log directory after a crash. Appends that were acknowledged may then exist only as copies
// (entries) in the journal files, and a replay writes them to their segments. The entries of one segment are its
// run, which is skipped if the journal has since revoked it. Detach, which takes a directory offline, leaves the
// files as a crash does.
//
// A replay has three steps:
//
//  1. Load: read the files to find the runs, and make what was read durable.
//  2. Adopt: take over the files and runs, as if this process had written them.
//  3. Stop, as at a shutdown: write and sync each run's segment, and remove the files only if all succeeded.
//
// A crash during a replay is harmless. The files stay until every segment is synced, and writing an entry twice
// writes the same bytes to the same position.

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
	j.applier.progress.done.Store(0)
	j.applier.progress.total.Store(0)
	j.applier.progress.running.Store(true)
	defer j.applier.progress.running.Store(false)

	dir, err := j.FS.Stat(j.dir)
	if err == nil {
		err = j.Unapplied.find() // an earlier replay may have saved entries whose segment it did not find
	}
	if err != nil {
		// The disk has failed or is not mounted. It may have a journal, so the directory must not be used.
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	// A crash with records in the write cache leaves the file that reserved their disk space. They need it now.
	j.Cache.space.remove()

	// A crash during a commit tears the last frame. Nothing in it was acknowledged, and loading ignores it.
	loaded, err := j.loadDurably()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if loaded.unreadable != nil {
		// The disk cannot read a block, which may hold entries of any partition. The error may pass, so the
		// partitions that no other broker has are left out of this replay, and wait for the block.
		err = j.Held.holdOnlyCopies(loaded)
	}
	if err != nil {
		closeFiles(loaded.files...)
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if loaded.corrupt {
		// No crash explains this: the disk has lost or changed a frame or header that was durable. The valid
		// frames are still applied, but acknowledged records may be missing.
		j.corrupt.Store(true)
		j.logger.Error("the commit journal is corrupt; any missing records will be fetched from other replicas")
	}

	j.adopt(loaded, dir.ID)
	err = j.stop()
	switch {
	case err != nil && j.filesAreUnusable(err, loaded.files):
		// The disk hung, failed or was unmounted during the replay. That is treated as another crash.
		j.detach() // the next Replay opens the files again
		return fmt.Errorf("the replay of the commit journal was interrupted: %w", err)
	case err != nil:
		// The journal is readable, but a write failed, as when a full disk caused the crash. The files and their
		// runs stay. Each access to an incomplete segment tries its run again, and the other logs can be opened.
		j.logger.Error("failed to replay the commit journal; "+
			"the affected logs stay offline until they can be written: "+
			"repair the disk or, if it is full, free space or delete a topic", slog.Any("error", err))
	case len(loaded.runs) > 0:
		// The ordinary crash: the process was killed or lost power between an append and the next rotation.
		j.logger.Info("replayed the commit journal", slog.Int("segments", len(loaded.runs)))
	}
	// Without runs there is nothing to report, as after a clean stop or the crash of an idle broker.
	return nil
}

// replayProgress counts the entries of a Replay.
type replayProgress struct {
	running     atomic.Bool
	done, total atomic.Int64
}

// ReplayProgress returns how many entries a running Replay has applied. total is 0 during its first pass.
func (j *Journal) ReplayProgress() (done, total int64, running bool) {
	return j.applier.progress.done.Load(), j.applier.progress.total.Load(), j.applier.progress.running.Load()
}

// FoundCorruption reports whether a Replay may have missed committed entries.
func (j *Journal) FoundCorruption() bool { return j.corrupt.Load() }

// adopt makes the loaded files and their runs those of the journal, which has none: it is new or detached.
// The caller holds maintaining.
//
// Invariant: afterwards the journal is as if it had committed the loaded frames itself and then begun to stop, so
// stop and release need no special case for a replay. In particular:
//   - No run has an open segment, which marks it as needing a restore before its segment is read or changed.
//   - The next frame would directly follow the last loaded one, in position and in number. A journal that cannot be
//     removed still commits revocations, and the next replay would take a gap for corruption.
//   - It accepts no entries until Start has removed these files, so no new run can reuse the ID of a loaded one.
func (j *Journal) adopt(loaded *contents, dir vfs.FileID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.beginMountLocked(dir)
	j.adoptFilesLocked(loaded)
	j.adoptRunsLocked(loaded.runs)
}

// beginMountLocked ties the journal to the directory that is now at its path, until the next Detach.
func (j *Journal) beginMountLocked(dir vfs.FileID) {
	j.dirID = dir
	if j.detached {
		j.detached = false
		j.mount++ // segments that were opened while it was detached stay unusable
	}
	j.replayed = true
}

// adoptFilesLocked continues the loaded files. There are two, none after a clean stop, or one after a crash
// while Start was creating them or Stop was removing them.
func (j *Journal) adoptFilesLocked(loaded *contents) {
	j.setAside = loaded.corrupt // they may hold the only copy of records, so stop renames them instead
	j.committed = loaded.lastFrame
	j.open.reset(loaded.lastFrame + 1)
	for _, f := range loaded.files {
		j.spare = j.active
		j.active = f // the last has the newest frames
	}
}

func (j *Journal) adoptRunsLocked(runs map[uint64]*storedRun) {
	for id, stored := range runs {
		j.applier.progress.total.Add(int64(stored.entries))
		r := &run{id: id, path: filepath.Join(j.dir, stored.path), extent: stored.extent, found: stored.entries}
		partitionDir := filepath.Dir(r.path)
		j.runs[partitionDir] = append(j.runs[partitionDir], r)
	}
}

// filesAreUnusable reports whether, after a replay failed with err, no later restore could use the open files.
func (j *Journal) filesAreUnusable(err error, files []*file) bool {
	if errors.Is(err, errUnreadable) {
		return true // the entries could not be read a second time
	}
	for _, f := range files {
		err := readPadded(f, make([]byte, headerSize), 0)
		if err != nil {
			return true // a disk stall (disk.stall.timeout.ms) ends its open files for good
		}
	}
	return j.checkDir() != nil // the disk was unmounted, or another directory has taken the path
}

// loadDurably loads the journal files, and makes them durable as they were read.
//
// A kill between a write and its sync, or a failed sync, leaves a header or the last frame only in the page cache.
// Either can cancel entries: a new header empties its file, and a frame may hold revocations. If a later power cut
// took that back, the next replay would write those entries over whatever the segments hold by then.
func (j *Journal) loadDurably() (*contents, error) {
	loaded, err := load(j.dir, fileNames[:], j.FS.OpenRW)
	if err != nil {
		return nil, err
	}
	unchanged := true
	for _, f := range loaded.files {
		// A sync alone is not enough: after a failed one, the kernel considers the pages clean.
		headerErr := f.rewriteHeader()
		lastFrameErr := vfs.Rewrite(f.File, f.last, f.end)
		syncErr := f.Sync()
		err = errors.Join(err, headerErr, lastFrameErr, syncErr)
		unchanged = unchanged && f.endsAsLoaded()
	}
	if err == nil && unchanged {
		return loaded, nil
	}
	closeFiles(loaded.files...)
	if err != nil {
		return nil, err
	}
	// The kernel evicted such a clean page before it was rewritten, so the first load saw what the disk never had.
	return load(j.dir, fileNames[:], j.FS.OpenRW)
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
