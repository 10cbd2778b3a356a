package stepaside

import "testing"

// tally counts the letters w (working), i (impaired) and ? (unknown).
func tally(others string) (t Tally) {
	for _, letter := range others {
		t.Add(map[rune]Condition{'w': Working, 'i': Impaired, '?': Unknown}[letter])
	}
	return t
}

func TestDecisionTable(t *testing.T) {
	for _, c := range []struct {
		name      string
		situation Situation
		want      map[string]Verdict // by the conditions of the others
	}{
		{"a sole voter withdraws", Situation{Fault: HungDisk, Action: Withdraw, Voters: 1}, map[string]Verdict{"": Stay}},
		{"a node without a vote withdraws", Situation{Fault: HungDisk, Action: Withdraw, Voters: 1}, map[string]Verdict{"w": Go, "i": Stay}},
		{"one of two voters withdraws", Situation{Fault: HungDisk, Action: Withdraw, Voters: 2}, map[string]Verdict{"w": Stay}},
		{"one of three voters withdraws", Situation{Fault: BadLink, Action: Withdraw, Voters: 3}, map[string]Verdict{"ww": Go, "w?": Wait, "??": Wait, "wi": Stay}},
		{"one of five voters withdraws", Situation{Fault: HungDisk, Action: Withdraw, Voters: 5}, map[string]Verdict{"wwwi": Go, "ww??": Wait, "wwii": Stay}},
		{"a directory is isolated", Situation{Fault: HungDisk, Action: Isolate}, map[string]Verdict{"": Go, "ww": Go, "w?": Go, "??": Go, "wwi": Go, "wi": Wait, "ii": Wait, "i?": Wait}},
		{"a directory is isolated after a lasting stall", Situation{Fault: HungDisk, Action: Isolate, Lasting: true}, map[string]Verdict{"ii": Go}},
		{"a broker is demoted", Situation{Fault: SlowDisk, Action: Demote}, map[string]Verdict{"": Stay, "w": Go, "ww": Go, "wwi": Go, "w?": Wait, "wi": Stay}},
		{"a leader transfers", Situation{Fault: FailedDisk, Action: Transfer}, map[string]Verdict{"": Stay, "iw": Go, "i?": Wait, "ii": Stay}},
		{"a slow leader yields, minimum 1", Situation{Fault: SlowDisk, Action: Transfer, MinISR: 1}, map[string]Verdict{"": Stay, "w": Go}},
		{"a slow leader yields, minimum 2", Situation{Fault: SlowDisk, Action: Transfer, MinISR: 2}, map[string]Verdict{"w": Stay, "wi": Stay, "ww": Go}},
		{"a stopping leader yields, minimum 2", Situation{Fault: Shutdown, Action: Transfer, MinISR: 2}, map[string]Verdict{"w": Go}},
		{"a slow replica leaves, minimum 1", Situation{Fault: SlowDisk, Action: LeaveISR, MinISR: 1}, map[string]Verdict{"w": Stay, "ww": Go, "w?": Wait, "wi": Stay}},
		{"a slow replica leaves, minimum 3", Situation{Fault: SlowDisk, Action: LeaveISR, MinISR: 3}, map[string]Verdict{"ww": Stay, "www": Go}},
		{"a full replica leaves, minimum 1", Situation{Fault: FullDisk, Action: LeaveISR, MinISR: 1}, map[string]Verdict{"w": Go, "i": Stay}},
		{"a full replica leaves, minimum 2", Situation{Fault: FullDisk, Action: LeaveISR, MinISR: 2}, map[string]Verdict{"ww": Go, "w?": Wait, "wi": Stay}},
		{"a failed replica leaves", Situation{Fault: FailedDisk, Action: LeaveISR, MinISR: 2}, map[string]Verdict{"w": Go, "i": Stay}},
		{"a stopping replica leaves", Situation{Fault: Shutdown, Action: LeaveISR, MinISR: 2}, map[string]Verdict{"ww": Go, "w?": Wait, "w": Stay}},
	} {
		for others, want := range c.want {
			c.situation.Others = tally(others)
			if got := Decide(c.situation); got != want {
				t.Errorf("%s beside %q: verdict %d, want %d", c.name, others, got, want)
			}
		}
	}
}

// Only isolation, which hands no work to another node, is possible without a working one.
func TestNoWorkIsLeftToNodesThatAreNotKnownToWork(t *testing.T) {
	for fault := range Shutdown + 1 {
		for _, action := range []Action{Withdraw, Demote, Transfer, LeaveISR} {
			for _, others := range []string{"", "?", "i", "??", "i?", "ii", "????"} {
				s := Situation{Fault: fault, Action: action, Others: tally(others), Voters: len(others) + 1, MinISR: 1, Lasting: true}
				if Decide(s) == Go {
					t.Errorf("%+v: the node steps aside", s)
				}
			}
		}
	}
}
