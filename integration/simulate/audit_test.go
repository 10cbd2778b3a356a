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
