package journal

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
)

// A commit queues behind whatever the disk is already writing. Flushing a whole journal file's
// worth of records at once would stall every producer, so segments are flushed in small steps.
// Between steps the disk belongs to commits, the metadata log and readers.
//
// A checkpoint takes as long as that needs, while the other file grows. On a slow or busy disk
// checkpoints are thus rarer, and write more for each seek. Only a checkpoint that would not end
// before the file's limit takes a larger share of the disk.
//
// Durability does not depend on this file: a checkpoint flushes whatever these steps have left.
//
// A checkpoint's lag is the fraction of its size limit by which the active file is fuller than the checkpoint's
// progress warrants. The strain rises from 0 to 1 with the lag, and shortens the rests. The tuner (tuner.go) sizes
// the steps from the lag and the disk's latency.

const (
	// maxSteps is how many steps a checkpoint plans on a fast disk.
	maxSteps = 1024
	// maxStepPause keeps a checkpoint of few segments short.
	maxStepPause = 100 * time.Millisecond
	// restFactor is the pause after a step, as a multiple of its duration. maxRest bounds it.
	restFactor = 3
	maxRest    = 500 * time.Millisecond
	// targetFill is the fraction of its limit that the active file may reach during a checkpoint without lag.
	targetFill = 0.65
)

// countUnflushedLocked notes bytes that were added to a run. A segment that has a whole step's worth of them is
// busy, and flushBusy flushes it without waiting for a checkpoint.
func (j *Journal) countUnflushedLocked(r *run, bytes int) {
	r.segment.unflushed += bytes
	if j.tuner.fillsStepLocked(r.segment.unflushed) {
		j.busy.Add(r)
		j.busyAdded.Notify()
	}
}

// flushBusy flushes segments that have a whole step to flush, one at a time, until ctx ends.
func (j *Journal) flushBusy(ctx context.Context) {
	for j.busyAdded.Wait(ctx) {
		for _, r := range j.busy.Take() {
			if !j.isBusy(r) {
				continue
			}
			err := r.segment.flush()
			if err != nil {
				j.due.Notify() // a checkpoint restores the segment
			}
		}
	}
}

// isBusy reports whether a run is in force, and its segment has a whole step to flush.
func (j *Journal) isBusy(r *run) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !r.isRevoked() && j.tuner.fillsStepLocked(r.segment.unflushed)
}

// flushGradually flushes the segments of a full file in steps, over at least a period. It returns the
// runs that it did not flush.
func (j *Journal) flushGradually(ctx context.Context, full *fullFile, period time.Duration) []*run {
	waiting := j.plan(full.runs)
	began := time.Now()
	planned := len(waiting)
	defer j.tuner.noteLastStep()
	for len(waiting) > 0 && j.staysGradual() && ctx.Err() == nil {
		var step []*run
		step, waiting = j.nextStep(full, waiting)
		stepBegan := time.Now()
		// Flushes that begin together share the commits of the file system's own journal.
		for _, r := range step {
			_ = r.segment.writeTail() // the flush tries again
		}
		parallel.Each(step, len(step), func(r *run) { _ = r.segment.flush() }) // a failure leaves the run unflushed
		done := planned - len(waiting)
		allowedFill := targetFill * float64(done) / float64(planned) // grows with the checkpoint's progress
		behind := lag(j.fill() - allowedFill)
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
func (j *Journal) plan(runs []*run) []*run {
	j.mu.Lock()
	defer j.mu.Unlock()
	runs = slices.DeleteFunc(slices.Clone(runs), func(r *run) bool { return r.segment == nil })
	slices.SortFunc(runs, func(a, b *run) int { return b.segment.unflushed - a.segment.unflushed })
	return runs[:j.tuner.plannedLocked(len(runs))]
}

// nextStep takes one step's runs from the start of waiting, and skips those that need no flush.
func (j *Journal) nextStep(full *fullFile, waiting []*run) (step, rest []*run) {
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
func (j *Journal) fill() float64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.accepting {
		return 1
	}
	return float64(j.active.end) / float64(j.tuner.sizes.Limit)
}

// DefersWriteback reports whether a sync of the whole file system would have to write a backlog
// that checkpoints are spreading over time.
func (j *Journal) DefersWriteback() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.tuner.enlargedLocked() && j.staysGradualLocked()
}

// staysGradual reports whether a checkpoint should continue in steps.
func (j *Journal) staysGradual() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.staysGradualLocked()
}

func (j *Journal) staysGradualLocked() bool {
	return j.accepting && j.tuner.staysGradualLocked(j.active.end)
}
