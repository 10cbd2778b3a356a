package main

import (
	"testing"
	"time"
)

func TestWhichFaultsOfTheControllerMayDisconnectClients(t *testing.T) {
	longHeartbeat := map[string]string{heartbeatTimeoutKey: "1500"}
	for name, c := range map[string]struct {
		config  config
		kind    string
		excused bool
	}{
		"a silence in a new cluster":          {config{}, "freeze", true},
		"a kill in a new cluster":             {config{}, "kill", false},
		"a silence in a migrated cluster":     {config{Adopted: "1.1.1"}, "freeze", false},
		"a silence beyond the client's limit": {config{Adopted: "3.9.1", Settings: longHeartbeat}, "freeze", true},
	} {
		if got := c.config.silenceOutlastsHold(&fault{kind: kinds[c.kind]}); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSplitVoteIsATermWithoutAWinner(t *testing.T) {
	won := []election{{term: 2, at: time.Unix(10, 0)}, {term: 3, at: time.Unix(20, 0)}, {term: 5, at: time.Unix(30, 0)}}
	for since, want := range map[int64]bool{5: false, 15: false, 25: true, 35: false} {
		if got := hadSplitVote(won, time.Unix(since, 0)); got != want {
			t.Errorf("since second %d: %v", since, got)
		}
	}
}

// The client of node 1 loses its connection. The next election has the given term, after term 2.
func TestWhichDisconnectionsAreExcused(t *testing.T) {
	for name, c := range map[string]struct {
		faults       []*fault
		atController bool
		term         int
		excused      bool
	}{
		"two faults":              {[]*fault{ongoingFault("kill", 2, 20), ongoingFault("kill", 3, 20)}, false, 3, true},
		"a fault of its own node": {[]*fault{ongoingFault("kill", 1, 20)}, false, 3, true},
		"a fault of another node": {[]*fault{ongoingFault("kill", 2, 20)}, false, 3, false},
		"a killed controller":     {[]*fault{ongoingFault("kill", 2, 20)}, true, 3, false},
		"and a split vote":        {[]*fault{ongoingFault("kill", 2, 20)}, true, 4, true},
		"a silent controller":     {[]*fault{ongoingFault("freeze", 2, 20)}, true, 3, true},
	} {
		r := checkedRun(t, c.faults...)
		r.Config.Dense = true
		c.faults[0].atController = c.atController
		r.monitor.elections = []election{{term: 2, at: time.Unix(10, 0)}, {term: c.term, at: time.Unix(30, 0)}}
		(&contender{run: r, node: 1}).disconnected(nil)
		r.checkDisconnections()
		if hasPassed(r) != c.excused {
			t.Errorf("%s: excused %v", name, hasPassed(r))
		}
	}
}
