package stall

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// A position's reader is its owner, with the senders whose fetches can be the owner's (owners.go). Times are
// values of Sample.Now.

type groupPartition struct {
	group string
	id.TopicPartition
}

// position is a group's progress in a partition. It outlives the partition's owners, so that a member that
// keeps restarting without progress is reported too.
type position struct {
	isMemberless bool // it holds only a history, of a group without members

	groupPartition
	reader    *reader   // nil before the first sample
	committed id.Offset // -1: none
	fetchedTo id.Offset // the target of the last move of a fetch; -1: none
	lag       int64
	fetched   bool // by an open connection of the reader
	waiting   bool // it has records that the group has neither fetched nor committed

	history commitHistory

	sampledAt      time.Duration
	movedAt        time.Duration // the last change of committed or fetchedTo; 0: none was seen
	idleSince      time.Duration // since then, records have waited and the owner has not moved
	abandonedSince time.Duration // since then, the reader has been unowned or stopped
}

// advance applies a sample. A repeated commit or fetch of the same offset is no move.
func (p *position) advance(s Sample, log Log, fetches activity, r *reader) {
	before := *p
	p.reader = r
	p.fetched = fetches.fetched
	if fetches.moved {
		p.fetchedTo = fetches.movedTo
	}
	p.committed = p.committedIn(s)
	o, _ := committedOffset(s.View, p.group, p.Topic, p.Partition)
	p.history.record(s, o, r.Member)
	if p.fetchedTo != before.fetchedTo {
		p.history.fetchedAt = s.Now
	}
	next := max(p.committed, log.Start)
	p.lag = p.lagIn(s, log)
	p.waiting = next < log.LastStable && !fetches.atEnd

	moved := before.reader != nil && (p.committed != before.committed || p.fetchedTo != before.fetchedTo)
	if moved {
		p.movedAt = s.Now
	}
	if moved || !before.waiting || !p.waiting {
		p.idleSince = s.Now
	}
	if !before.isAbandoned() || !p.isAbandoned() {
		p.abandonedSince = s.Now
	}
}

func (p *position) lagIn(s Sample, log Log) int64 {
	at := lag.Position{Committed: p.committed, Start: log.Start, End: log.HighWatermark}
	if p.committed < 0 && s.Begin != nil {
		at.Begin = s.Begin(p.group, checksZooKeeperSide(s.View, p.group), p.TopicPartition)
	}
	return at.Lag().Records
}

func (p *position) committedIn(s Sample) id.Offset {
	if o, ok := committedOffset(s.View, p.group, p.Topic, p.Partition); ok {
		return o.Offset
	}
	return -1
}

// isAtRest reports whether the group has committed every record, and has no move here that could still count
// for another partition.
func (p *position) isAtRest(s Sample, log Log) bool {
	wasQuiet := p.reader != nil && !p.waiting && (p.movedAt == 0 || s.Now-p.movedAt > stalledAfter)
	return wasQuiet && max(p.committed, log.Start) >= log.LastStable && p.committedIn(s) == p.committed
}

func (p *position) isAbandoned() bool {
	return p.reader != nil && (p.reader.unowned || p.reader.stopped)
}

func (p *position) hasActiveOwner() bool { return p.reader.Member != "" && !p.reader.stopped }

// isStalled applies the rule: records have waited without a move for stalledAfter, or for the shorter
// abandonedAfter while the partition had no owner, or one that had stopped for a rebalance.
func (p *position) isStalled(now time.Duration) bool {
	return now-p.idleSince >= stalledAfter || now-max(p.idleSince, p.abandonedSince) >= abandonedAfter
}
