package lag

import (
	"fmt"
	"slices"
	"time"
)

// This file works out where a member of the group is behind, and how fast it reads compared with its load, the
// records per second that are written to its partitions. A track is one partition during the measurement, with a
// point for each sample. A timeline sums the log ends and the commits of tracks over time, including the History that
// their leaders kept before the measurement. Its intervals are the times between commits, and its backlog is the ends
// minus the commits.

const (
	// margin is the ratio below which one rate counts as lower than another. Records arrive and are read in batches.
	margin = 0.8
	// minSpan is the shortest time over which a rate of reading is computed. One commit of many partitions can
	// appear in two samples.
	minSpan = 3 * time.Second
	// minCommits and minFetches are the fewest advances that give a rate.
	minCommits, minFetches = 2, 3
	// minInterval is the shortest time in a History that gives a rate.
	minInterval = 2 * HistoryInterval
)

// member is the owner of some partitions. Rates are computed for members, because a client with a backlog drains
// one partition at a time.
type member struct {
	id, host string // id is "" for the partitions without an owner
	tracks   []*track
	behind   []*track // those in which it does not keep up
	partial  bool     // it has partitions that were not measured, or that the caller may not see
	written  float64
	usual    float64  // the sum of usualWriteRate
	read     *float64 // how fast it commits records or, failing that, fetches them; nil: not measured

	now          time.Duration // the end of the measurement
	timeline     timeline      // of all tracks, if it has any
	longestWait  time.Duration // for a commit, in any one track
	cycles       []float64     // the loads of the last cycles, if its partitions are written in bursts
	lagHasPeaked bool          // read comes from earlier commits, the last of which did not leave the largest lag
	lagHasGrown  bool          // read comes from several earlier commits, each of which left a clearly larger lag
	stalled      []*track      // those of behind in which it has stopped, instead of being slow
	isStalled    bool          // it has stopped altogether
}

func (m *member) String() string {
	switch {
	case m.id == "":
		return "A consumer that is no member of the group"
	case m.host == "":
		return "Member " + m.id
	}
	return fmt.Sprintf("Member %s at %s", m.id, m.host)
}

func (m *member) lag() int64 { return lagOf(m.tracks) }

func (m *member) counted() (sum int64) {
	for _, t := range m.tracks {
		sum += t.counted()
	}
	return sum
}

func lagOf(tracks []*track) (sum int64) {
	for _, t := range tracks {
		sum += t.lag()
	}
	return sum
}

// fallsBehind and catchesUp are both false if the rates are too close or prove nothing.
func (m *member) fallsBehind() bool {
	lagGrows := !m.lagHasPeaked || len(m.cycles) > 0
	factor := margin
	if m.lagHasGrown { // the commits confirm even a small difference
		factor = 1
	}
	return m.hasRates() && *m.read < factor*m.leastLoad() && lagGrows && m.overloadHasLasted()
}

func (m *member) catchesUp() bool {
	return m.hasRates() && margin**m.read > m.mostLoad() && m.reliefHasLasted()
}

// loads returns estimates of the records per second that the member gets in the long run. One cycle may be chance.
// They are the measured rate (written), that rate corrected for a producer that stays with one partition (usual),
// and the averages from one burst of writes to the next (cycles).
func (m *member) loads() []float64 {
	if len(m.cycles) > 1 {
		return m.cycles
	}
	return append([]float64{m.written, m.usual}, m.cycles...)
}

func (m *member) leastLoad() float64 { return slices.Min(m.loads()) }
func (m *member) mostLoad() float64  { return slices.Max(m.loads()) }

// load returns the estimate that is reported.
func (m *member) load() float64 {
	if len(m.cycles) > 1 {
		return (m.leastLoad() + m.mostLoad()) / 2
	}
	return m.written
}

// provenRate returns a rate that a healthy member can sustain. Its load is not enough, because a burst that began
// during the measurement leaves it healthy however slowly it reads. Nor are its commits: offsets may have been compacted.
func (m *member) provenRate() float64 {
	if committed := rateOf(m.steps(committedAt), minCommits); committed != nil {
		return min(m.leastLoad(), *committed)
	}
	if commitsRarely := m.usualCommitWait() > 2*commitDelay; commitsRarely {
		return m.leastLoad()
	}
	return 0
}

// usualCommitWait returns how long records may wait before the member's commit is overdue. The client library of a
// hung application keeps fetching, so only an earlier wait of similar length shows that the member commits rarely.
func (m *member) usualCommitWait() time.Duration { return max(2*commitDelay, m.longestWait*3/2) }

// examine decides where the member is behind, where it has stalled, and how fast it reads.
func (m *member) examine(groupCommits bool, rebalancedAt time.Duration) {
	if len(m.tracks) > 0 {
		m.timeline = timelineOf(m.tracks, rebalancedAt)
	}
	for _, t := range m.tracks {
		t.timeline = timelineOf([]*track{t}, rebalancedAt)
		m.longestWait = max(m.longestWait, t.timeline.longestWait())
	}
	m.findBehind(groupCommits)
	m.findStalls()
	m.measureReading()
	if m.hasRates() {
		m.cycles = m.timeline.cycleLoads(*m.read, m.now)
	}
}

// findBehind sets the partitions in which the member does not keep up. No commit is overdue in a group that never commits.
func (m *member) findBehind(groupCommits bool) {
	usualWait := m.usualCommitWait()
	for _, t := range m.tracks {
		isOverdue := groupCommits && t.commitWait() > usualWait
		t.isBehind = t.isStalled() || isOverdue || !t.readsAtEnd(usualWait)
		if t.isBehind {
			m.behind = append(m.behind, t)
		}
	}
}

