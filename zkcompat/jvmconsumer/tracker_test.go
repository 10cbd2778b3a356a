package jvmconsumer

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
		case 'e':
			t.Exists("/brokers/topics/t")
		case 'x':
			t.Exists("/consumers/g/offsets/t/0")
		case 'W':
			t.Hold("/brokers/topics/t")
		case 'm':
			t.Read("/brokers/topics/t", nil, true)
		case 'N':
			t.Notify(MemberView{}, true)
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
		case 'O', 'o':
			t.Wrote("/consumers/g/offsets/t/0", r == 'O')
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
			chance := tracker.Notify(MemberView{Generation: 1, GroupChangedSince: func(id.ZXID) bool { return true }}, false)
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
	tracker.Notify(MemberView{Generation: 1, GroupChangedSince: func(id.ZXID) bool { return true }}, true)
	play(&tracker, "EL BRLRTCB BRLRTCB")
	if progress, _ := tracker.Progress(); progress != Finished {
		t.Errorf("progress %d after both rebalances", progress)
	}
}

// Beyond the letters above, e and x are exists requests for a topic and an offset, m reads a missing topic,
// and o is a failed commit.
func TestProgressAndRequestsFollowTheAttempts(t *testing.T) {
	const running = "JEL BRLRTCB "
	for name, tc := range map[string]struct {
		requests string
		want     Progress
		asked    string
	}{
		"starting":                      {"JEL BRLRT", Unknown, ""},
		"started":                       {running, Finished, ""},
		"started after a retry":         {"JEL BRLRT BRLRTCB", Finished, ""},
		"rebalancing":                   {running + "EL BRBRLR", Unfinished, ""},
		"failing before the release":    {running + "EL BRBRBR", Failing, ""},
		"past a third opening":          {running + "EL BRBRBRT", Unfinished, ""},
		"refused":                       {running + "EL BRLRTCcB", Unfinished, ""},
		"succeeded after a refusal":     {running + "EL BRLRTc BRLRTCB", Finished, ""},
		"may have given up":             {running + "EL BRLRTC BRLRTCB", Unknown, ""},
		"a failed commit is no refusal": {running + "EL BRLRTCoB", Finished, ""},
		"a commit is no claim":          {running + "EL BRLRTOB", Unfinished, ""},
		"a claim before the view":       {running + "EL BRLRCB", Unfinished, ""},
		"a topic's event":               {running + "e BRLRTCB", Finished, ""},
		"another znode's event":         {running + "EL BRLRTCB x BRLRTCB", Unknown, ""},
		"subscribing to a topic":        {"JEeL BRLRTC BR", Unknown, "U"},
		"a topic's watch is no start":   {"Je BRLRT", Unfinished, ""},
		"a missing topic":               {"JEL BRLRm BR", Unknown, "U"},
		"failed in the shared view":     {"JEL BRLRTC BRLRS BR", Unknown, "UW"},
		"a later rebalance is no start": {running + "EL BRLRTC BR", Unfinished, ""},
		"reconnected amid its claims":   {"CB", Unknown, ""},
		"an event while it is starting": {"JEL EL BRLRTCB N BRLRTCB", Finished, ""},
	} {
		var tracker Tracker
		asked := play(&tracker, tc.requests)
		progress, observed := tracker.Progress()
		if progress != tc.want || !observed || asked != tc.asked {
			t.Errorf("%s: progress %d, observed %v, asked %q", name, progress, observed, asked)
		}
	}
	for _, requests := range []string{"", "O", "JEL"} {
		var tracker Tracker
		play(&tracker, requests)
		if _, observed := tracker.Progress(); observed {
			t.Errorf("%q shows no attempt, but progress counts as observed", requests)
		}
	}
}

// W is a read of the view that is being held.
func TestEventFiresOnlyIfTheConsumerNeedsIt(t *testing.T) {
	const running = "JEL BRLRTCB "
	const failing = running + "EL BRBRBR"
	for name, tc := range map[string]struct {
		requests                                string
		due, newGeneration, groupChanged, empty bool
		fires                                   bool
	}{
		"running, due":             {requests: running, due: true, fires: true},
		"running, group changed":   {requests: running, newGeneration: true, groupChanged: true},
		"failing, revised view":    {requests: failing, due: true},
		"failing, new target":      {requests: failing, due: true, newGeneration: true, fires: true},
		"failing, other change":    {requests: failing, newGeneration: true},
		"failing, group changed":   {requests: failing, newGeneration: true, groupChanged: true, fires: true},
		"failing, same version":    {requests: failing, groupChanged: true},
		"failing, nothing to read": {requests: failing, newGeneration: true, groupChanged: true, empty: true},
		"waiting for its view":     {requests: running + "EL BRLRW", due: true, newGeneration: true},
		"only registered":          {requests: "J", due: true, newGeneration: true},
	} {
		var tracker Tracker
		play(&tracker, tc.requests)
		view := MemberView{Empty: tc.empty, GroupChangedSince: func(id.ZXID) bool { return tc.groupChanged }}
		if tc.newGeneration {
			view.Generation = 1
		}
		fires := tracker.Notify(view, tc.due)
		if fires != tc.fires {
			t.Errorf("%s: fires %v", name, fires)
		}
	}
}
