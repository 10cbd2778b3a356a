package lag

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file reconstructs how log ends and committed offsets moved, before and during a measurement of a group's lag.
// A track is one partition, and its points are its states in the measurement's samples. Times count from the start of
// the measurement, and longest stands for an infinite one.

const (
	// HistoryInterval is the time between two samples of a leader, and so the resolution of a History.
	HistoryInterval = 5 * time.Second
	// MaxEnds bounds History.Ends. It covers two polls of a Java consumer that takes all of max.poll.interval.ms.
	MaxEnds = 128
	// MaxCommits bounds History.Commits.
	MaxCommits = 8
	// MaxTrailing is the number of offsets that a consumer at the end may leave uncommitted: a transaction's
	// marker, and the last record if it commits that record's own offset.
	MaxTrailing = 2
)

// History is what a partition's leader saw before the measurement, since it became the leader.
type History struct {
	// Ends has the high watermark in the first sample, and in each in which it had grown. It is oldest first.
	Ends []Mark
	// Commits has the committed offset in the first sample, which may be -1, and each advance. It is oldest first.
	Commits []Mark
	// OwnedFor is the time since the owner changed or the committed offset went back.
	OwnedFor time.Duration
	// Unfetched is the time since a fetch of the owner last moved.
	Unfetched time.Duration
}

// Mark is an offset at an earlier time.
type Mark struct {
	AgoMs  int64     `json:"t"`
	Offset id.Offset `json:"o"`
}

// mark is an offset at a time of the measurement. Earlier times are negative.
type mark struct {
	at     time.Duration
	offset id.Offset
}

func (m Mark) before(at time.Duration) mark {
	return mark{at - time.Duration(m.AgoMs)*time.Millisecond, m.Offset}
}

// series is a sequence of offsets that does not decrease. It is not empty.
type series []mark

// index returns that of the last mark up to a time, or 0.
func (s series) index(at time.Duration) int {
	return max(sort.Search(len(s), func(i int) bool { return s[i].at > at })-1, 0)
}

// reached returns the offset that had certainly been reached at a time.
func (s series) reached(at time.Duration) id.Offset { return s[s.index(at)].offset }

// estimate is like reached, but spreads each increase over the HistoryInterval in which it happened.
func (s series) estimate(at time.Duration) float64 {
	i := s.index(at)
	if i == len(s)-1 {
		return float64(s[i].offset)
	}
	from, to := max(s[i].at, s[i+1].at-HistoryInterval), s[i+1].at
	if at <= from {
		return float64(s[i].offset)
	}
	return float64(s[i].offset) + float64(s[i+1].offset-s[i].offset)*float64(at-from)/float64(to-from)
}

// past is a track's History, continued by its points. Without a History, it begins with the measurement.
type past struct {
	ends, commits series
	hasHistory    bool
	watchedSince  time.Duration // before ends[0] if older marks have been dropped
	ownedSince    time.Duration
	fetchedAt     time.Duration // when a fetch last moved, at the latest
}

func pastOf(points []point) past {
	first := points[0]
	p := past{watchedSince: first.at, ownedSince: first.at, fetchedAt: first.at}
	if h := first.Log.History; h != nil && len(h.Ends) > 0 && len(h.Commits) > 0 {
		for _, m := range h.Ends {
			p.ends = append(p.ends, m.before(first.at))
		}
		for _, m := range h.Commits {
			p.commits = append(p.commits, m.before(first.at))
		}
		p.hasHistory, p.watchedSince = true, p.ends[0].at
		p.ownedSince, p.fetchedAt = first.at-h.OwnedFor, first.at-h.Unfetched
		if len(h.Ends) >= MaxEnds {
			p.watchedSince = -longest
		}
	}
	previous := first
	previous.at -= HistoryInterval
	for _, pt := range points {
		p.add(previous, pt)
		previous = pt
	}
	return p
}

func (p *past) add(previous, pt point) {
	if len(p.ends) == 0 || pt.Log.End > p.ends[len(p.ends)-1].offset {
		p.ends = append(p.ends, mark{pt.at, pt.Log.End})
	}
	commit := mark{pt.at - pt.CommitAge, pt.Committed}
	switch {
	case len(p.commits) == 0:
		p.commits = series{commit}
	case pt.Committed > p.lastCommit().offset:
		commit.at = max(commit.at, previous.at, p.lastCommit().at) // the nodes' clocks may differ
		p.commits = append(p.commits, commit)
	case pt.Committed < p.lastCommit().offset:
		p.commits, p.ownedSince = series{commit}, pt.at
	}
	if pt.Owner != previous.Owner {
		p.ownedSince = pt.at
	}
	if pt.fetch != nil && previous.fetch != nil && pt.fetch.Reached != previous.fetch.Reached {
		p.fetchedAt = pt.at
	}
}

// lastCommit returns the last advance of the committed offset. Java consumers repeat a commit that has not changed,
// so Partition.CommitAge can be more recent.
func (p *past) lastCommit() mark { return p.commits[len(p.commits)-1] }

// committed returns the first offset that the group had not committed at a time.
func (t *track) committed(at time.Duration) id.Offset {
	if at >= t.commits[0].at && t.commits.reached(at) >= 0 {
		return t.commits.reached(at)
	}
	uncommitted := t.last().Partition
	uncommitted.Committed = -1
	return min(uncommitted.Next(), t.last().Next())
}

