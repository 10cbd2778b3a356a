package main

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestWhichLeaderWasReplacedUncleanly(t *testing.T) {
	type rows = []state.Partition
	for name, c := range map[string]struct {
		changes   rows // node 1 leads before them
		replaced  bool // node 1
		elections int
	}{
		"a clean election":          {rows{{Leader: 2, LeaderEpoch: 1}}, false, 0},
		"an unclean one":            {rows{{Leader: 2, LeaderEpoch: 1, Unclean: true}}, true, 1},
		"and a change of the ISR":   {rows{{Leader: 2, LeaderEpoch: 1, Unclean: true}, {Leader: 2, LeaderEpoch: 1, Unclean: true}}, true, 1},
		"after a time without one":  {rows{{Leader: id.NoBroker, LeaderEpoch: 1}, {Leader: 2, LeaderEpoch: 2, Unclean: true}}, true, 1},
		"it is elected again":       {rows{{Leader: 2, LeaderEpoch: 1, Unclean: true}, {Leader: 1, LeaderEpoch: 2}}, false, 1},
		"its successor is replaced": {rows{{Leader: 2, LeaderEpoch: 1}, {Leader: 3, LeaderEpoch: 2, Unclean: true}}, false, 1},
	} {
		m := newMonitor(&run{})
		old := &state.Partition{Leader: 1}
		for _, row := range c.changes {
			m.noteElectionLocked(partitionID{}, old, &row)
			old = &row
		}
		replaced, elections := m.anyWasReplacedUncleanly(partitionID{}, 4, 1), len(m.uncleanElections(partitionID{}))
		if replaced != c.replaced || elections != c.elections {
			t.Errorf("%s: replaced is %v after %d unclean elections", name, replaced, elections)
		}
	}
}

func TestOnlyASuccessorThatWasNotElectableMayOverlap(t *testing.T) {
	for row, want := range map[*state.Partition]bool{{}: false, {Unclean: true}: true, {Unsure: true}: true} {
		if mayOverlapPredecessor(row) != want {
			t.Errorf("%+v", row)
		}
	}
}

func TestWhichDirectoriesAnUncleanElectionMayLeave(t *testing.T) {
	for directory, want := range map[string]bool{"t-1.x-stray": true, "t-10.x-stray": false, "t-1.x-delete": false} {
		if isSetAside(directory, partitionID{"t", 1}) != want {
			t.Errorf("%s is set aside: %v", directory, !want)
		}
	}
	for row, want := range map[*state.Partition]bool{
		{UncleanEpoch: 1}: true,
		{}:                false,
		{UncleanEpoch: 1, Replicas: []id.BrokerID{1}}: false,
	} {
		if leftAfterUncleanElection(row, 1) != want {
			t.Errorf("%+v", row)
		}
	}
}
