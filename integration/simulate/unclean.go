package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The monitor records the unclean elections of the probed partitions, because only those excuse a loss.

// partitionElections describes the elections of one partition.
type partitionElections struct {
	unclean []time.Time
	// last is the leader that most recently lost the partition.
	last id.BrokerID
	// replaced has the leaders that an unclean election replaced, until they are elected again.
	replaced    []id.BrokerID
	successions []succession
}

// noteElectionLocked records the election, if any, that a change of a partition's row from old to row shows.
func (m *monitor) noteElectionLocked(p partitionID, old, row *state.Partition) {
	if row.LeaderEpoch == old.LeaderEpoch {
		return
	}
	e := m.elected[p]
	if old.Leader != id.NoBroker {
		e.last = old.Leader
	}
	if old.Leader != row.Leader {
		e.successions = append(e.successions, succession{time.Now(), int(row.Leader)})
	}
	if row.Unclean {
		e.unclean = append(e.unclean, time.Now())
		e.replaced = append(e.replaced, e.last)
	}
	e.replaced = slices.DeleteFunc(e.replaced, func(b id.BrokerID) bool { return b == row.Leader })
	m.elected[p] = e
}

func (m *monitor) uncleanElections(p partitionID) []time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.elected[p].unclean
}

// anyWasReplacedUncleanly reports whether a node's successor was elected from outside its ISR. If the node was
// the only member, nothing stops it from serving and acknowledging records until it learns of that.
func (m *monitor) anyWasReplacedUncleanly(p partitionID, nodes ...int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.elected[p].replaced, func(b id.BrokerID) bool { return slices.Contains(nodes, int(b)) })
}
