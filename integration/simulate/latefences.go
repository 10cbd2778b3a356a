package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A controller whose quorum is lost or slow keeps the fence that it has proposed in its log. That fence can commit
// after the broker's own fault has ended, while the broker acknowledges acks=1 records again.

// lateFence is a fence, and how long after its proposal it committed.
type lateFence struct {
	broker    int
	committed time.Time
	delay     time.Duration
}

// noteLateFenceLocked takes any fence that has just committed.
func (m *monitor) noteLateFenceLocked(b *state.Broker) {
	proposal, proposed := m.fenceProposals[b.Epoch]
	if proposed {
		m.lateFences = append(m.lateFences, lateFence{int(b.ID), time.Now(), time.Since(proposal.at)})
	}
}

// wasFencedLate reports whether a record is closer to the commit of its broker's fence than that commit was
// delayed, and within isolatedLease of it. A prompt commit therefore excuses only some milliseconds.
func (m *monitor) wasFencedLate(a ack) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.lateFences, func(f lateFence) bool {
		return f.broker == a.broker && a.at.Sub(f.committed).Abs() <= min(f.delay, isolatedLease)
	})
}
