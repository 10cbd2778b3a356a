package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file interprets what was measured in one partition. A measurement is a series of samples, each with the
// group's committed offsets and what the partitions' leaders report (Partition.Log): the log's bounds, the latest
// fetches that can be the group's, and sometimes an Inspection of the first uncommitted batch. Times count from the
// start of the measurement, and longest stands for an infinite one.

const (
	// commitDelay is how far a commit may trail the end of the log in a group that keeps up.
	commitDelay = 5 * time.Second
	// zooKeeperCommitInterval is the default of a ZooKeeper-based JVM consumer, and the longest of all clients.
	zooKeeperCommitInterval = time.Minute
	// After longestCommitInterval, only its earlier commits can show that a consumer commits rarely.
	longestCommitInterval = 2 * zooKeeperCommitInterval
	// minRepeats is how often a member must repeat a fetch during the measurement. A seek or a pause causes one repeat.
	minRepeats = 3
)

// point is a partition in one sample in which its leader reported.
type point struct {
	Partition
	at     time.Duration
	fetch  *Fetch // nil: none was seen at or above the committed offset
	shared bool   // several connections can be the group's, so fetch may be another reader's
	quota  *Quota // nil: the reader is not throttled
}

// pointOf chooses the fetch that is the furthest behind, so that another reader cannot make the group look current.
// A fetch below the committed offset gives no position. It is a former owner's or another reader's, or the member has
// committed a part of the response and not fetched again.
func pointOf(at time.Duration, p Partition) point {
	pt := point{Partition: p, at: at, shared: len(p.Log.Fetches) > 1}
	allThrottled := true
	for _, f := range p.Log.Fetches {
		pt.quota = cmp.Or(pt.quota, f.Quota)
		if f.Reached < max(p.Committed, 0) {
			continue
		}
		allThrottled = allThrottled && f.Quota != nil
		if pt.fetch == nil || f.Reached < pt.fetch.Reached {
			pt.fetch = &f
		}
	}
	if !allThrottled {
		pt.quota = nil
	}
	return pt
}

// track is a partition during the measurement. It has a point for the first and for the last sample.
// The embedded past has its ends and commits as series over time. They begin before the measurement if the leader
// has a history (hasHistory), and the leader has watched the partition since watchedSince.
type track struct {
	points []point
	past
	timeline   timeline    // of this track alone
	inspection *Inspection // the latest one, if the group has not committed since; its Age is that at the end
	topic      *topicLoad

	selfAssigned bool // the group commits without members
	isBehind     bool // it is among its owner's behind
}

func (t *track) first() point { return t.points[0] }
func (t *track) last() point  { return t.points[len(t.points)-1] }
func (t *track) name() string {
	return fmt.Sprintf("%s-%d", t.last().Topic, t.last().Partition.Partition)
}

// tracksOf returns the partitions of the last sample that were measured, and the owners of the others.
func tracksOf(samples []Sample) (tracks []*track, unmeasured []string) {
	points := map[id.TopicPartition][]point{}
	for _, s := range samples {
		for _, p := range s.Partitions {
			if p.Log != nil {
				points[p.TopicPartition] = append(points[p.TopicPartition], pointOf(s.At, p))
			}
		}
	}
	end := samples[len(samples)-1]
	for _, p := range end.Partitions {
		if p.Position().Optional {
			continue
		}
		t := &track{points: points[p.TopicPartition]}
		isWhole := p.Log != nil && t.first().at == samples[0].At
		if !isWhole || t.last().Log.End < t.first().Log.End { // the topic was created again
			unmeasured = append(unmeasured, p.Owner)
			continue
		}
		t.past = pastOf(t.points)
		// Use the latest inspection that was made at the group's final position. Its NoRecords holds only if
		// the log has not grown since.
		for _, pt := range t.points {
			if in := pt.Log.Inspection; in != nil && pt.Next() == t.last().Next() {
				t.inspection = new(*in)
				t.inspection.NoRecords = in.NoRecords && pt.Log.End == p.Log.End
				if in.Age != Unknown {
					t.inspection.Age += end.At - pt.at
				}
			}
		}
		tracks = append(tracks, t)
	}
	return tracks, unmeasured
}

// counted returns the lag as it is reported, which counts offsets.
func (t *track) counted() int64 { return t.last().Position().Lag().Records }

