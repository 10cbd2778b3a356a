package journal

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// A rotation switches the journal to its other file, and flushes (syncs) the segments that have appends in the full
// one, so that this can be reused (rotation.go). A run is the journal's copies of one segment's appends.

// Writeback paces the flushes of segments. It reads the runs under Journal.mu, which it never holds during a flush.
//
// A commit queues behind whatever the disk is already writing. Flushing a whole journal file's
// worth of records at once would block every producer, so segments are flushed in small steps, each a
// group of segments that are synced together.
// Between steps the disk belongs to commits, the metadata log and readers.
//
// A rotation takes as long as that needs, while the other file grows. On a slow or busy disk
// rotations are thus rarer, and write more for each seek. Only a rotation that would not end
// before the file's limit takes a larger share of the disk.
//
// Durability does not depend on this file: a rotation flushes whatever these steps have left.
//
// A rotation's lag is the fraction of its size limit by which the active file is fuller than the rotation's
// progress warrants. The strain rises from 0 to 1 with the lag, and shortens the rests. The tuner (tuner.go) sizes
// the steps from the lag and the disk's latency.
type Writeback struct {
	j         *Journal
	busy      task.Pending[*run] // runs whose segment has a whole step to flush
	busyAdded task.Signal        // wakes flushBusy
}

const (
	// maxSteps is how many steps a rotation plans on a fast disk.
	maxSteps = 1024
	// maxStepPause keeps a rotation of few segments short.
	maxStepPause = 100 * time.Millisecond
	// restFactor is the pause after a step, as a multiple of its duration. maxRest bounds it.
	restFactor = 3
	maxRest    = 500 * time.Millisecond
	// targetFill is the fraction of its limit that the active file may reach during a rotation without lag.
	targetFill = 0.65
)

// countUnflushedLocked notes bytes that were added to a run. A segment that has a whole step's worth of them is
// busy, and flushBusy flushes it without waiting for a rotation.
func (wb *Writeback) countUnflushedLocked(r *run, bytes int) {
	r.segment.unflushed += bytes
	if wb.j.tuner.fillsStepLocked(r.segment.unflushed) {
		wb.busy.Add(r)
		wb.busyAdded.Notify()
	}
}

// flushBusy flushes segments that have a whole step to flush, one at a time, until ctx ends.
func (wb *Writeback) flushBusy(ctx context.Context) {
	for wb.busyAdded.Wait(ctx) {
		for _, r := range wb.busy.Take() {
			if !wb.isBusy(r) {
				continue
			}
			err := r.segment.flush()
			if err != nil {
				wb.j.due.Notify() // a rotation restores the segment
			}
		}
	}
}

// isBusy reports whether a run is in force, and its segment has a whole step to flush.
func (wb *Writeback) isBusy(r *run) bool {
	j := wb.j
	j.mu.Lock()
	defer j.mu.Unlock()
	return !r.isRevoked() && j.tuner.fillsStepLocked(r.segment.unflushed)
}

// flushGradually flushes the segments of a full file in steps, over at least a period. It returns the
// runs that it did not flush.
func (wb *Writeback) flushGradually(ctx context.Context, full *fullFile, period time.Duration) []*run {
	j := wb.j
	waiting := wb.plan(full.runs)
	began := time.Now()
	planned := len(waiting)
	defer j.tuner.noteLastStep()
	for len(waiting) > 0 && wb.staysGradual() && ctx.Err() == nil {
		var step []*run
		step, waiting = wb.nextStep(full, waiting)
		stepBegan := time.Now()
		// Flushes that begin together share the commits of the file system's own journal.
		for _, r := range step {
			_ = r.segment.writeTail() // the flush tries again
		}
		parallel.Each(step, len(step), func(r *run) { _ = r.segment.flush() }) // a failure leaves the run unflushed
		done := planned - len(waiting)
		allowedFill := targetFill * float64(done) / float64(planned) // grows with the rotation's progress
		behind := lag(wb.fill() - allowedFill)
		j.tuner.noteStep(behind, float64(len(step))/float64(planned))
		if len(waiting) > 0 {
			perSegment := min(period/time.Duration(planned), maxStepPause)
			aheadOfSchedule := time.Duration(done)*perSegment - time.Since(began)
			rest := min(max(aheadOfSchedule, restFactor*time.Since(stepBegan)), maxRest)
			// The rests shorten gradually, because a commit could wait for two steps that have none between them.
			clock.Sleep(ctx, time.Duration(float64(rest)*(1-behind.strain())))
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(full.runs), full.isFlushedLocked)
}

// isFlushedLocked reports whether a run's segment has had a successful flush that began after the switch.
func (f *fullFile) isFlushedLocked(r *run) bool {
	return r.segment.failureLocked() == nil && r.segment.flushed >= f.switched
}

// plan returns the runs to flush in steps, those with the most unflushed bytes first.
func (wb *Writeback) plan(runs []*run) []*run {
	j := wb.j
	j.mu.Lock()
	defer j.mu.Unlock()
	runs = slices.DeleteFunc(slices.Clone(runs), func(r *run) bool { return r.segment == nil })
	slices.SortFunc(runs, func(a, b *run) int { return b.segment.unflushed - a.segment.unflushed })
	return runs[:j.tuner.plannedLocked(len(runs))]
}

// nextStep takes one step's runs from the start of waiting, and skips those that need no flush.
func (wb *Writeback) nextStep(full *fullFile, waiting []*run) (step, rest []*run) {
	j := wb.j
	j.mu.Lock()
	defer j.mu.Unlock()
	maxSegments, maxBytes := j.tuner.stepLimitsLocked()
	bytes := 0
	for i, r := range waiting {
		if r.isRevoked() || full.isFlushedLocked(r) {
			continue
		}
		bytes += r.segment.unflushed
		tooLarge := len(step) > 0 && bytes > maxBytes // a step has at least one segment
		if len(step) == maxSegments || tooLarge {
			return step, waiting[i:]
		}
		step = append(step, r)
	}
	return step, nil
}

// fill returns the size of the active file as a fraction of its limit, or 1 if the journal has stopped.
func (wb *Writeback) fill() float64 {
	j := wb.j
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.accepting {
		return 1
	}
	return float64(j.active.end) / float64(j.tuner.sizes.Limit)
}

// HasBacklog reports whether a sync of the whole file system would have to write a backlog
// that rotations are spreading over time.
func (wb *Writeback) HasBacklog() bool {
	j := wb.j
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.tuner.enlargedLocked() && wb.staysGradualLocked()
}

// staysGradual reports whether a rotation should continue in steps.
func (wb *Writeback) staysGradual() bool {
	wb.j.mu.Lock()
	defer wb.j.mu.Unlock()
	return wb.staysGradualLocked()
}

func (wb *Writeback) staysGradualLocked() bool {
	j := wb.j
	return j.accepting && j.tuner.staysGradualLocked(j.active.end)
}
