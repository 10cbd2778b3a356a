package main

import (
	"slices"
	"time"
)

// succession is a change of a partition's leader.
type succession struct {
	at time.Time
	to int // may be id.NoBroker
}

func (m *monitor) successions(p partitionID) []succession {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.elected[p].successions
}

// passedToAFaultyBroker reports whether the partition passed to another broker that had no time to
// replicate a record: its fault began at most lossBefore after the record, and had not ended when it was elected.
func passedToAFaultyBroker(a ack, successions []succession, faults []*fault) bool {
	return slices.ContainsFunc(successions, func(s succession) bool {
		impairsSuccessor := func(f *fault) bool {
			mayNotWork := f.kind.leaves >= suspect && f.affects(s.to)
			leftNoTime := f.began.Sub(a.at) <= lossBefore && f.overlaps(s.at, s.at.Add(lossBefore))
			return mayNotWork && leftNoTime
		}
		followsRecord := s.to != a.broker && a.at.Sub(s.at) <= isolatedLease // a leader learns of its successor late
		return followsRecord && slices.ContainsFunc(faults, impairsSuccessor)
	})
}
