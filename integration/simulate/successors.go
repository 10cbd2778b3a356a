package main

import (
	"slices"
	"time"
)

// succession is a change of a partition's leader. Either side may be id.NoBroker.
type succession struct {
	at       time.Time
	from, to int
}

func (m *monitor) successions(p partitionID) []succession {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.elected[p].successions
}

// passedToAStoppedBroker reports whether, within isolatedLease of an acknowledgement, the partition passed from the
// acknowledging broker to one that a fault had stopped. Only a direct successor fetches a leader's last records.
func passedToAStoppedBroker(a ack, successions []succession, faults []*fault) bool {
	return slices.ContainsFunc(successions, func(s succession) bool {
		stopsSuccessor := func(f *fault) bool {
			stops := f.kind.leaves == stopped
			return stops && f.affects(s.to) && f.overlaps(s.at, s.at)
		}
		followsRecord := s.from == a.broker && s.at.Sub(a.at).Abs() <= isolatedLease
		return followsRecord && slices.ContainsFunc(faults, stopsSuccessor)
	})
}