// lag returns counted, or 0 if none of those offsets holds a record. The lag of a stalled partition always counts.
func (t *track) lag() int64 {
	if t.inspection != nil && t.inspection.NoRecords && !t.isStalled() {
		return 0
	}
	return t.counted()
}

// isStalled returns the leader's verdict, unless the group has committed everything since.
func (t *track) isStalled() bool { return t.last().Stall != nil && t.counted() > 0 }

// lagOfOne returns the lag that one uncommitted record causes. A transaction's last record has a marker after it.
func (t *track) lagOfOne() int64 {
	if t.inspection != nil && t.inspection.Transactional {
		return MaxTrailing
	}
	return 1
}

// trailsByOne reports whether the group has fetched the records that existed when the measurement began, and has
// committed the offset of the last of them. A commit from before that record existed does not count.
func (t *track) trailsByOne() bool {
	_, repeats := t.repeatedFetch()
	isOne := t.last().Committed >= 0 && int64(t.first().Log.End-t.last().Committed) == t.lagOfOne()
	existedAtCommit := t.ends.reached(t.lastCommit().at+HistoryInterval) > t.last().Committed
	if t.lastCommit().at < t.ends[0].at && t.age() != Unknown {
		existedAtCommit = t.age()+commitDelay >= t.last().CommitAge
	}
	return isOne && existedAtCommit && t.hasFetchedAll() && repeats == 0
}

func (t *track) fetchesFromFollower() bool {
	return slices.ContainsFunc(t.last().Log.Fetches, func(f Fetch) bool { return f.Reached < 0 })
}

// stuckFor returns the time for which records have waited and the committed offset has not advanced, under any owner.
func (t *track) stuckFor() time.Duration {
	now, from := t.last().at, t.lastCommit().at
	if t.lastCommit().offset < 0 {
		from = -longest
	}
	since := t.waitingSince(from)
	if since <= t.watchedSince && t.age() != Unknown { // they may have waited before the leader watched
		since = max(from, min(since, now-t.age()))
	}
	return max(now-since, 0)
}

func (t *track) age() time.Duration {
	if t.inspection == nil || t.lag() == 0 {
		return Unknown
	}
	return t.inspection.Age
}

func (t *track) writeRate() float64 {
	if len(t.points) < 2 {
		return 0
	}
	return float64(t.last().Log.End-t.first().Log.End) / (t.last().at - t.first().at).Seconds()
}

// hasCommittedAll reports whether the group has committed the records that existed when the measurement began.
func (t *track) hasCommittedAll() bool { return t.lag() == 0 || t.last().Next() >= t.first().Log.End }

// hasFetchedAll is hasCommittedAll for fetches.
func (t *track) hasFetchedAll() bool {
	return t.last().fetch != nil && t.last().fetch.Reached >= t.first().Log.End
}

// commitWait returns how long fetched records have waited for their commit, or 0 if the group keeps committing them.
func (t *track) commitWait() time.Duration {
	switch {
	case t.hasCommittedAll() || t.trailsByOne():
		return 0
	case t.hasHistory:
		return max(t.last().at-t.waitingSince(t.lastCommit().at), 0)
	case t.last().Committed < 0 && t.age() == Unknown:
		return t.last().at - t.first().at
	case t.last().Committed < 0:
		return t.age()
	case t.age() == Unknown:
		return t.last().CommitAge
	}
	return min(t.last().CommitAge, t.age())
}

// readsAtEnd reports whether the group receives records as they arrive. Fetches alone do not prove it, because a slow
// consumer can have a large buffer. Its last commit must have been at the end too, and within usualWait.
func (t *track) readsAtEnd(usualWait time.Duration) bool {
	if t.hasCommittedAll() || t.trailsByOne() {
		return true
	}
	_, repeats := t.repeatedFetch()
	fetchesAtEnd := t.hasFetchedAll() && repeats == 0
	if t.last().Committed < 0 {
		return fetchesAtEnd
	}
	isUnattributed := t.selfAssigned && len(t.last().Log.Fetches) == 0 && t.timeline.hasAdvanced()
	hidesFetches := isUnattributed || t.fetchesFromFollower()
	return (fetchesAtEnd || hidesFetches) && t.lastCommitWasAtEnd(max(usualWait, longestCommitInterval))
}

