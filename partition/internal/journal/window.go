package journal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// This file writes entries, the journal's copies of appends, back to their segments. It takes one pass over the
// journal, in file order. Each segment is a target, whose entries wait in a window of memory so that it gets few
// large writes. When the window is full, a step writes and syncs the targets that have the most in it. A step
// is small enough never to look like a stalled disk.
//
// A target ends in one of three states:
//   - complete: it has all its entries;
//   - stopped: an entry did not fit, because the segment is missing, too short or has other batches. If that
//     entry may have been acknowledged, it and all later ones are saved in a file of their own (unapplied.go);
//   - failed: a step had an I/O error. It gets no further step, which would replace the error.

const (
	// restoreStepBytes and restoreStepSegments bound a step.
	restoreStepBytes    = 8 << 20
	restoreStepSegments = 32
	// windowPerSegment is the size of a window for each segment. Larger writes would save little.
	windowPerSegment = 512 << 10
	maxWindow        = 512 << 20
	// entryOverhead is about the memory of an entry without its data.
	entryOverhead = 160
)

// windowBytes is the memory of all windows in the process.
var windowBytes atomic.Int64

// windowBudget bounds windowBytes, except that each window may hold one step. A broker that starts has
// memory to spare. One that serves clients has only what the Go runtime may not use.
func (j *Journal) windowBudget() int64 {
	limit := memoryLimit.Load()
	switch {
	case limit <= 0:
		return 128 << 20
	case j.pastStartup.Load():
		return limit / 16
	}
	return limit / 4
}

// target is a segment that receives the entries of a run.
type target struct {
	path      string
	reliedOn  int64            // entries below this position may have been acknowledged
	restarted bool             // an earlier process or mount wrote the entries
	obsolete  func() bool      // reports that the run was revoked, so that path may name another segment
	saved     *unappliedWriter // nil if the entries come from such a file

	seen    int           // entries so far
	pending []storedEntry // those in the window
	data    pageBuffer    // of pending, until the step
	bytes   int64         // the memory of both
	file    vfs.File      // open during a step

	stopped    bool // an entry did not fit, so no later one is applied
	incomplete bool // those entries may have been acknowledged
	failure    failure
}

// failure is a step that could not be written. The zero value means none.
type failure struct {
	err     error
	entries []storedEntry // without their data
}

type window struct {
	j       *Journal
	targets []*target
	bytes   int64
}

// copyEntries durably writes the entries of runs to their targets, which record their own failures.
func (j *Journal) copyEntries(files []*file, byRun map[uint64]*target) error {
	w := &window{j: j, targets: slices.Collect(maps.Values(byRun))}
	defer w.free(w.targets)
	err := eachEntry(files, func(run uint64, _ []byte, e storedEntry) {
		if t := byRun[run]; t != nil {
			w.add(t, e)
		}
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	w.drain()
	return nil
}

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
		w.write([]*target{t}, w.j.writeStep)
	} else if w.full() {
		w.shrinkTo(w.bytes - restoreStepBytes/2)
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
	overBudget := windowBytes.Load() > w.j.windowBudget()
	ownSize := min(int64(len(w.targets))*windowPerSegment, maxWindow)
	return overBudget || w.bytes > ownSize
}

// shrinkTo writes steps until the window holds no more than limit bytes.
func (w *window) shrinkTo(limit int64) {
	slices.SortFunc(w.targets, func(a, b *target) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.path, b.path))
	})
	for rest := w.targets; w.bytes > limit; {
		step := firstStep(rest)
		w.write(step, w.j.writeStep)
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

// write passes a step to writeStep with the data of its entries, and then frees that.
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
	w.j.progress.done.Add(int64(entries))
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
func (j *Journal) writeStep(step []*target) {
	parallel.Each(step, len(step), func(t *target) { t.failure.err = j.writePending(t) })
	parallel.Each(step, len(step), (*target).endStep)
}

// writePending writes entries even if the page cache has them: after a failed sync the kernel considers
// such pages clean.
func (j *Journal) writePending(t *target) error {
	unapplied := t.pending
	if !t.stopped {
		f, err := j.FS.OpenRW(t.path)
		if err == nil {
			t.file = f
		}
		switch {
		case t.obsolete():
			return nil // only a check after the open shows that the file is the run's
		case errors.Is(err, vfs.ErrNotExist):
			err = j.checkDir() // the segment counts as missing only if the log directory is still there
		case err == nil:
			unapplied, err = apply(f, t.pending, t.restarted)
		}
		if err != nil || len(unapplied) == 0 {
			return err
		}
		t.stopped = true
		// Entries beyond reliedOn follow bytes that needed a flush, so no commit has acknowledged them.
		t.incomplete = unapplied[0].position < t.reliedOn
	}
	if t.incomplete && t.saved != nil {
		return t.saved.write(unapplied)
	}
	return nil
}

// endStep syncs and closes the segment. After an error it keeps the step's entries, so that it can be repeated.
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
