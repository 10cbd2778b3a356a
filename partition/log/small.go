package log

import "sync/atomic"

// smallSegment is the least segment.bytes of Kafka 4.
const smallSegment = 1 << 20

// SmallSegments bounds the sealed segments below 1 MiB of all logs that share it. Each segment takes memory, files and time at a start, however little is in
// it. And clients decide when one is sealed: by settings of their topic, and by the timestamps of their records.
//
// A log that may have no more goes on in its newest segment until that is not small. Nothing is refused.
type SmallSegments struct {
	// A log may have Own in any case, and up to Each while all together have fewer than All.
	Own, Each, All int

	count atomic.Int64
}

// maySeal says whether the newest segment may be sealed for its size or its age. The writer lock is held.
func (l *Log) maySeal(a *active) bool {
	if a.size == 0 {
		return false
	}
	s, has := l.writer.cfg.Small, l.writer.small
	return s == nil || a.size >= smallSegment || has < s.Own || has < s.Each && s.count.Load() < int64(s.All)
}

// countSmall notes which sealed segments the log has now. The writer lock is held.
func (l *Log) countSmall(sealed []*segment) {
	all := l.writer.cfg.Small
	if all == nil {
		return
	}
	n := 0
	for _, s := range sealed {
		if s.size < smallSegment {
			n++
		}
	}
	all.count.Add(int64(n - l.writer.small))
	l.writer.small = n
}
