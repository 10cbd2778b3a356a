package journal

import "time"

// A checkpoint must end before the other file is full, because appends would then need their own
// syncs, and being behind would make them dearer. As a checkpoint falls behind, readers yield first,
// then producers, and at last followers.

const (
	// restlessLag is the lag from which a checkpoint does not rest.
	restlessLag = 0.15
	// rationedLag is the lag from which producers get a ration for each step.
	rationedLag = 0.25
	// maxUrgency bounds the factor by which a checkpoint that is behind enlarges its steps.
	maxUrgency = 8
	// rationLasts is when a ration is renewed without a step, so that one hung segment stops no other.
	rationLasts = time.Second
	rationPoll  = 10 * time.Millisecond
)

// lag is how far a checkpoint is behind, as the fraction of its limit by which the active file is too full.
type lag float64

// strain rises from 0 to 1 while the checkpoint gives up its rests.
func (l lag) strain() float64 { return min(max(float64(l)/restlessLag, 0), 1) }

// urgency multiplies the steps, and divides the producers' part of a frame. From restlessLag on, every 2% add one.
func (l lag) urgency() int { return min(1+int(max(l-restlessLag, 0)*50), maxUrgency) }

// ration is what may be appended until the next step of a checkpoint has ended.
type ration struct {
	bytes              int // 0 before the first step, and on a fast disk
	produced, appended int // used by producers, and by all appends
	since              time.Time
}

// noteStep records a step that flushed a fraction of a checkpoint's segments.
func (j *Journal) noteStep(behind lag, fraction float64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lag, j.ration = behind, ration{since: time.Now()}
	if j.device.slow() { // all rations together fit into the quarter beyond the limit
		j.ration.bytes = int(fraction * float64(j.sizes.Limit) / 6)
	}
}

// endLag ends a checkpoint's steps. The last ration stays in force until the files are switched.
func (j *Journal) endLag() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lag = 0
}

// atLimitLocked reports whether the active file reaches its limit with the frames that are in memory.
func (j *Journal) atLimitLocked() bool {
	end := j.active.end + int64(len(j.open.bytes))
	if j.writing {
		end += int64(j.sealedBytes)
	}
	return end >= j.sizes.Limit
}

// awaitRationLocked waits while scarce is true and a counter of j.ration has used it up, and adds to that counter.
func (j *Journal) awaitRationLocked(used *int, bytes int, scarce func() bool) {
	for j.accepting && j.ration.bytes > 0 && *used >= j.ration.bytes && scarce() {
		if time.Since(j.ration.since) >= rationLasts {
			j.ration = ration{bytes: j.ration.bytes, since: time.Now()}
			break
		}
		j.mu.Unlock()
		time.Sleep(rationPoll)
		j.mu.Lock()
	}
	*used += bytes
}

// Pace delays a producer's append of that size until the next frame, if producers have used their
// part of this one. On a saturated disk they thus slow down, and followers keep up with their leaders.
func (j *Journal) Pace(bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if bytes > j.device.maxAppend() {
		return
	}
	j.awaitRationLocked(&j.ration.produced, bytes, func() bool { return j.lag >= rationedLag })
	for j.accepting && j.produced >= j.device.producerBytes()/j.lag.urgency() {
		_ = j.commitLocked(j.open.number) // an error clears accepting
	}
	if j.accepting {
		j.produced += bytes
	}
}

// yieldAfterRead pauses a reader that had to wait for a slow disk, while a checkpoint needs that disk.
// The reader keeps at least a quarter of its speed.
func (j *Journal) yieldAfterRead(took time.Duration) {
	if took < slowLatency {
		return // it came from the page cache
	}
	j.mu.Lock()
	strain, slow := j.lag.strain(), j.device.slow()
	j.mu.Unlock()
	if slow {
		time.Sleep(min(time.Duration(restFactor*min(2*strain, 1)*float64(took)), maxRest))
	}
}
