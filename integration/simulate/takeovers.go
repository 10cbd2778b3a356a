package main

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A replica that a reassignment adds starts empty. If it is elected uncleanly while the original replicas
// are faulty, the partition loses the records of earlier episodes too, as it does in Kafka.

// takeover is the unclean election of a replica that a reassignment is still adding.
type takeover struct {
	original []id.BrokerID // the replicas from before the reassignment
}

// noteTakeoverLocked records the election of row's leader if it is a takeover.
func (m *monitor) noteTakeoverLocked(p partitionID, row *state.Partition) {
	isAdded := func(b id.BrokerID) bool { return slices.Contains(row.Adding, b) }
	if row.Unclean && isAdded(row.Leader) {
		original := slices.DeleteFunc(slices.Clone(row.Replicas), isAdded)
		m.takeovers[p] = append(m.takeovers[p], takeover{original})
	}
}

// drainTakeovers returns the takeovers since the last call.
func (m *monitor) drainTakeovers() map[partitionID][]takeover {
	m.mu.Lock()
	defer m.mu.Unlock()
	drained := m.takeovers
	m.takeovers = map[partitionID][]takeover{}
	return drained
}

// excusesTakeover reports whether every original replica had a fault in this episode. Otherwise the
// new leader had to yield to the one that worked.
func (o *oracle) excusesTakeover(t takeover) bool {
	return !slices.ContainsFunc(t.original, func(b id.BrokerID) bool { return !o.everImpaired[int(b)] })
}
