package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A controller that loses its quorum keeps the fence that it has proposed in its log. That fence can commit
// long after the broker's own fault has ended, while the broker acknowledges acks=1 records again.

// lateFence is a fence that committed more than aftermath after its proposal.
type lateFence struct {
	broker    int
	committed time.Time
}

// noteLateFenceLocked takes any fence that has just committed.
func (m *monitor) noteLateFenceLocked(b *state.Broker) {
	proposal, proposed := m.fenceProposals[b.Epoch]
	if proposed && time.Since(proposal.at) > aftermath {
		m.lateFences = append(m.lateFences, lateFence{int(b.ID), time.Now()})
	}
}

// wasFencedLate reports whether a late fence of the acknowledging broker committed within isolatedLease of a record.
func (m *monitor) wasFencedLate(a ack) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.lateFences, func(f lateFence) bool {
		return f.broker == a.broker && a.at.Sub(f.committed).Abs() <= isolatedLease
	})
}
