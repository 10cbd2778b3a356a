package lagwatch

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file has the only rules by which a partition of a group with members is stalled (position.verdict). They look
// at the owner's progress in all of its partitions, because a client with a backlog drains one at a time. Times are
// values of moment.now, and 0 means never. A sample is a periodic reading of the logs and fetches, and a position's
// reader names the member that owns its partition (owners.go).

const (
	// stalledAfter exceeds the 60 s between a JVM consumer's automatic commits. A slow consumer with a full
	// buffer shows no other sign of life.
	stalledAfter = lag.StalledAfter
	// abandonedAfter applies if the partition has no owner, or its owner has stopped its fetchers.
	abandonedAfter = 30 * time.Second
	// recentCommits is the number of commits that show an owner's present pace.
	recentCommits = 3
)

// progress is what an owner has shown in one or more partitions.
type progress struct {
	movedAt     time.Duration // its last move: a fetch or a commit of a new offset
	committedAt time.Duration // its last commit of a later offset
	keptUpAt    time.Duration // when the newest records arrived that it has committed while it kept up
	dueAt       time.Duration // until when it may be working on one batch
}

func (a progress) with(b progress) progress {
	return progress{max(a.movedAt, b.movedAt), max(a.committedAt, b.committedAt), max(a.keptUpAt, b.keptUpAt), max(a.dueAt, b.dueAt)}
}

// commitStep is an advance of a committed offset.
type commitStep struct {
	records      int64
	waited       time.Duration // by the first of the records
	followsPause bool          // since the previous step, a sample found records waiting and no move of the owner
}

// habit holds the last steps of a partition's present owner, oldest first.
type habit []commitStep

func (h habit) with(next commitStep) habit {
	if len(h) == lag.MaxCommits {
		h = slices.Delete(h, 0, 1)
	}
	return append(h, next)
}

func (h habit) recent() habit { return h[max(len(h)-recentCommits, 0):] }

// batchTime returns how long an owner may be silent while it processes a backlog. A slow Java consumer fetches and
// commits once for up to 500 records. The time is 0 for an owner that has not been seen to work like that.
func (h habit) batchTime(backlog int64) time.Duration {
	var waited, longest time.Duration
	var records int64
	pauses := 0
	for _, s := range h.recent() {
		waited, longest, records = waited+s.waited, max(longest, s.waited), records+s.records
		if s.followsPause {
			pauses++
		}
	}
	if 2*pauses < max(len(h.recent()), 1) { // one pause among steady commits is no habit
		return 0
	}
	needed := max(float64(longest), float64(waited)*float64(backlog)/float64(max(records, 1)))
	return time.Duration(min(1.5*needed, float64(lag.LongestPoll)))
}

// isExceededBy reports whether a wait for a commit is far beyond the habit. An application may commit after a number
// of records instead of a time, so the backlog must be unusual too.
func (h habit) isExceededBy(wait time.Duration, backlog int64) bool {
	hasWaitedSimilarly := slices.ContainsFunc(h, func(s commitStep) bool { return wait < 3*s.waited })
	hasCommittedSimilarly := slices.ContainsFunc(h.recent(), func(s commitStep) bool { return 2*backlog <= 3*s.records })
	return len(h) >= 2 && wait >= stalledAfter && !hasWaitedSimilarly && !hasCommittedSimilarly
}

type groupPartition struct {
	group string
	id.TopicPartition
}

// position is a group's progress in a partition. It outlives the partition's owners, so that a member that
// keeps restarting without progress is reported too.
type position struct {
	groupPartition
	reader    *reader   // nil before the first sample
	committed id.Offset // -1: none
	fetchedTo id.Offset // the target of the last move of a fetch; -1: none
	lag       int64

	isMemberless      bool // it holds only a history, of a group without members
	fetched           bool // by an open connection of the reader
	waiting           bool // it has records that the group has neither fetched nor committed
	uncommitted       bool // it has more readable records than a consumer at the end may leave uncommitted
	paused            bool // the next commitStep.followsPause
	stoppedCommitting bool // its commit is far overdue, while records keep arriving

	history commitHistory
	habit   habit
	own     progress // in this partition
	owner   progress // in all partitions of the owner, as far as that is known here

	sampledAt        time.Duration
	stillSince       time.Duration // since then, it has been waiting and has not moved
	laggingSince     time.Duration // since then, it has had a lag and no commit
	uncommittedSince time.Duration // since then, it has been uncommitted and has had no commit
	abandonedSince   time.Duration // since then, the reader has been unowned or stopped
}

