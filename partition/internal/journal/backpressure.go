package journal

import "time"

// A rotation must end before the other file is full, because appends would then need their own
// syncs, and being behind would make them dearer. As a rotation falls behind, readers yield first,
// then producers, and at last followers.
//
// A rotation flushes the segments in steps, and rests between them (writeback.go). Its lag is how much fuller
// the active file is than the rotation's progress warrants. With growing lag:
//
//  1. The rests shorten, and reads from a slow disk are delayed (strain).
//  2. From restlessLag on, the steps grow, and producers get less of each frame (urgency).
//  3. From rationedLag on, producers on a slow disk may append only so many bytes for each step (ration).
//  4. Once the file has reached its limit, that ration applies to all appends, and so to followers.
//
// All this affects only speed.

const (
	// restlessLag is the lag from which a rotation does not rest.
	restlessLag = 0.15
	// rationedLag is the lag from which producers get a ration for each step.
	rationedLag = 0.25
	// maxUrgency bounds the factor by which a rotation that is behind enlarges its steps.
	maxUrgency = 8
	// rationLasts is when a ration is renewed without a step, so that one hung segment stops no other.
	rationLasts = time.Second
	rationPoll  = 10 * time.Millisecond
)

// lag is how far a rotation is behind, as the fraction of its limit by which the active file is too full.
type lag float64

// strain rises from 0 to 1 as the lag rises to restlessLag. It shortens the rests, and delays readers.
func (l lag) strain() float64 { return min(max(float64(l)/restlessLag, 0), 1) }

// urgency multiplies the steps, and divides the producers' part of a frame. From restlessLag on, every 2% add one.
func (l lag) urgency() int { return min(1+int(max(l-restlessLag, 0)*50), maxUrgency) }

// ration is what may be appended until the next step of a rotation has ended.
type ration struct {
	bytes              int // 0 before the first step, and on a fast disk
	produced, appended int // used by producers, and by all appends
	since              time.Time
}

// isUsedUpBy reports whether there is a ration, and one of its counters has reached it.
func (r ration) isUsedUpBy(used int) bool { return r.bytes > 0 && used >= r.bytes }

// Pace delays a producer's append of that size until the next frame, if producers have used their
// part of this one. On a saturated disk they thus slow down, and followers keep up with their leaders.
func (j *Journal) Pace(bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t := &j.tuner
	if !t.journalsLocked(bytes) {
		return
	}
	for j.accepting && t.producerAwaitsRationLocked() {
		t.pauseForRationLocked()
	}
	t.ration.produced += bytes
	for j.accepting && t.producerAwaitsNextFrameLocked() {
		_ = j.commitLocked(j.open.number) // an error clears accepting
	}
	if j.accepting {
		t.produced += bytes
	}
}