// waitingSince returns the first time from at on when records waited for a commit, or longest if none has since.
func (t *track) waitingSince(at time.Duration) time.Duration {
	at = max(at, t.watchedSince)
	if at < t.ends[0].at {
		return at
	}
	committed, end := t.committed(at), t.ends.reached(at)
	if end-committed > MaxTrailing {
		return at
	}
	if i := slices.IndexFunc(t.ends, func(m mark) bool { return m.offset > max(end, committed) }); i >= 0 {
		return t.ends[i].at
	}
	if end > committed {
		return at
	}
	return longest
}

// wasAtEnd reports whether the records that existed shortly before a time had been committed by then.
func (t *track) wasAtEnd(at time.Duration) bool {
	return t.committed(at)+MaxTrailing >= t.ends.reached(at-commitDelay)
}

// timeline joins the ends and commits of a member's tracks over time, including the history. Its offsets are sums, and
// its intervals are the times between commits. Times count from the start of the measurement, so earlier ones are
// negative.
type timeline struct {
	tracks []*track
	// begin is when the member got its present partitions, or when the last of their leaders began to watch.
	begin time.Duration
	// intervals end with a commit, and start with the previous commit or at begin. They are oldest first.
	intervals []interval
}

type interval struct{ from, to time.Duration }

// timelineOf requires a track. rebalancedAt is the time of the last rebalance that interrupted the members.
// Commits count from knownSince, before which the history of some track may lack them. A track is selfAssigned if
// its group commits without members, so that its owner says nothing.
func timelineOf(tracks []*track, rebalancedAt time.Duration) timeline {
	// sameCommit allows for the time that one commit takes to reach all partitions.
	const sameCommit = time.Second
	l := timeline{tracks: tracks, begin: rebalancedAt}
	knownSince := -longest
	var commits []time.Duration
	for _, t := range tracks {
		l.begin = max(l.begin, t.watchedSince)
		if !t.selfAssigned {
			l.begin = max(l.begin, t.ownedSince)
		}
		for i, c := range t.commits {
			if c.offset < 0 {
				continue
			}
			commits = append(commits, c.at)
			if i == 0 {
				knownSince = max(knownSince, c.at)
			}
		}
	}
	slices.Sort(commits)
	commits = slices.DeleteFunc(commits, func(at time.Duration) bool { return at < knownSince })
	from := longest
	// Leaders begin to watch a group without members at its first commit.
	if len(commits) > 0 && tracks[0].selfAssigned && commits[len(commits)-1]-commits[0] < sameCommit {
		from = max(l.begin, commits[0]-zooKeeperCommitInterval)
	}
	for i, at := range commits {
		if i+1 < len(commits) && commits[i+1]-at < sameCommit {
			continue
		}
		if l.begin < at && l.begin >= knownSince && (from == longest || from < l.begin) {
			from = l.begin
		}
		if from < at {
			l.intervals = append(l.intervals, interval{from, at})
		}
		from = at
	}
	return l
}

func (l timeline) committed(at time.Duration) (sum float64) {
	for _, t := range l.tracks {
		sum += float64(t.committed(at))
	}
	return sum
}

func (l timeline) end(at time.Duration) (sum float64) {
	for _, t := range l.tracks {
		sum += t.ends.estimate(at)
	}
	return sum
}

func (l timeline) backlog(at time.Duration) float64 { return l.end(at) - l.committed(at) }
func (l timeline) read(in interval) float64         { return l.committed(in.to) - l.committed(in.from) }

// load returns the records per second that were written in an interval.
func (l timeline) load(in interval) float64 {
	return (l.end(in.to) - l.end(in.from)) / (in.to - in.from).Seconds()
}

// endsSince returns the time from which the ends of all tracks are known.
func (l timeline) endsSince() time.Duration {
	return slices.MaxFunc(l.tracks, func(a, b *track) int { return cmp.Compare(a.ends[0].at, b.ends[0].at) }).ends[0].at
}

func (l timeline) wasAtEnd(at time.Duration) bool {
	return !slices.ContainsFunc(l.tracks, func(t *track) bool { return !t.wasAtEnd(at) })
}

// waitingSince returns the first time from at on when records waited in any track.
func (l timeline) waitingSince(at time.Duration) time.Duration {
	since := longest
	for _, t := range l.tracks {
		since = min(since, t.waitingSince(at))
	}
	return since
}

// longestWait returns the longest time for which records have waited without any commit that then came.
func (l timeline) longestWait() (wait time.Duration) {
	for _, in := range l.intervals {
		wait = max(wait, in.to-l.waitingSince(in.from))
	}
	return wait
}

// lastCommit returns the time of the last advance in any track, or begin if that is later.
func (l timeline) lastCommit() time.Duration {
	at := l.begin
	for _, t := range l.tracks {
		if t.lastCommit().offset >= 0 {
			at = max(at, t.lastCommit().at)
		}
	}
	return at
}

// recent returns the last few intervals since begin.
func (l timeline) recent() []interval {
	const few = 3
	last := slices.Clone(l.intervals[max(len(l.intervals)-few, 0):])
	return slices.DeleteFunc(last, func(in interval) bool { return in.from < l.begin })
}

// largestStep returns the most records that one of the recent commits covered.
func (l timeline) largestStep() (most float64) {
	for _, in := range l.recent() {
		most = max(most, l.read(in))
	}
	return most
}