// hasRates reports whether the member is behind, and its reading can be compared with its whole load.
func (m *member) hasRates() bool {
	return len(m.behind) > 0 && m.read != nil && !m.partial && len(m.stalled) == 0
}

// measureReading sets the rate of reading. Commits are preferred, because fetches include what only fills a buffer.
func (m *member) measureReading() {
	if len(m.behind) == 0 {
		m.read = &m.written
		return
	}
	if m.isStalled {
		m.read = new(0.0)
		return
	}
	m.read = rateOf(m.steps(committedAt), minCommits)
	if m.read != nil {
		return
	}
	var byFetches *float64
	hidesReading := func(t *track) bool { return t.hasFetchedAll() || t.last().fetch == nil }
	if !slices.ContainsFunc(m.behind, hidesReading) && m.idleQuota() == nil {
		byFetches = rateOf(m.steps(fetchedAt), minFetches)
	}
	busy := m.busyIntervals()
	// The time before the first commit may include the application's start.
	isOnlyFirst := len(busy) == 1 && busy[0].from == m.timeline.begin
	if len(busy) == 0 || isOnlyFirst && byFetches != nil {
		m.read = byFetches
		return
	}
	l, last := m.timeline, busy[len(busy)-1].to
	rate := l.capacity(interval{busy[0].from, last})
	if m.mayHaveStopped(rate, len(busy)) || l.wasMuchFaster(rate, len(busy)) {
		return
	}
	m.read = &rate
	m.lagHasGrown = len(busy) > 1 && !slices.ContainsFunc(busy, func(in interval) bool {
		return l.backlog(in.to)-l.backlog(in.from) <= l.load(in)*HistoryInterval.Seconds()
	})
	m.lagHasPeaked = slices.ContainsFunc(busy, func(in interval) bool { return l.backlog(in.from) > l.backlog(last) })
}

// step is an advance of a member's offsets.
type step struct {
	at      time.Duration
	records int64
}

// position returns an offset in a sample, and when it was reached. The offset is negative if it is not known.
type position func(point) (offset int64, at time.Duration)

func committedAt(p point) (int64, time.Duration) { return int64(p.Committed), p.at - p.CommitAge }

func fetchedAt(p point) (int64, time.Duration) {
	if p.fetch == nil || p.shared {
		return -1, p.at
	}
	return int64(p.fetch.Reached), p.at
}

// steps returns one step for each sample in which the member advanced, in order. It returns none if an offset went
// back, or if the advance of a partition is not known.
func (m *member) steps(of position) (steps []step) {
	bySample := map[time.Duration]step{}
	for _, t := range m.tracks {
		for i := 1; i < len(t.points); i++ {
			from, _ := of(t.points[i-1])
			to, at := of(t.points[i])
			isHidden := to < 0 && t.points[i].shared
			// The offset went back, or has only now become known, or cannot be told from another reader's.
			if to < from || from < 0 && to >= 0 || isHidden {
				return nil
			}
			if to > from {
				sample := t.points[i].at
				bySample[sample] = step{max(at, bySample[sample].at), bySample[sample].records + to - from}
			}
		}
	}
	for _, s := range bySample {
		steps = append(steps, s)
	}
	slices.SortFunc(steps, func(a, b step) int { return int(a.at - b.at) })
	return steps
}

// rateOf returns the rate from the first step to the last, so that it does not depend on where the measurement cuts
// an interval.
func rateOf(steps []step, minSteps int) *float64 {
	if len(steps) < minSteps {
		return nil
	}
	length := steps[len(steps)-1].at - steps[0].at
	if length < minSpan {
		return nil
	}
	var sum int64
	for _, s := range steps[1:] {
		sum += s.records
	}
	return new(float64(sum) / length.Seconds())
}

// busyIntervals returns the last intervals between commits that left a backlog. They show the rate of a member that
// commits too rarely for the measurement. There are none once its next commit is overdue.
func (m *member) busyIntervals() []interval {
	l := m.timeline
	intervals := l.recent()
	first := len(intervals)
	for first > 0 && intervals[first-1].from >= l.endsSince() && !l.wasAtEnd(intervals[first-1].to) {
		first--
	}
	busy := intervals[first:]
	if len(busy) > 0 && m.id == "" && !l.hasAdvanced() { // it is not known where it began
		return nil
	}
	// silence is how long records have waited without a commit, and expectedWait what the earlier commits allow.
	if len(busy) == 0 || busy[len(busy)-1].to-busy[0].from < minInterval || m.silence() > m.expectedWait() {
		return nil
	}
	return busy
}

// wasMuchFaster reports whether one of the last intervals, and at least two are compared, refutes a rate. Then an
// outage or one difficult record may have lowered it.
func (l timeline) wasMuchFaster(rate float64, intervals int) bool {
	recent := l.recent()
	return slices.ContainsFunc(recent[max(len(recent)-max(intervals, 2), 0):], func(in interval) bool {
		return l.read(in) > 3*rate*(in.to-in.from).Seconds()
	})
}

// capacity returns the lowest rate of reading that explains the commit at the end of an interval. It is above the
// average if the member had to wait for records at first.
func (l timeline) capacity(in interval) float64 {
	rate, committed := l.read(in)/(in.to-in.from).Seconds(), l.committed(in.to)
	for at := in.to - minInterval; at > in.from; at -= HistoryInterval {
		rate = max(rate, (committed-l.end(at))/(in.to-at).Seconds())
	}
	return rate
}

// canShare reports whether a further member could take over some of its load.
func (m *member) canShare() bool {
	written := map[string]bool{}
	for _, t := range m.tracks {
		if t.writeRate() == 0 && t.lag() == 0 {
			continue
		}
		if written[t.last().Topic] {
			return true
		}
		written[t.last().Topic] = true
	}
	return false
}
