package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// This file keeps a replay from undoing later changes to a segment. The journal's copies of a segment's appends
// (entries) form a run, and a replay writes every run to the path that it names. Before anything but an append
// changes that path, the run is released in three steps:
//
//  1. It is closed, so that it takes no more entries.
//  2. It is persisted: the segment is flushed (synced itself), or if that fails, restored from the entries.
//  3. It is revoked: two successive frames record that a replay must skip it, and both are committed.
//
// Only the run of a segment that is being deleted skips step 2. The journal forgets a run when its revocation
// is durable, when a rotation has recycled all its entries, and when the journal stops or is detached.
// Any of that can happen while a release does not hold the lock.

// run is the entries of one segment that a replay would apply. Journal.mu guards it.
//
// It moves only forward through these states, and may skip some:
//   - open: it takes the appends of the handle in segment, if it has one.
//   - closing: it takes no more entries.
//   - revoked (revokedIn > 0, and closing too): its revocation is queued, and is durable once that frame is committed.
//   - forgotten: it is no longer in Journal.runs, and a new run may have its path.
type run struct {
	extent
	id        uint64
	path      string
	segment   *segment // the handle that appended; nil if an earlier process or mount wrote the run
	found     int      // the entries that Replay counted
	frame     uint64   // number of the frame that has the last entry
	closing   bool     // it takes no more entries
	revokedIn uint64   // number of the frame that has its second revocation, or 0
	restored  bool     // a restore has made its entries durable in the segment, or saved those that do not fit

	failure failure // of its last restore; guarded by Journal.restoring
}

// isRevoked reports whether the run's revocation is queued or durable.
func (r *run) isRevoked() bool { return r.revokedIn > 0 }

// needsRestoreLocked reports whether the segment may have lost entries, in a crash or a failed flush.
func (r *run) needsRestoreLocked() bool {
	if r.restored || r.isRevoked() {
		return false
	}
	foundByReplay := r.segment == nil
	return foundByReplay || r.segment.err != nil
}

// revokeLocked queues the revocation of a run whose segment is flushed or abandoned. It does nothing if a
// rotation has dropped the run meanwhile.
func (j *Journal) revokeLocked(r *run) {
	if r.isRevoked() || j.runs.isForgotten(r) {
		return
	}
	r.closing = true
	r.revokedIn = j.open.number + 1 // the frame after the open one repeats its revocations
	j.open.bytes = appendRevocation(j.open.bytes, r.id)
	j.revocations = appendRevocation(j.revocations, r.id)
}

// release ensures that no replay will write to the segments at or below path.
func (j *Journal) release(path string) error {
	if !j.contains(path) {
		return nil
	}
	j.mu.Lock()
	mount := j.mount
	runs := j.runs.at(path)
	for _, r := range runs {
		r.closing = true
	}
	j.mu.Unlock()
	err := j.releaseRuns(path, runs, mount)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.checkMountLocked(mount) // Detach forgets runs without revoking them
}

// contains reports whether a path is below the log directory.
func (j *Journal) contains(path string) bool {
	return j.dir == "." || strings.HasPrefix(path, j.dir+string(filepath.Separator))
}

// releaseRuns persists and revokes the closed runs at or below path.
func (j *Journal) releaseRuns(path string, runs []*run, mount uint64) error {
	if len(runs) == 0 {
		return nil
	}
	err := j.persist(runs)
	if err != nil {
		return fmt.Errorf("write journaled records to %s: %w", path, err)
	}
	err = j.revoke(runs, mount)
	if err == nil {
		return nil
	}
	// Removing the journal revokes everything, and needs no free space.
	stopErr := j.Stop()
	if stopErr != nil {
		return errors.Join(err, stopErr)
	}
	return nil
}

// revoke durably revokes runs that were looked up while Journal.mount had the given value.
func (j *Journal) revoke(runs []*run, mount uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if mount != j.mount {
		return nil // Detach has dropped the runs, and their frame numbers mean nothing in the present journal
	}
	for _, r := range runs { // all are queued first, so that they share their frames
		j.revokeLocked(r)
	}
	for _, r := range runs {
		err := j.commitLocked(r.revokedIn)
		if err != nil {
			return err
		}
		j.runs.forget(r)
	}
	return nil
}

const (
	// VolumeSyncThreshold is the number of dirty files at which one syncfs is cheaper than syncing each.
	VolumeSyncThreshold = 32
	// flushWorkers is how many segments are flushed at once otherwise.
	flushWorkers = 4
)

// persist makes the segments of runs durable without the journal.
func (j *Journal) persist(runs []*run) error {
	j.mu.Lock()
	// A run without a handle can only be restored, and a revoked one needs nothing.
	open := slices.DeleteFunc(slices.Clone(runs), func(r *run) bool { return r.segment == nil || r.isRevoked() })
	dirty := 0
	for _, r := range open {
		if r.segment.dirtyLocked() {
			dirty++
		}
	}
	backlog := j.tuner.hasBacklogLocked()
	j.mu.Unlock()
	each := task.OnDisk[*run]
	workers := flushWorkers
	if backlog {
		// A slow disk has much to write. A single sync of everything would take long enough to exceed
		// disk.stall.timeout.ms.
		each = parallel.Each[*run]
		workers = VolumeSyncThreshold
	} else if dirty >= VolumeSyncThreshold {
		j.SyncVolume() // flush syncs only the segments that this did not cover
	}
	var unwritten error // why a tail is still in the write cache
	each(open, workers, func(r *run) {
		err := r.segment.flush()
		j.mu.Lock()
		defer j.mu.Unlock()
		if isDiskFull(err) && r.segment.err == nil { // any other failure calls for a restore
			unwritten = err
		}
	})
	if len(j.needingRestore(runs)) == 0 {
		return unwritten
	}
	return errors.Join(unwritten, j.restore(runs))
}

// needingRestore returns those of the runs that need a restore and have not been forgotten.
func (j *Journal) needingRestore(runs []*run) []*run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(runs), func(r *run) bool {
		return !r.needsRestoreLocked() || j.runs.isForgotten(r)
	})
}
