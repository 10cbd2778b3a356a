package main

import (
	"testing"
	"time"
)

// Node 1 acknowledges a record at second 100.
func TestOnlyAStoppedSuccessorExcusesALoss(t *testing.T) {
	for name, c := range map[string]struct {
		kind           string
		faulty, from   int
		passed, healed int64
		excused        bool
	}{
		"the successor's disk hangs": {"hung-syncs", 2, 1, 101, 110, true},
		"the leader learns late":     {"hung-syncs", 2, 1, 99, 110, true},
		"long after the record":      {"hung-syncs", 2, 1, 103, 110, false},
		"long before the record":     {"hung-syncs", 2, 1, 97, 110, false},
		"after the fault":            {"hung-syncs", 2, 1, 101, 100, false},
		"a third node is faulty":     {"hung-syncs", 3, 1, 101, 110, false},
		"another leader is replaced": {"hung-syncs", 2, 3, 101, 110, false},
		"the successor is only slow": {"slow", 2, 1, 101, 110, false},
	} {
		changes := []succession{{at: time.Unix(c.passed, 0), from: c.from, to: 2}}
		faults := []*fault{during(c.kind, c.faulty, 50, c.healed)}
		if got := passedToAStoppedBroker(ack{broker: 1, at: time.Unix(100, 0)}, changes, faults); got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}
