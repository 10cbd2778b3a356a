package journal

import (
	"cmp"
	"slices"
)

// A restore writes the entries of a run back to a segment that may have lost them, in a crash or a failed
// flush. applier.go does the writing. This file chooses the runs and records the outcome: a run is either
// restored, or keeps its failure and its entries for the next attempt.
//
// A run needs a restore if Replay found it or its handle has failed, until it is restored or revoked
// (needsRestoreLocked). It passes through these states:
//   - untried: it has no failure, and is not restored.
//   - failed: run.failure has the error of its last attempt, and the entries of the step that failed, if any.
//   - restored: each entry on which an acknowledgement may depend is durable in the segment, or in a file of
//     unapplied entries. The run has no failure. This is final, because it takes no more entries.
//
// Only a complete pass over the journal makes a run restored. While it still needs a restore, restore returns
// an error, so persist fails, and its callers neither revoke the run nor recycle or remove the files that have
// its entries. Repeating a pass is harmless, because it writes the same bytes to the same positions.
//
// Journal.restoring is held throughout. It guards run.failure and Journal.setAside, and keeps the journal files
// from being recycled. Journal.mu guards run.restored, and is not held while segments are written.

// restore durably rewrites the entries of those runs that need it, and returns the first error.
func (j *Journal) restore(runs []*run) error {
	j.restoring.Lock()
	defer j.restoring.Unlock()
	if err := j.checkDir(); err != nil { // an unmounted disk may return
		return err
	}
	runs = j.needingRestore(runs) // a concurrent call may have restored some
	// This may write to the segments: it retries the failed step of each run, up to the first run that is
	// untried or whose step succeeds. If there is none, each run keeps a failure, which is returned below.
	worthAPass := slices.ContainsFunc(runs, j.retryFailedStep)
	if worthAPass {
		err := j.restoreAll()
		if err != nil {
			return err
		}
	}
	var first error
	for _, r := range j.needingRestore(runs) {
		first = cmp.Or(first, r.failure.err)
	}
	return first
}

// retryFailedStep repeats the step at which the run's last restore failed, if there is one. A segment
// that stays unwritable thus does not cost a pass over the journal whenever its log is opened.
//
// It writes and syncs that step, and replaces r.failure with the result. Success makes the run untried again.
// It reports whether the run is now without a failure.
func (j *Journal) retryFailedStep(r *run) bool {
	if r.failure.err == nil {
		return true
	}
	t := j.targetOf(r)
	t.pending = r.failure.entries // what writeStep writes; their data is read from the journal
	j.applier.writeStep([]*target{t})
	t.saved.discard() // one step is not the whole run, so only a pass may publish saved entries
	r.failure = t.failure
	return r.failure.err == nil
}

// restoreAll serves all runs that need a restore with one pass over the files. Each is then restored or
// has a failure, unless the files cannot be read.
func (j *Journal) restoreAll() error {
	j.mu.Lock()
	runs := slices.DeleteFunc(j.runs.all(), func(r *run) bool { return !r.needsRestoreLocked() })
	// If this fails, the restore misses the uncommitted entries. They are never acknowledged, because
	// segment.Sync and OnVolume check for a failed segment after the commit.
	_ = j.commitLocked(j.lastEntry)
	var files []*file
	for _, f := range []*file{j.spare, j.active} { // oldest frames first
		if f != nil { // a copy, because commits continue
			files = append(files, &file{File: f.File, salt: f.salt, end: f.end})
		}
	}
	j.mu.Unlock()
	targets := map[uint64]*target{}
	for _, r := range runs {
		targets[r.id] = j.targetOf(r)
	}
	err := j.applier.copyEntries(files, targets)
	for _, r := range runs {
		if err == nil {
			j.finishRestore(r, targets[r.id])
		}
		targets[r.id].saved.discard()
	}
	return err
}

// finishRestore records the outcome of a complete pass.
func (j *Journal) finishRestore(r *run, t *target) {
	// Entries that did not fit are saved, unless their replica was deleted meanwhile.
	if t.failure.err == nil && !t.obsolete() {
		t.failure.err = t.saved.publish()
	}
	r.failure = t.failure
	// seen counts the entries of this pass, and found those that Replay counted, or 0 for a run of this mount.
	// If some are missing, the journal files are kept for the operator, under another name.
	if t.seen < r.found { // a frame has become corrupt since Replay loaded it
		j.setAside = true
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	r.restored = r.failure.err == nil
}

// targetOf returns a new target, which is the progress of one attempt to restore a run's segment (applier.go).
func (j *Journal) targetOf(r *run) *target {
	j.mu.Lock()
	defer j.mu.Unlock()
	return &target{
		path:      r.path,
		reliedOn:  r.reliedOn,       // a commit alone may have acknowledged the bytes below this position
		restarted: r.segment == nil, // an earlier process or mount wrote the entries
		// The deletion of a replica revokes its runs without waiting for the restore.
		obsolete: func() bool { return len(j.needingRestore([]*run{r})) == 0 },
		saved:    &unappliedWriter{j: j, run: r}, // takes the entries that do not fit the segment
	}
}