// lastCommitWasAtEnd reports whether the uncommitted records were written since about the last commit, and within a
// time. If the history is too short, their timestamps or their number can show that; old formats have no timestamps.
func (t *track) lastCommitWasAtEnd(within time.Duration) bool {
	if at := t.lastCommit().at; t.hasHistory && at-commitDelay >= t.ends[0].at {
		return t.wasAtEnd(at) && t.last().at-t.waitingSince(at) <= within
	}
	limit := min(t.last().CommitAge+commitDelay, within)
	byTimestamp := t.age() != Unknown && t.age() <= limit
	byNumber := t.last().CommitAge <= within && float64(t.lag()) <= t.writeRate()*limit.Seconds()
	return byTimestamp || byNumber
}

// mayWaitForTransaction reports whether the group has reached an open transaction, and may read only committed records.
func (t *track) mayWaitForTransaction() bool {
	is := t.last()
	hasReachedIt := is.Log.LastStable < is.Log.End && is.Next()+MaxTrailing >= is.Log.LastStable
	isReadCommitted := func(f Fetch) bool { return f.ReadCommitted }
	return hasReachedIt && slices.ContainsFunc(is.Log.Fetches, isReadCommitted)
}

// waitsForTransaction reports whether a read_committed reader has reached a transaction that was open throughout.
func (t *track) waitsForTransaction() bool {
	was, is := t.first().Log, t.last().Log
	wasOpenThroughout := is.LastStable < was.End // an earlier transaction may have ended meanwhile
	hasReachedIt := t.last().fetch != nil && t.last().fetch.Reached >= is.LastStable
	readsUncommitted := slices.ContainsFunc(is.Fetches, func(f Fetch) bool { return !f.ReadCommitted })
	worksThroughBuffer := t.last().Committed > t.first().Committed && t.last().Committed < was.LastStable-1 // a marker may precede it
	return wasOpenThroughout && hasReachedIt && !readsUncommitted && !worksThroughBuffer
}

// repeatedFetch returns the fetch of a member that has committed nothing during the measurement, and whose last
// repeat was of the same uncommitted offset throughout. It also returns the number of repeats in that time.
func (t *track) repeatedFetch() (f *Fetch, repeats int) {
	was, is := t.first(), t.last()
	if was.fetch == nil || is.fetch == nil || was.fetch.Repeated != is.fetch.Repeated || was.Committed != is.Committed {
		return nil, 0
	}
	mayBeAnotherReader := is.shared && is.fetch.Repeated != is.Committed
	if is.fetch.Repeated < is.Committed || mayBeAnotherReader {
		return nil, 0
	}
	return is.fetch, is.fetch.Repeats - was.fetch.Repeats
}

// oversizedFetch returns the fetch of a member that remains at a batch of which it was sent only a part, or nil. The
// member need not ask again, because a JVM consumer stops fetching once its queue is full.
func (t *track) oversizedFetch() *Fetch {
	f, _ := t.repeatedFetch()
	if f == nil || !f.Truncated || f.Requested != f.Repeated {
		return nil
	}
	return f
}

// untilDeletion estimates when retention can delete unread records, if the group reads the given fraction of what
// is written. ok is false if it never does.
func (t *track) untilDeletion(fractionRead float64) (left time.Duration, ok bool) {
	in, fallsBehindBy := t.inspection, 1-fractionRead
	if in == nil {
		return 0, false
	}
	// estimate lowers left to the time in which one limit is reached. room is in seconds for retention.ms,
	// and in records for retention.bytes.
	estimate := func(room, usedPerSecond float64) {
		if room > 0 && usedPerSecond <= 0 {
			return
		}
		d := time.Duration(0)
		if room > 0 {
			d = seconds(room / usedPerSecond)
		}
		if !ok || d < left {
			left, ok = d, true
		}
	}
	if in.Retention > 0 && in.Age != Unknown {
		estimate((in.Retention - in.Age).Seconds(), fallsBehindBy)
	}
	if in.RetentionBytes > 0 && in.RecordBytes > 0 {
		estimate(float64(in.RetentionBytes)/float64(in.RecordBytes)-float64(t.lag()), fallsBehindBy*t.writeRate())
	}
	return left, ok
}
