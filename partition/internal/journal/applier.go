package journal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// applier writes the journal's copies of appends, its entries, back to their segments after a crash or a failed sync.
// Each call of copyEntries has its own window and targets, so it needs no lock.
//
// It writes in steps, each of which writes and syncs the waiting entries of some targets. Steps are small, because no
// operation may exceed disk.stall.timeout.ms.
//
// A restore takes one pass over the journal, in file order. Whenever the window is full, steps write the targets that
// have the most in it. At the end, drain (drain.go) writes the rest. Each target ends in one of four states:
//   - complete: it has all its entries.
//   - obsolete: its run was revoked meanwhile, and its entries are dropped.
//   - stopped: an entry did not fit, because the segment is missing, is too short, or has a different batch with a
//     valid checksum there (apply.go). No later entry is applied, since it would follow a gap or foreign records.
//   - failed: a step had an I/O error. It gets no further step in this pass, so that the error is kept.
//
// Invariant: no entry on which an acknowledgement may depend is given up. The caller (restore.go) keeps the
// journal until a failed target is restored. If a stopped one has such entries left, the applier saves them in a file
// of their own, which the caller then gives its final name (unapplied.go).
type applier struct {
	j        *Journal
	progress replayProgress
}

const (
	// A step takes further targets until it has restoreStepBytes, and at most restoreStepSegments of them.
	restoreStepBytes    = 8 << 20
	restoreStepSegments = 32
	// A window has windowPerSegment for each of its targets, up to maxWindow. Larger writes would save little.
	windowPerSegment = 512 << 10
	maxWindow        = 512 << 20
	// entryOverhead is about the memory of an entry without its data.
	entryOverhead = 160
)

// windowBytes is the memory of all windows in the process. Each log directory has its own journal and window.
var windowBytes atomic.Int64

// windowBudget bounds windowBytes, except that each window may hold one step. It affects only speed. A broker
// that starts has memory to spare, while one that serves clients needs most of its limit for them.
func (a *applier) windowBudget() int64 {
	limit := memoryLimit.Load() // of the process
	switch {
	case limit <= 0: // it is not known
		return 128 << 20
	case a.j.pastStartup.Load():
		return limit / 16
	}
	return limit / 4
}

// target is a segment that is being restored from the entries of a run, with the progress of that.
//
// A run is revoked before its segment is truncated, replaced or removed, and must never be applied after that. Such a
// change first waits for a running restore, with one exception: the deletion of a whole replica. A new replica may
// then have another file at the same path.
type target struct {
	path string
	// reliedOn is the position up to which appends may have been acknowledged on the strength of the journal alone.
	// An entry beyond it follows an append that bypassed the journal, as large ones do. Only a sync of the segment
	// itself could acknowledge that entry, and the segment then needs no restore to have it.
	reliedOn  int64
	restarted bool             // the entries are from before a restart; apply accepts ENOSPC if the disk has them
	obsolete  func() bool      // reports whether the run has been revoked since the restore began
	saved     *unappliedWriter // takes what does not fit; nil if the entries are being read from such a file

	seen    int           // entries so far; the caller detects a corrupt journal by getting fewer than it expects
	pending []storedEntry // those in the window
	data    pageBuffer    // a copy of their data, until the step
	bytes   int64         // the memory of both
	file    vfs.File      // open during a step

	stopped  bool // an entry did not fit, so no later one is applied
	mustSave bool // the entries from that one on may include acknowledged ones
	failure  failure
}

// failure is a step that could not be written. The zero value means none.
type failure struct {
	err error
	// entries lets the caller repeat just this step, to learn whether another pass is worthwhile. They have no
	// data, which is then read from the journal again.
	entries []storedEntry
}

// window holds the pending entries of one restore in memory, so that each segment gets few large writes. bytes is the
// sum of the bytes of all the restore's targets.
type window struct {
	applier *applier
	targets []*target
	bytes   int64
}

