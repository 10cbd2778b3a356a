package journal

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

// A commit queues behind whatever the disk is already writing. Flushing a whole journal file's
// worth of records at once would stall every producer, so segments are flushed in small steps.
// Durability does not depend on this file: a checkpoint flushes whatever these steps have left.

const (
	// maxUnflushed is the number of journaled bytes at which a segment is flushed before its checkpoint.
	maxUnflushed = 256 << 10
	// maxSteps is how many segments a checkpoint flushes separately. Any others share a syncfs.
	maxSteps = 1024
	// maxStepPause keeps a checkpoint of few segments short.
	maxStepPause = 100 * time.Millisecond
)

// countUnflushedLocked notes bytes that were added to a run.
func (j *Journal) countUnflushedLocked(r *run, bytes int) {
	if r.segment.unflushed += bytes; r.segment.unflushed >= maxUnflushed {
		j.busy.Add(r)
		j.busyAdded.Notify()
	}
}

// flushBusy flushes segments that have reached maxUnflushed, one at a time, until ctx ends.
func (j *Journal) flushBusy(ctx context.Context) {
	for j.busyAdded.Wait(ctx) {
		for _, r := range j.busy.Take() {
			if j.hasUnflushed(r, maxUnflushed) && r.segment.flush() != nil {
				j.due.Notify() // a checkpoint restores the segment
			}
		}
	}
}

// hasUnflushed reports whether a run is in force, and its segment has that many bytes to flush.
func (j *Journal) hasUnflushed(r *run, bytes int) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return r.segment != nil && r.revoked == 0 && r.segment.unflushed >= bytes
}

// flushGradually flushes the segments of runs one at a time, evenly over a period. It returns the
// runs that it did not flush, which are all the rest once it is too slow for the appends.
func (j *Journal) flushGradually(ctx context.Context, runs []*run, period time.Duration) (rest []*run) {
	steps, rest := j.chooseSteps(runs)
	began := time.Now()
	for i, r := range steps {
		pause := min(period/time.Duration(len(steps)), maxStepPause)
		overdue := time.Since(began) > checkpointEvery
		if overdue || j.mustHurry() || !clock.Sleep(ctx, time.Duration(i)*pause-time.Since(began)) {
			return slices.Concat(rest, steps[i:])
		}
		if flushed := j.hasUnflushed(r, 0) && r.segment.flush() == nil; !flushed {
			rest = append(rest, r)
		}
	}
	return rest
}

// chooseSteps returns the runs with the most unflushed bytes, and the others.
func (j *Journal) chooseSteps(runs []*run) (steps, rest []*run) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, r := range runs {
		if r.segment != nil && r.segment.unflushed > 0 {
			steps = append(steps, r)
		} else {
			rest = append(rest, r)
		}
	}
	slices.SortFunc(steps, func(a, b *run) int { return b.segment.unflushed - a.segment.unflushed })
	n := min(len(steps), maxSteps)
	return steps[:n], append(rest, steps[n:]...)
}

// mustHurry reports whether the journal has stopped, or will soon need its spare file.
func (j *Journal) mustHurry() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.accepting || j.active.end >= j.fileBytes
}
