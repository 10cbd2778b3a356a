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
	won := []election{{2, time.Unix(10, 0)}, {3, time.Unix(20, 0)}, {5, time.Unix(30, 0)}}
	for since, want := range map[int64]bool{5: false, 15: false, 25: true, 35: false} {
		if got := hadSplitVote(won, time.Unix(since, 0)); got != want {
			t.Errorf("since second %d: %v", since, got)
		}
	}
}
