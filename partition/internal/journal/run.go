package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// run is the entries of one segment that a replay would apply. Journal.mu guards it.
type run struct {
	extent
	id       uint64
	path     string
	segment  *segment // nil if an earlier process wrote the run
	found    int      // the entries that Replay counted
	frame    uint64   // that has the last entry
	closing  bool     // it takes no more entries
	revoked  uint64   // the frame that has its second revocation, or 0
	restored bool

	failure failure // of its last restore; guarded by Journal.restoring
}

// needsRestoreLocked reports whether the segment may have lost entries, in a crash or a failed flush.
func (r *run) needsRestoreLocked() bool {
	return !r.restored && r.revoked == 0 && (r.segment == nil || r.segment.err != nil)
}

func (j *Journal) runLocked(dir, path string) *run {
	for _, r := range j.runs[dir] {
		if r.path == path {
			return r
		}
	}
	return nil
}

// runsAtLocked returns the run of a segment, or all runs of a partition directory.
func (j *Journal) runsAtLocked(path string) []*run {
	if r := j.runLocked(filepath.Dir(path), path); r != nil {
		return []*run{r}
	}
	return slices.Clone(j.runs[path])
}

func (j *Journal) allRunsLocked() (all []*run) {
	for _, runs := range j.runs {
		all = append(all, runs...)
	}
	return all
}

func (j *Journal) forgetLocked(r *run) {
	dir := filepath.Dir(r.path)
	if j.runs[dir] = slices.DeleteFunc(j.runs[dir], func(o *run) bool { return o == r }); len(j.runs[dir]) == 0 {
		delete(j.runs, dir)
	}
}

// revokeLocked queues the revocation of a run whose segment is flushed or abandoned. It does nothing if a
// checkpoint has dropped the run meanwhile.
func (j *Journal) revokeLocked(r *run) {
	if r.revoked == 0 && j.runLocked(filepath.Dir(r.path), r.path) == r {
		r.closing, r.revoked = true, j.open.number+1
		j.open.bytes, j.revoked = appendRevocation(j.open.bytes, r.id), appendRevocation(j.revoked, r.id)
	}
}

// release ensures that no replay will write to the segments at or below path.
func (j *Journal) release(path string) error {
	if !j.contains(path) {
		return nil
	}
	j.mu.Lock()
	mount := j.mount
	runs := j.runsAtLocked(path)
	for _, r := range runs {
		r.closing = true
	}
	j.mu.Unlock()
	if err := j.releaseRuns(path, runs, mount); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.checkMountLocked(mount) // Detach forgets runs without revoking them
}

func (j *Journal) contains(path string) bool {
	return j.dir == "." || strings.HasPrefix(path, j.dir+string(filepath.Separator))
}

func (j *Journal) releaseRuns(path string, runs []*run, mount uint64) error {
	if len(runs) == 0 {
		return nil
	}
	if err := j.persist(runs); err != nil {
		return fmt.Errorf("write journaled records to %s: %w", path, err)
	}
	if err := j.revoke(runs, mount); err != nil {
		// Removing the journal revokes everything, and needs no free space.
		if stopErr := j.Stop(); stopErr != nil {
			return errors.Join(err, stopErr)
		}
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
	for _, r := range runs {
		j.revokeLocked(r)
	}
	for _, r := range runs {
		if err := j.commitLocked(r.revoked); err != nil {
			return err
		}
		j.forgetLocked(r)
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
	open := slices.DeleteFunc(slices.Clone(runs), func(r *run) bool { return r.segment == nil || r.revoked > 0 })
	dirty := 0
	for _, r := range open {
		if r.segment.dirtyLocked() {
			dirty++
		}
	}
	backlog := j.tuner.hasBacklogLocked()
	j.mu.Unlock()
	each, workers := task.OnDisk[*run], flushWorkers
	if backlog { // a single sync of everything would take long enough to count as a stall
		each, workers = parallel.Each[*run], VolumeSyncThreshold
	} else if dirty >= VolumeSyncThreshold {
		j.SyncVolume() // flush syncs only the segments that this did not cover
	}
	var unwritten error // why a tail is still in the write cache
	each(open, workers, func(r *run) {
		err := r.segment.flush()
		j.mu.Lock()
		defer j.mu.Unlock()
		if isFull(err) && r.segment.err == nil { // any other failure calls for a restore
			unwritten = err
		}
	})
	if len(j.needingRestore(runs)) == 0 {
		return unwritten
	}
	return errors.Join(unwritten, j.restore(runs))
}

// needingRestore omits the runs that were flushed and dropped meanwhile.
func (j *Journal) needingRestore(runs []*run) []*run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(runs), func(r *run) bool {
		return !r.needsRestoreLocked() || j.runLocked(filepath.Dir(r.path), r.path) != r
	})
}
