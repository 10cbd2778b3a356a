package main

import "testing"

func TestWhichFetchIsStale(t *testing.T) {
	l := &commitLedger{acked: map[int]bool{}}
	l.acknowledge(1)
	l.acknowledge(3)
	for name, c := range map[string]struct {
		fetched int
		stale   bool
	}{
		"no commit":                      {0, true},
		"an earlier commit":              {1, true},
		"a commit that was applied late": {2, false},
		"the last commit":                {3, false},
	} {
		if got := l.isStale(c.fetched, l.lastAcknowledged()); got != c.stale {
			t.Errorf("%s: %t", name, got)
		}
	}
}
