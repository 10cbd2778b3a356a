package lag

import (
	"slices"
	"time"
)

// A member that neither commits nor fetches may only be slow: a Java consumer does both once for up to 500 records.
// Its earlier commits give its rate for as long as its silence is what they let one expect.
//
// A track is one partition during the measurement. The member's timeline sums its tracks' log ends and commits over
// time. An interval is the time between two commits, and read returns the records that were committed in it.

const (
	// defaultMaxPoll is the default of max.poll.interval.ms.
	defaultMaxPoll = 5 * time.Minute
	// LongestPoll is the longest that a member is expected to work on one batch. It allows for the time that a leader
	// takes to see waiting records.
	LongestPoll = defaultMaxPoll - 2*HistoryInterval
	// longestFetchPause is how long a member that runs out of records may take to fetch again.
	longestFetchPause = 20 * time.Second
)

// expectedWait returns how long records can wait for the next commit of a member that works as it did before.
func (m *member) expectedWait() time.Duration {
	wait := m.timeline.longestWait()
	if m.id == "" { // it may be several processes, which commit at different times
		wait = m.longestWait
	}
	return max(2*commitDelay, wait*3/2, min(m.batchTime()*3/2, LongestPoll))
}

// batchTime estimates how long the member needs for the records that it may have taken on at its last commit.
// recent holds the last few intervals between its commits, and the backlog at a time is the ends minus the
// commits. Without an interval, it assumes the longest poll.
func (m *member) batchTime() time.Duration {
	l, recent := m.timeline, m.timeline.recent()
	if len(recent) == 0 {
		return LongestPoll
	}
	last := recent[len(recent)-1]
	batch := l.backlog(min(m.silentSince(), m.now) + HistoryInterval)
	// A member that has left most of its backlog alone several times has shown the size of its batches.
	tookMuch := func(in interval) bool { return 4*l.read(in) > l.backlog(in.from) }
	if len(recent) > 2 && !slices.ContainsFunc(recent, tookMuch) {
		batch = l.largestStep()
	}
	if held, known := m.held(); known {
		batch = min(batch, held)
	}
	needed := l.timeFor(batch, interval{recent[0].from, last.to})
	if len(recent) > 1 { // a consumer may commit a batch before it processes it
		needed = max(needed, l.timeFor(l.read(last), interval{recent[0].from, last.from}))
	}
	return needed
}

// timeFor returns how long some records take at the pace of an interval, up to LongestPoll.
func (l timeline) timeFor(records float64, pace interval) time.Duration {
	return min(seconds(max(records, 0)/max(l.read(pace), 1)*(pace.to-pace.from).Seconds()), LongestPoll)
}

// held returns the most uncommitted records that the member can have received: those that existed at its last fetches.
func (m *member) held() (records float64, known bool) {
	for _, t := range m.tracks {
		if t.selfAssigned || len(t.last().Log.Fetches) == 0 || t.fetchesFromFollower() {
			return 0, false
		}
		end := t.ends.reached(t.fetchedAt)
		for _, f := range t.last().Log.Fetches { // one that waited at the end has received the next records
			if i := slices.IndexFunc(t.ends, func(m mark) bool { return m.offset > f.Reached }); i >= 0 {
				end = max(end, t.ends[i].offset)
			}
		}
		records += max(float64(end-t.last().Next()), 0)
	}
	return records, true
}

// mayHaveStopped reports whether a rate between commits may be low only because the member stopped in that time. A
// consumer that commits by a timer then commits once more. If it works, it commits again, or fetches before it runs out
// of records.
func (m *member) mayHaveStopped(rate float64, intervals int) bool {
	held, known := m.held()
	prefetches := !slices.ContainsFunc(m.behind, func(t *track) bool { return !t.hasFetchedAll() })
	if !known || prefetches {
		return intervals < 2
	}
	runsOut := held < rate*max(m.silence(), zooKeeperCommitInterval/2).Seconds()
	return runsOut && hasStoppedFetching(m.tracks, longestFetchPause)
}

// silentSince returns the time since which records have waited, and the member has committed in no partition.
func (m *member) silentSince() time.Duration { return m.timeline.waitingSince(m.timeline.lastCommit()) }

// silence returns the time for which the member has committed nothing although records waited.
func (m *member) silence() time.Duration { return max(m.now-m.silentSince(), 0) }

// stillSince is silentSince for one partition.
func (m *member) stillSince(t *track) time.Duration {
	return t.waitingSince(max(t.timeline.lastCommit(), m.timeline.begin))
}

// isOvertaken reports whether the member has committed nothing in a partition during the measurement, but keeps up in
// another, where it has committed records that were newer by the given time. Clients process fetches in order,
// so slowness cannot cause that.
func (m *member) isOvertaken(t *track, by time.Duration) bool {
	since := m.stillSince(t)
	if since > m.now || t.last().Committed != t.first().Committed {
		return false
	}
	return slices.ContainsFunc(m.tracks, func(other *track) bool {
		return !other.isBehind && since+by >= other.ends[0].at && float64(other.last().Committed) > other.ends.estimate(since+by)+1
	})
}

// hasStoppedFetching reports whether records wait to be fetched in one of the tracks, and no fetch has moved in a time.
func hasStoppedFetching(tracks []*track, wait time.Duration) bool {
	mayFetch := func(t *track) bool { return t.last().at-t.fetchedAt < wait || t.fetchesFromFollower() }
	hasUnfetched := func(t *track) bool { return t.lag() > 0 && !t.hasFetchedAll() }
	return slices.ContainsFunc(tracks, hasUnfetched) && !slices.ContainsFunc(tracks, mayFetch)
}
