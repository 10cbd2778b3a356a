package jvmconsumer

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// play feeds requests to a tracker, one for each letter, and returns its own requests: U for
// UseSharedView and W for WithdrawSharedView.
func play(t *Tracker, requests string) (asked string) {
	const self, owner = "/consumers/g/ids/g_a", "/consumers/g/owners/t/0"
	for _, r := range requests {
		switch r {
		case 'J', 'j':
			t.Wrote(self, r == 'J')
		case 'E':
			t.Exists("/consumers/g/ids")
		case 'N':
			t.Notify(View{}, true)
		case 'B':
			t.Listed("/brokers/ids")
		case 'L':
			t.Listed("/consumers/g/ids")
		case 'R':
			asked += map[Request]string{UseSharedView: "U", WithdrawSharedView: "W"}[t.Read(self, nil, false)]
		case 'T', 'S':
			t.Read("/brokers/topics/t", []byte(`{"version":1,"partitions":{"0":[1]}}`), r == 'T')
		case 't':
			t.Read("/brokers/topics/t", []byte(`{"version":1,"partitions":{}}`), true)
		case 'C', 'c':
			t.Wrote(owner, r == 'C')
		case 'O':
			t.Wrote("/consumers/g/offsets/t/0", true)
		}
	}
	return asked
}

// The requests of an attempt up to its claims are those of ZookeeperConsumerConnector.rebalance.
func TestTrackerFollowsEachVersion(t *testing.T) {
	attempts := map[string]string{"0.8.1": "BRLRBT", "0.8.2": "BRBRTLRL", "1.1": "BRBRLRTL"}
	// J registers, E follows an event or subscribes, A is an attempt, a one with an empty view and H one
	// with the shared view, C and c are granted and refused claims, O commits, and N is an event.
	for name, tc := range map[string]struct {
		requests string
		chance   bool
		asked    string
	}{
		"fetching":                         {requests: "JEL ACB"},
		"fetching after an event":          {requests: "JEL ACB EL ACB"},
		"starting":                         {requests: "JEL AC"},
		"failed before the release":        {requests: "JEL ACB EL BRB BRB", chance: true},
		"failed before the start":          {requests: "JEL ACB EL AC", chance: true},
		"failed at both":                   {requests: "JEL ACB EL AC BRB", chance: true},
		"recovered":                        {requests: "JEL ACB EL AC ACB", chance: true},
		"failed after an expiry":           {requests: "J AC", chance: true},
		"rebalanced twice after expiry":    {requests: "J aCB EL aCB"},
		"refused":                          {requests: "JEL Ac ACB"},
		"failed in its first view":         {requests: "JEL AC HCB", asked: "U"},
		"failed in an empty view":          {requests: "JEL a HCB", asked: "U"},
		"failed to read its offsets":       {requests: "JEL A ACB"},
		"failed twice":                     {requests: "JEL ACB EL AC AC HCB EL HCB", asked: "U"},
		"failed after a reconnect":         {requests: "EL AC AC AC HCB EL HCB", asked: "U"},
		"failed in the shared view too":    {requests: "JEL ACB EL AC AC HC EL HC HC AC AC AC", asked: "UW", chance: true},
		"outage after a new topic":         {requests: "JEL ACB EEL ACB NEL AC AC H EL C HC HC", asked: "UW", chance: true},
		"event before a queued rebalance":  {requests: "JEL ACB NEL A NEL CB NEL ACB ACB NEL ACB"},
		"refused in the shared view":       {requests: "JEL AC Hc EL HC HCB", asked: "U"},
		"failed long after the fallback":   {requests: "JEL AC HCB EL HCB EL HC HC HC HC", asked: "U", chance: true},
		"gave up and sought a coordinator": {requests: "JEL HCB EL HC HC HC HC B", chance: true},
		"rebalance left from an expiry":    {requests: "J ACB ACB"},
		"expired twice":                    {requests: "EL J ACB ACB J ACB ACB"},
		"queued event without a topic":     {requests: "JEL EL aCB aCB"},
		"reconnected":                      {chance: true},
		"reconnected and committed":        {requests: "O", chance: true},
		"reconnected and listed brokers":   {requests: "B", chance: true},
	} {
		for version, attempt := range attempts {
			var tracker Tracker
			asked := play(&tracker, strings.NewReplacer("A", attempt, "a", strings.Replace(attempt, "T", "t", 1), "H", strings.Replace(attempt, "T", "S", 1)).Replace(tc.requests))
			chance := tracker.Notify(View{Generation: 1, GroupChangedSince: func(id.ZXID) bool { return true }}, false)
			if chance != tc.chance || asked != tc.asked {
				t.Errorf("%s, %s: event %v, asked %q", version, name, chance, asked)
			}
		}
	}
}

func TestPathsAreClassified(t *testing.T) {
	for path, want := range map[string]kind{
		"/brokers/ids":                 brokers,
		"/brokers/ids/1":               other,
		"/brokers/topics/t":            topic,
		"/brokers/topics/t/partitions": other,
		"/consumers/g/ids":             memberList,
		"/consumers/g/ids/a":           registration,
		"/consumers/g/ids/a/b":         other,
		"/consumers/g/owners":          other,
		"/consumers/g/owners/t":        other,
		"/consumers/g/owners/t/0":      owner,
		"/consumers/g/offsets/t/0":     other,
		"app/ids":                      other,
	} {
		if got := kindOf(path); got != want {
			t.Errorf("%s: got %d, want %d", path, got, want)
		}
	}
}

// Notify drops one surplus trigger of a consumer that fetches. It must keep that of an event that the
// consumer has yet to act on, or that rebalance would look like a retry.
func TestEventKeepsTheTriggerOfAPendingRebalance(t *testing.T) {
	var tracker Tracker
	play(&tracker, "JEL BRLRTCB EL BRLRTC BRLRTCB NEL")
	tracker.Notify(View{Generation: 1, GroupChangedSince: func(id.ZXID) bool { return true }}, true)
	play(&tracker, "EL BRLRTCB BRLRTCB")
	if progress, _ := tracker.Progress(); progress != Finished {
		t.Errorf("progress %d after both rebalances", progress)
	}
}
