package log

import "sync/atomic"

// smallSegment is the least segment.bytes of Kafka 4.
const smallSegment = 1 << 20

// SmallSegments limits the sealed segments below 1 MiB across logs. Every segment costs memory,
// files and startup time, and clients control rolling through topic settings and timestamps.
//
// A log at its limit postpones the roll until the segment reaches 1 MiB. No append is rejected.
type SmallSegments struct {
	// A log may always have Own small segments, and up to Each while the total is below All.
	Own, Each, All int

	count atomic.Int64
}

// maySeal says whether the newest segment may be sealed for its size or its age. The writer lock is held.
func (ss *segmentSet) maySeal(a *active) bool {
	if a.size == 0 {
		return false
	}
	limits := ss.writer.cfg.Small
	switch {
	case limits == nil || a.size >= smallSegment:
		return true // no limit applies
	case ss.writer.small < limits.Own:
		return true // whatever the other logs have
	}
	return ss.writer.small < limits.Each && limits.count.Load() < int64(limits.All)
}

// countSmall notes which sealed segments the log has now. The writer lock is held.
func (ss *segmentSet) countSmall(sealed []*segment) {
	all := ss.writer.cfg.Small
	if all == nil {
		return
	}
	n := 0
	for _, s := range sealed {
		if s.size < smallSegment {
			n++
		}
	}
	all.count.Add(int64(n - ss.writer.small))
	ss.writer.small = n
}
