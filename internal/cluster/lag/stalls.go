package lag

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// A member that neither commits nor fetches may only be slow: a Java consumer does both once for up to 500 records.
// Silence therefore proves a stall only if it outlasts what the member's earlier commits let one expect. A single
// partition needs less, because a member that keeps up in its other partitions has time to spare.

const (
	// StalledAfter is the shortest stall of a whole member. It exceeds zooKeeperCommitInterval.
	StalledAfter = 70 * time.Second
	// partitionStalledAfter is the shortest stall of a partition whose owner keeps up in another.
	partitionStalledAfter = 20 * time.Second
	// defaultMaxPoll is the default of max.poll.interval.ms.
	defaultMaxPoll = 5 * time.Minute
	// longestPoll allows for the time that a History takes to show waiting records.
	longestPoll = defaultMaxPoll - 2*HistoryInterval
)

// expectedWait returns how long records can wait for the next commit of a member that works as it did before.
func (m *member) expectedWait() time.Duration {
	wait := m.timeline.longestWait()
	if m.id == "" { // it may be several processes, which commit at different times
		wait = m.longestWait
	}
	return max(2*commitDelay, wait*3/2, min(m.batchTime()*3/2, longestPoll))
}

// batchTime estimates how long the member needs for the records that it may have taken on at its last commit.
// recent holds the last few intervals between its commits, and the backlog at a time is the ends minus the
// commits. Without an interval, it assumes the longest poll.
func (m *member) batchTime() time.Duration {
	l, recent := m.timeline, m.timeline.recent()
	if len(recent) == 0 {
		return longestPoll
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

// timeFor returns how long some records take at the pace of an interval, up to longestPoll.
func (l timeline) timeFor(records float64, pace interval) time.Duration {
	return min(seconds(max(records, 0)/max(l.read(pace), 1)*(pace.to-pace.from).Seconds()), longestPoll)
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
	return runsOut && hasStoppedFetching(m.tracks, partitionStalledAfter)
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

// hasStoppedCommitting reports whether a wait is far beyond a timeline's habit, while records keep arriving. It is
// the only sign of a hung application whose client library keeps fetching. An application may commit after a
// number of records instead of a time, so the backlog must be unusual too.
func (l timeline) hasStoppedCommitting(wait, now time.Duration) bool {
	isLong := wait >= max(StalledAfter, 3*l.longestWait())
	isWritten := l.load(interval{now - StalledAfter, now}) > 0
	return len(l.recent()) >= 2 && isLong && isWritten && l.backlog(now) > 1.5*l.largestStep()
}

// hasStoppedFetching reports whether records wait to be fetched in one of the tracks, and no fetch has moved in a time.
func hasStoppedFetching(tracks []*track, wait time.Duration) bool {
	mayFetch := func(t *track) bool { return t.last().at-t.fetchedAt < wait || t.fetchesFromFollower() }
	hasUnfetched := func(t *track) bool { return t.lag() > 0 && !t.hasFetchedAll() }
	return slices.ContainsFunc(tracks, hasUnfetched) && !slices.ContainsFunc(tracks, mayFetch)
}

// findStalls marks the tracks in which the member is proven to have stopped.
func (m *member) findStalls() {
	candidates := slices.DeleteFunc(slices.Clone(m.behind), (*track).mayWaitForTransaction)
	if len(candidates) == 0 {
		return
	}
	limit := max(StalledAfter, m.expectedWait())
	// The fetches of a consumer that is no member are known only by a client ID, which others may use too.
	onlyFetches := m.id != "" && m.timeline.hasStoppedCommitting(m.silence(), m.now)
	isSilent := !m.partial && m.silence() >= limit
	m.isStalled = isSilent && (onlyFetches || hasStoppedFetching(m.tracks, limit))
	for _, t := range candidates {
		t.isStalled = m.isStalled || m.hasAbandoned(t)
		if t.isStalled {
			m.stalled = append(m.stalled, t)
		}
	}
}

// hasAbandoned reports whether the member has stopped in one partition, and works in another.
func (m *member) hasAbandoned(t *track) bool {
	wait := m.now - m.stillSince(t)
	limit := max(partitionStalledAfter, t.timeline.longestWait()*3/2, m.timeline.longestWait()*3/2)
	if wait < limit || !m.isOvertaken(t, 2*HistoryInterval) {
		return false
	}
	return hasStoppedFetching([]*track{t}, partitionStalledAfter) || t.timeline.hasStoppedCommitting(wait, m.now)
}

// stall describes a member that has stalled tracks.
func (g *group) stall(m *member) Finding {
	wait := longest
	for _, t := range m.stalled {
		wait = min(wait, max(m.now-m.stillSince(t), 0))
	}
	where := offsets(m.stalled)
	switch {
	case m.id == "" && g.size > 0:
		return Finding{Stalled, fmt.Sprintf("No member is known to own %s, where the group has stalled for %s.", where, span(wait)),
			"Check the members' subscriptions and logs. A member may not have noticed that the partition exists."}
	case !m.isStalled:
		return Finding{Stalled,
			fmt.Sprintf("%s has stalled in %s for %s, while it keeps up in other partitions.", m, where, span(wait)),
			"Read its log and a thread dump: the application has paused that partition, or the thread that handles it is blocked " +
				"or has died. The member is not short of capacity."}
	}
	evidence := fmt.Sprintf("%s has stalled in %s. It has committed nothing for %s although records wait, ", m, where, span(m.silence()))
	if hasStoppedFetching(m.tracks, StalledAfter) {
		evidence += "and has stopped fetching."
	} else {
		evidence += fmt.Sprintf("and used to commit within %s. Its client library still fetches.", span(max(m.timeline.longestWait(), HistoryInterval)))
	}
	remedy := "Read its log and a thread dump: it may be frozen, blocked on a record, or have paused its partitions. Restart it if it is stuck."
	if !slices.ContainsFunc(g.members, func(other *member) bool { return len(other.behind) == 0 && other.written > 0 }) && g.size > 1 {
		remedy += " If `barnabas group describe` shows a rebalance in progress, it may only be waiting for another member."
	}
	return Finding{Stalled, evidence, remedy}
}

// offsets names partitions with the offset from which the group has to continue.
func offsets(tracks []*track) string {
	return listed(tracks, func(t *track) string { return fmt.Sprintf("%s at offset %d", t.name(), t.last().Next()) })
}

func names(tracks []*track) string { return listed(tracks, (*track).name) }

func listed(tracks []*track, describe func(*track) string) string {
	var named []string
	for _, t := range tracks[:min(len(tracks), maxNamed)] {
		named = append(named, describe(t))
	}
	if more := len(tracks) - len(named); more > 0 {
		return fmt.Sprintf("%s and %s", strings.Join(named, ", "), display.Count(more, "more partition"))
	}
	return strings.Join(named, ", ")
}
