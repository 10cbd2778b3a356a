package jvmconsumer

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// play feeds requests to a tracker, one for each letter, and reports whether one of them showed that a
// view failed.
func play(t *Tracker, requests string) (viewFailed bool) {
	const self, owner = "/consumers/g/ids/g_a", "/consumers/g/owners/t/0"
	for _, r := range requests {
		switch r {
		case 'J':
			t.Wrote(self, true)
		case 'E':
			t.Exists("/consumers/g/ids")
		case 'B':
			t.Listed("/brokers/ids")
		case 'L':
			t.Listed("/consumers/g/ids")
		case 'R':
			viewFailed = t.Read(self, nil) || viewFailed
		case 'T':
			t.Read("/brokers/topics/t", []byte(`{"version":1,"partitions":{"0":[1]}}`))
		case 't':
			t.Read("/brokers/topics/t", []byte(`{"version":1,"partitions":{}}`))
		case 'C', 'c':
			t.Wrote(owner, r == 'C')
		case 'O':
			t.Wrote("/consumers/g/offsets/t/0", true)
		}
	}
	return viewFailed
}

// The requests of an attempt up to its claims are those of ZookeeperConsumerConnector.rebalance.
func TestTrackerFollowsEachVersion(t *testing.T) {
	attempts := map[string]string{"0.8.1": "BRLRBT", "0.8.2": "BRBRTLRL", "1.1": "BRBRLRTL"}
	// J registers, E follows an event or subscribes, A is an attempt and a one with an empty view, C and c
	// are granted and refused claims, and O commits.
	for name, tc := range map[string]struct {
		requests           string
		chance, viewFailed bool
	}{
		"fetching":                      {requests: "JEL ACB"},
		"fetching after an event":       {requests: "JEL ACB EL ACB"},
		"starting":                      {requests: "JEL AC"},
		"failed before the release":     {requests: "JEL ACB EL BRB BRB", chance: true},
		"failed before the start":       {requests: "JEL ACB EL AC", chance: true},
		"failed at both":                {requests: "JEL ACB EL AC BRB", chance: true},
		"recovered":                     {requests: "JEL ACB EL AC ACB"},
		"failed after an expiry":        {requests: "J AC", chance: true},
		"rebalanced twice after expiry": {requests: "J aCB EL aCB"},
		"refused":                       {requests: "JEL Ac ACB"},
		"failed in its first view":      {requests: "JEL AC ACB", viewFailed: true},
		"failed without a topic":        {requests: "JEL ACB EL aC ACB", viewFailed: true},
		"queued event without a topic":  {requests: "JEL EL aCB aCB"},
		"reconnected":                   {chance: true},
		"reconnected and committed":     {requests: "O"},
		"reconnected and found leaders": {requests: "B"},
	} {
		for version, attempt := range attempts {
			var tracker Tracker
			viewFailed := play(&tracker, strings.NewReplacer("A", attempt, "a", strings.Replace(attempt, "T", "t", 1)).Replace(tc.requests))
			chance := tracker.Notify(View{Generation: 1, GroupChangedSince: func(id.ZXID) bool { return true }}, false)
			if chance != tc.chance || viewFailed != tc.viewFailed {
				t.Errorf("%s, %s: event %v, view failed %v", version, name, chance, viewFailed)
			}
		}
	}
}
