package lag

import "time"

// A measurement may fall into a producer's burst or into its pause. A burst is a time in which a member's partitions
// are written faster than it reads. If bursts recur, the member's load is the average over their cycles.
//
// A load is the number of records written per second, and *m.read is the member's rate of reading. A timeline has the
// log ends of the member's partitions over time, in steps of HistoryInterval. Times count from the start of the
// measurement, so earlier ones are negative.

// minOverload is how long a single burst must have lasted before it counts as the member's load.
const minOverload = 25 * time.Second

// bursts returns the times in which the load exceeded a rate, oldest first.
func (l timeline) bursts(rate float64, now time.Duration) (found []interval) {
	const lookBack = MaxEnds * HistoryInterval
	for from := now - min(now-l.endsSince(), lookBack).Truncate(HistoryInterval); from < now; from += HistoryInterval {
		in := interval{from, from + HistoryInterval}
		switch {
		case l.load(in) <= rate:
		case len(found) > 0 && found[len(found)-1].to == from:
			found[len(found)-1].to = in.to
		default:
			found = append(found, in)
		}
	}
	return found
}

// cycleLoads returns the average loads of the last few cycles of bursts. It returns none unless the present burst or
// pause is no longer than the earlier ones.
func (l timeline) cycleLoads(rate float64, now time.Duration) (loads []float64) {
	const mostBursts = 4
	bursts := l.bursts(rate, now)
	bursts = bursts[max(len(bursts)-mostBursts, 0):]
	if len(bursts) < 2 {
		return nil
	}
	var longestBurst, longestPause time.Duration
	for i, next := range bursts[1:] {
		b := bursts[i]
		longestBurst, longestPause = max(longestBurst, b.to-b.from), max(longestPause, next.from-b.to)
		if b.from-HistoryInterval >= l.endsSince() { // otherwise it may have begun earlier
			loads = append(loads, l.load(interval{b.from, next.from}))
		}
		if next.to < now {
			loads = append(loads, l.load(interval{b.to, next.to}))
		}
	}
	last := bursts[len(bursts)-1]
	if last.to-last.from > longestBurst*3/2+HistoryInterval || now-last.to > longestPause*3/2+HistoryInterval {
		return nil
	}
	return loads
}

// reliefHasLasted reports whether the member's load was below its rate before the measurement too, as far as that is known.
// m.read must be set. m.cycles holds the result of cycleLoads, and endsSince is the earliest time for which the
// load is known.
func (m *member) reliefHasLasted() bool {
	before := interval{-minOverload, 0}
	return len(m.cycles) > 1 || m.timeline.endsSince() > before.from || m.timeline.load(before) < *m.read
}

// overloadHasLasted reports whether the member's load exceeded its rate well before the measurement. Without such a
// long history, the size of its lag must show that.
func (m *member) overloadHasLasted() bool {
	if len(m.cycles) > 0 {
		return true
	}
	before := interval{-minOverload, -minOverload / 2}
	if m.timeline.endsSince() > before.from {
		return float64(m.lag()) >= (m.written-*m.read)*(minOverload+Window).Seconds()
	}
	return m.timeline.load(before) > *m.read
}