// advance applies a sample. A repeated commit or fetch of the same offset is no move. ends holds the partition's
// high watermarks in the earlier samples.
func (p *position) advance(s *sample, log logRange, ends marks, fetches activity, r *reader) {
	before := *p
	p.reader, p.fetched = r, fetches.fetched
	if fetches.moved {
		p.fetchedTo = fetches.movedTo
	}
	p.committed = p.committedIn(s)
	o, _ := committedOffset(s.view, p.group, p.Topic, p.Partition)
	p.history.record(s, o, r.Member)
	if p.fetchedTo != before.fetchedTo {
		p.history.fetchedAt = s.now
	}
	readable := log.lastStable - max(p.committed, log.start)
	p.lag = p.lagIn(s, log)
	p.waiting = readable > 0 && p.lag > 0 && !fetches.atEnd
	p.uncommitted = readable > lag.MaxTrailing && p.lag > lag.MaxTrailing

	hasMoved := p.committed != before.committed || p.fetchedTo != before.fetchedTo
	if hasMoved && before.reader != nil {
		p.own.movedAt = s.now
	}
	if hasMoved || !before.waiting || !p.waiting {
		p.stillSince = s.now
	}
	if !before.isAbandoned() || !p.isAbandoned() {
		p.abandonedSince = s.now
	}
	p.followCommits(&before, s.now, log, ends)
	p.owner = p.owner.with(p.own)
}

// followCommits is the part of advance that compares the committed offset with the owner's habit.
func (p *position) followCommits(before *position, now time.Duration, log logRange, ends marks) {
	beginsAgain := before.reader == nil || before.reader.Member != p.reader.Member || p.committed < before.committed
	switch {
	case beginsAgain:
		p.habit, p.paused = nil, false
		p.own, p.owner = progress{movedAt: p.own.movedAt}, progress{movedAt: p.owner.movedAt}
	case p.committed > before.committed:
		step := commitStep{records: int64(p.committed - max(before.committed, log.start)), followsPause: p.paused}
		if before.committed < 0 { // it may have begun above the log start
			step.records = min(step.records, before.lag)
		}
		if before.lag > 0 {
			step.waited = now - p.laggingSince
		}
		p.habit, p.paused = p.habit.with(step), false
		p.own.committedAt, p.own.keptUpAt = now, ends.keptUpAt(p.committed, now)
		if p.reader.polls {
			p.own.dueAt = now + p.habit.batchTime(p.lag)
		}
	}
	hasChanged := beginsAgain || p.committed != before.committed
	if hasChanged || before.lag == 0 {
		p.laggingSince = now
	}
	if hasChanged || !before.uncommitted || !p.uncommitted {
		p.uncommittedSince = now
	}
	p.stoppedCommitting = p.hasActiveOwner() && ends.grewSince(now-stalledAfter) && p.habit.isExceededBy(now-p.uncommittedSince, p.lag)
}

func (p *position) lagIn(s *sample, log logRange) int64 {
	at := lag.Position{Committed: p.committed, Start: log.start, End: log.highWatermark}
	if p.committed < 0 {
		at.Begin = s.begin(groupcoord.LagKey{Group: p.group, ZooKeeper: checksZooKeeperSide(s.view, p.group), TopicPartition: p.TopicPartition})
	}
	return at.Lag().Records
}

func (p *position) committedIn(s *sample) id.Offset {
	if o, ok := committedOffset(s.view, p.group, p.Topic, p.Partition); ok {
		return o.Offset
	}
	return -1
}

// isAtRest reports whether the group has committed every record, and has no move here that could still count
// for another partition.
func (p *position) isAtRest(s *sample, log logRange) bool {
	hasNoRecentMove := p.own.movedAt == 0 || s.now-p.own.movedAt > stalledAfter
	wasQuiet := p.reader != nil && !p.waiting && !p.uncommitted && hasNoRecentMove
	return wasQuiet && max(p.committed, log.start) >= log.lastStable && p.committedIn(s) == p.committed
}

func (p *position) isAbandoned() bool {
	if p.reader == nil {
		return false
	}
	return p.reader.unowned || p.reader.stopped
}

func (p *position) hasActiveOwner() bool { return p.reader.Member != "" && !p.reader.stopped }

// idleSince returns the time since which the position has been waiting, and its owner has moved in no partition.
func (p *position) idleSince() time.Duration { return max(p.stillSince, p.owner.movedAt) }

// isOvertaken reports whether the owner keeps up in another partition, and has committed newer records there. Clients
// process fetches in order, so slowness cannot cause that.
func (p *position) isOvertaken() bool {
	return p.uncommitted && p.owner.keptUpAt > p.uncommittedSince+2*sampleInterval
}

// verdict returns the position's stall, if it has one.
func (p *position) verdict(now time.Duration) (stall display.Stall, isStalled bool) {
	stall = display.Stall{Group: p.group, Topic: p.Topic, Partition: p.Partition, Lag: p.lag, Owner: state.Clip(p.reader.Member),
		Unowned: p.reader.unowned}
	since := p.idleSince()
	switch {
	case now-max(since, p.abandonedSince) >= abandonedAfter:
		isStalled = true
	case now < p.owner.dueAt:
	case now-since >= stalledAfter: // the owner is frozen or blocked
		isStalled = true
	case now-p.stillSince >= stalledAfter && p.isOvertaken(): // it has paused this partition
		since, isStalled = p.stillSince, true
	case p.stoppedCommitting: // the application or one of its threads hangs, and the client library keeps fetching
		since, stall.StillFetches = p.uncommittedSince, true
		isStalled = p.isOvertaken() || now-p.owner.committedAt >= stalledAfter
	}
	stall.Seconds = int64((now - since).Seconds())
	return stall, isStalled
}
