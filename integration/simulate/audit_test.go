package main

import (
	"testing"
	"time"
)

func TestLossNeedsAnUncleanElectionInItsEpisode(t *testing.T) {
	p := &probe{lossy: []period{{time.Unix(10, 0), time.Unix(20, 0)}}}
	for name, c := range map[string]struct {
		acked, elected int64
		excused        bool
	}{"both in it": {11, 15, true}, "an earlier record": {9, 15, false}, "a later election": {11, 25, false}} {
		if got := p.mayLoseUncleanly(time.Unix(c.acked, 0), []time.Time{time.Unix(c.elected, 0)}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The record is acknowledged at second 100.
func TestOnlyOverlappingMovesBesideADelayExcuseALoss(t *testing.T) {
	for name, c := range map[string]struct {
		firstMove, faultEnded int64
		kind                  string
		excused               bool
	}{
		"two moves and a delay": {98, 101, "delay", true},
		"one move is long past": {90, 101, "delay", false},
		"the delay is over":     {98, 90, "delay", false},
		"another fault":         {98, 101, "slow", false},
	} {
		f := &fault{kind: kinds[c.kind], began: time.Unix(80, 0), ended: time.Unix(c.faultEnded, 0)}
		moves := []time.Time{time.Unix(c.firstMove, 0), time.Unix(99, 0)}
		if got := overlapsReassignments(ack{at: time.Unix(100, 0)}, moves, []*fault{f}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// Node 1 acknowledges a record at second 100.
func TestABridgeExcusesALossOnlyAfterItsOtherEndIsElected(t *testing.T) {
	for name, c := range map[string]struct {
		kind               string
		node, peer, winner int
		elected, ended     int64
		excused            bool
	}{
		"the other end is elected":     {"bridge", 1, 2, 2, 98, 110, true},
		"long before":                  {"bridge", 1, 2, 2, 80, 110, false},
		"after the record":             {"bridge", 1, 2, 2, 101, 110, false},
		"after the fault":              {"bridge", 1, 2, 2, 98, 90, false},
		"the leader itself is elected": {"bridge", 1, 2, 1, 98, 110, false},
		"a third node is elected":      {"bridge", 1, 2, 3, 98, 110, false},
		"the bridge is between others": {"bridge", 3, 2, 2, 98, 110, false},
		"another fault":                {"delay", 1, 2, 2, 98, 110, false},
	} {
		f := during(c.kind, c.node, 50, c.ended)
		f.Peer = c.peer
		won := []election{{at: time.Unix(c.elected, 0), winner: c.winner}}
		got := lostItsController(ack{broker: 1, at: time.Unix(100, 0)}, 0, won, []*fault{f})
		if got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWhichEpisodesAnUncleanElectionPutsAtRisk(t *testing.T) {
	began, recovered := time.Unix(1, 0), time.Unix(2, 0)
	having := func(p *partition) *oracle { return &oracle{partitions: map[partitionID]*partition{{}: p}} }
	for name, c := range map[string]struct {
		oracle    *oracle
		repairing int
		from      time.Time // zero if none is
	}{
		"during the setup":        {nil, 0, time.Time{}},
		"none was possible":       {having(&partition{}), 0, time.Time{}},
		"one was possible":        {having(&partition{mayHaveLost: true}), 0, recovered},
		"beside a destroyed disk": {having(&partition{mayHaveLost: true}), 2, began},
	} {
		p := &probe{}
		r := &run{oracle: c.oracle, probes: []*probe{p}, repairing: c.repairing, began: began, recoveredAt: recovered}
		r.monitor = newMonitor(r)
		r.noteUncleanElectionsLocked()
		var from time.Time
		if p.lossy != nil {
			from = p.lossy[0].from
		}
		if !from.Equal(c.from) {
			t.Errorf("%s: records are at risk from %v", name, from)
		}
	}
}