// copyEntries writes and syncs the entries of runs to their targets, which record their own failures. Its error
// means that the journal files could not be read.
func (a *applier) copyEntries(files []*file, byRun map[uint64]*target) error {
	w := &window{applier: a, targets: slices.Collect(maps.Values(byRun))}
	defer w.free(w.targets)
	err := eachEntry(files, func(run uint64, _ []byte, e storedEntry) {
		if t := byRun[run]; t != nil {
			w.add(t, e)
		}
	})
	if vfs.AsUnreadable(err) != nil {
		err = a.skipFrames(w.targets, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	w.drain()
	return nil
}

// add keeps an entry for its target, and writes steps if the target or the window has become full.
func (w *window) add(t *target, e storedEntry) {
	t.seen++
	if t.failure.err != nil {
		return // the next restore starts again from the first entry
	}
	t.data.add(e.data)
	e.data = nil // the reader reuses that memory
	t.pending = append(t.pending, e)
	w.account(t, int64(e.size)+entryOverhead)
	if t.bytes >= restoreStepBytes {
		w.write([]*target{t}, w.applier.writeStep)
	} else if w.full() {
		w.shrinkTo(w.bytes - restoreStepBytes/2) // one step normally frees that much, and the rest keeps growing
	}
}

func (w *window) account(t *target, bytes int64) {
	t.bytes += bytes
	w.bytes += bytes
	windowBytes.Add(bytes)
}

func (w *window) full() bool {
	if w.bytes <= restoreStepBytes {
		return false // every window may hold one step
	}
	overBudget := windowBytes.Load() > w.applier.windowBudget()
	ownSize := min(int64(len(w.targets))*windowPerSegment, maxWindow)
	return overBudget || w.bytes > ownSize
}

// shrinkTo writes steps until the window holds no more than limit bytes.
func (w *window) shrinkTo(limit int64) {
	slices.SortFunc(w.targets, func(a, b *target) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.path, b.path))
	})
	// w.bytes is the sum of the targets' bytes, so while it is positive, no step is empty.
	for rest := w.targets; w.bytes > limit; {
		step := firstStep(rest)
		w.write(step, w.applier.writeStep)
		rest = rest[len(step):]
	}
}

// firstStep returns the first targets that make up a step. They must be sorted by descending size.
func firstStep(targets []*target) []*target {
	targets = targets[:min(len(targets), restoreStepSegments)]
	var size int64
	for i, t := range targets {
		nothingPending := t.bytes == 0 // as after a failure, which another step would replace
		if size >= restoreStepBytes || nothingPending {
			return targets[:i]
		}
		size += t.bytes
	}
	return targets
}

// write passes a step to writeStep with the data of its entries, and then frees that. drain has its own writeStep.
func (w *window) write(step []*target, writeStep func([]*target)) {
	entries := 0
	for _, t := range step {
		entries += len(t.pending)
		data := t.data.join()
		for i, e := range t.pending {
			t.pending[i].data = data[:e.size]
			data = data[e.size:]
		}
	}
	writeStep(step)
	w.applier.progress.done.Add(int64(entries))
	w.free(step)
}

func (w *window) free(targets []*target) {
	for _, t := range targets {
		t.data.free()
		w.account(t, -t.bytes)
	}
}

// writeStep durably writes the pending entries of targets. Syncs that begin together share the commits
// of the file system's own journal.
func (a *applier) writeStep(step []*target) {
	parallel.Each(step, len(step), func(t *target) { t.failure.err = a.writePending(t) })
	parallel.Each(step, len(step), (*target).endStep)
}

// writePending applies a target's waiting entries to its segment, or saves them once it has stopped. It writes them
// even if the page cache has them: after a failed sync the kernel considers such pages clean.
func (a *applier) writePending(t *target) error {
	unapplied := t.pending
	if !t.stopped {
		f, err := a.j.FS.OpenRW(t.path)
		if err == nil {
			t.file = f
		}
		switch {
		case t.obsolete():
			// A run is revoked before its file is replaced. Checking after the open thus shows that f is the run's.
			return nil
		case errors.Is(err, vfs.ErrNotExist):
			// If the whole log directory is gone, its disk may only be unmounted. That is a failure, to be retried.
			err = a.j.checkDir()
		case err == nil:
			unapplied, err = a.applyOverUnreadable(t) // returns those from the first that does not fit
		}
		if err != nil || len(unapplied) == 0 {
			return err
		}
		t.stopped = true
		// If the rest begins at reliedOn or later, no acknowledgement depends on it, and it is dropped. The ordinary
		// cause is a crash that has lost the unsynced append before it.
		t.mustSave = unapplied[0].position < t.reliedOn
	}
	if t.mustSave && t.saved != nil {
		return t.saved.write(unapplied) // durably; the caller discards the file if the run is revoked meanwhile
	}
	return nil
}

// endStep syncs and closes the segment. After an error it keeps the step's entries in t.failure.
func (t *target) endStep() {
	if t.file != nil {
		if t.failure.err == nil {
			t.failure.err = t.file.Sync()
		}
		t.failure.err = errors.Join(t.failure.err, t.file.Close())
		t.file = nil
	}
	if t.failure.err != nil {
		for i := range t.pending {
			t.pending[i].data = nil
		}
		t.failure.entries = t.pending
	}
	t.pending = nil
}
