package lag

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// The leaders of a member's partitions decide which are stalled (Partition.Stall). This file puts that into words.
//
// A track is one partition during the measurement, and m.behind has those in which the member does not keep up. A
// member's silence is the time for which it has committed nothing although records waited, and expectedWait is the
// silence that its earlier commits allow.

// StalledAfter is the shortest stall of a partition with an owner. It exceeds zooKeeperCommitInterval.
const StalledAfter = 70 * time.Second

// findStalls sets the tracks in which the member has stopped, and whether it has stopped altogether.
func (m *member) findStalls() {
	if m.isStoppedJob() {
		m.stalled, m.isStalled = m.behind, true
		return
	}
	for _, t := range m.behind {
		if t.isStalled() {
			m.stalled = append(m.stalled, t)
		}
	}
	if m.stalled == nil {
		return
	}
	since := m.now - m.stalledFor() + 2*HistoryInterval // the verdict and the history can each be one sample old
	m.isStalled = !slices.ContainsFunc(m.tracks, func(t *track) bool { return !t.isStalled() && t.progressedAt() > since })
}

// isStoppedJob reports whether a consumer without membership has stopped fetching and committing. The leaders give
// no verdict on it, because it does not say what it is meant to read.
func (m *member) isStoppedJob() bool {
	if len(m.behind) == 0 || !m.behind[0].selfAssigned || m.partial {
		return false
	}
	limit := max(StalledAfter, m.expectedWait())
	return m.silence() >= limit && hasStoppedFetching(m.tracks, limit) && !slices.ContainsFunc(m.behind, (*track).mayWaitForTransaction)
}

// progressedAt returns the time of the last commit, or without one, of the last fetch that moved.
func (t *track) progressedAt() time.Duration {
	if t.lastCommit().offset < 0 {
		return t.fetchedAt
	}
	return t.lastCommit().at
}

// stalledFor returns the length of the member's shortest stall.
func (m *member) stalledFor() time.Duration {
	wait := longest
	for _, t := range m.stalled {
		if !t.isStalled() { // it is a stopped job
			return m.silence()
		}
		wait = min(wait, time.Duration(t.last().Stall.Seconds)*time.Second)
	}
	return wait
}

// stall describes a member that has stalled tracks.
func (g *group) stall(m *member) Finding {
	where, wait := offsets(m.stalled), span(m.stalledFor())
	switch {
	case m.id == "" && g.size > 0:
		return Finding{Stalled, fmt.Sprintf("No member is known to own %s, where the group has stalled for %s.", where, wait),
			"Check the members' subscriptions and logs. A member may not have noticed that the partition exists."}
	case !m.isStalled:
		return Finding{Stalled,
			fmt.Sprintf("%s has stalled in %s for %s, while it makes progress in other partitions.", m, where, wait),
			"Read its log and a thread dump: the application has paused that partition, the thread that handles it is blocked " +
				"or has died, or the client cannot reach its leader."}
	}
	evidence := fmt.Sprintf("%s has stalled in %s. It has committed nothing for %s although records wait, ", m, where, wait)
	remedy := "Read its log and a thread dump: it may be frozen, blocked on a record, or have paused its partitions. Restart it if it is stuck."
	if slices.ContainsFunc(m.stalled, func(t *track) bool { return t.isStalled() && t.last().Stall.StillFetches }) {
		evidence += fmt.Sprintf("and used to commit within %s. Its client library still fetches.", span(max(m.timeline.longestWait(), HistoryInterval)))
	} else {
		evidence += "and has stopped fetching."
		remedy += " If it is still processing the records of one poll, lower max.poll.records."
	}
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
