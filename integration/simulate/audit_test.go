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
