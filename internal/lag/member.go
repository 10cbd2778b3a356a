package lag

import (
	"fmt"
	"slices"
	"time"
)

const (
	// margin is the ratio below which one rate counts as lower than another. Records arrive and are read in batches.
	margin = 0.8
	// minSpan is the shortest time over which a rate of reading is computed. One commit of many partitions can
	// appear in two samples.
	minSpan = 3 * time.Second
	// minCommits and minFetches are the fewest advances that give a rate.
	minCommits, minFetches = 2, 3
	// minInterval is the shortest Interval that gives a rate, because the stall check samples only every 5 s.
	minInterval = 20 * time.Second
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
	read     *float64 // nil: not measured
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

func lagOf(tracks []*track) (sum int64) {
	for _, t := range tracks {
		sum += t.lag()
	}
	return sum
}

// fallsBehind and catchesUp are both false if the rates are too close or prove nothing.
func (m *member) fallsBehind() bool { return m.hasRates() && *m.read < margin*m.leastLoad() }
func (m *member) catchesUp() bool   { return m.hasRates() && margin**m.read > m.mostLoad() }

// leastLoad and mostLoad bound the records per second that the member gets in the long run.
func (m *member) leastLoad() float64 { return min(m.written, m.usual) }
func (m *member) mostLoad() float64  { return max(m.written, m.usual) }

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
func (m *member) usualCommitWait() time.Duration {
	wait := 2 * commitDelay
	for _, t := range m.tracks {
		wait = max(wait, t.last().Log.CommitWait*3/2)
	}
	return wait
}

// findBehind sets the partitions in which the member does not keep up. No commit is overdue in a group that never commits.
func (m *member) findBehind(groupCommits bool) {
	usualWait := m.usualCommitWait()
	for _, t := range m.tracks {
		isOverdue := groupCommits && t.commitWait() > usualWait
		t.isBehind = isOverdue || !t.readsAtEnd()
		if t.isBehind {
			m.behind = append(m.behind, t)
		}
	}
}

// hasRates reports whether the member is behind, and its reading can be compared with its whole load.
func (m *member) hasRates() bool { return len(m.behind) > 0 && m.read != nil && !m.partial }

// measureReading sets the rate of reading. Commits are preferred, because fetches include what only fills a buffer.
// stableFor is the time since the last rebalance.
func (m *member) measureReading(stableFor time.Duration) {
	if len(m.behind) == 0 {
		m.read = &m.written
		return
	}
	m.read = rateOf(m.steps(committedAt), minCommits)
	hidesReading := func(t *track) bool { return t.hasFetchedAll() || t.last().fetch == nil }
	if m.read == nil && !slices.ContainsFunc(m.behind, hidesReading) && m.idleQuota() == nil {
		m.read = rateOf(m.steps(fetchedAt), minFetches)
	}
	if m.read == nil {
		m.read = m.rateBetweenCommits(stableFor)
	}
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

// rateBetweenCommits returns the rate of a member that commits too rarely for the measurement, or nil.
func (m *member) rateBetweenCommits(stableFor time.Duration) *float64 {
	rate := 0.0
	for _, t := range m.tracks {
		if !t.isBehind {
			rate += t.writeRate()
			continue
		}
		in := t.last().Log.LastInterval
		if in == nil || in.Length < minInterval || in.Read <= 0 {
			return nil
		}
		// The interval shows the member's speed only if it is recent, began after the last rebalance, and was
		// not limited by a lack of records.
		isCurrent := in.EndedAgo <= in.Length+commitDelay && in.EndedAgo+in.Length <= stableFor
		hadEnoughToRead := in.Backlog >= in.Read || float64(in.Read) < margin*float64(in.Written)
		if !isCurrent || !hadEnoughToRead {
			return nil
		}
		rate += float64(in.Read) / in.Length.Seconds()
	}
	return &rate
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
