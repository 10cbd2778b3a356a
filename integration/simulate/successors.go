package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// succession is a change of a partition's leader.
type succession struct {
	at time.Time
	to int // may be id.NoBroker
}

// follows reports whether another broker took over after a record. A leader may learn of its successor late.
func (s succession) follows(a ack) bool { return s.to != a.broker && a.at.Sub(s.at) <= isolatedLease }

func (m *monitor) successions(p partitionID) []succession {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.elected[p].successions
}

// successorOf returns the next other leader after the one that acknowledged a record, or id.NoBroker.
func successorOf(a ack, successions []succession) int {
	const nobody = int(id.NoBroker)
	next := nobody
	for _, s := range successions {
		switch {
		case s.to == a.broker && !s.at.After(a.at): // the record is of this leadership or a later one
			next = nobody
		case s.to != a.broker && next == nobody:
			next = s.to
		}
	}
	return next
}

// passedToAFaultyBroker reports whether the partition passed to another broker that had no time to
// replicate a record: its fault began at most lossBefore after the record, and had not ended when it was elected.
func passedToAFaultyBroker(a ack, successions []succession, faults []*fault) bool {
	return slices.ContainsFunc(successions, func(s succession) bool {
		impairsSuccessor := func(f *fault) bool {
			handsBack := f.Kind == "full" // it notices that it cannot store the final fetch
			mayNotWork := f.kind.leaves >= suspect && !handsBack && f.affects(s.to)
			leftNoTime := f.began.Sub(a.at) <= lossBefore && f.overlaps(s.at.Add(-f.packetDelay()), s.at.Add(lossBefore))
			return mayNotWork && leftNoTime
		}
		return s.follows(a) && slices.ContainsFunc(faults, impairsSuccessor)
	})
}
