package recovery

import (
	"reflect"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The values are {Generation, Starts, Run, Term, Index, EntryTerm}.
func TestRecordedProgressNeverDecreases(t *testing.T) {
	recorded := Progress{1, 5, 7, 3, 10, 2}
	for reported, want := range map[Progress]Progress{
		{0, 9, 8, 9, 99, 9}: recorded,
		{2, 1, 8, 1, 1, 1}:  {2, 1, 8, 1, 1, 1},
		{1, 4, 8, 2, 9, 1}:  recorded,
		{1, 5, 7, 3, 10, 3}: recorded,
		{1, 5, 8, 3, 10, 2}: {1, 5, 8, 3, 10, 2},
		{1, 6, 8, 4, 11, 4}: {1, 6, 8, 4, 11, 4},
	} {
		if got := recorded.Merge(reported); got != want {
			t.Errorf("merged with %v: got %v, want %v", reported, got, want)
		}
	}
}

func TestMissingEvidenceIsNoRollback(t *testing.T) {
	l := Local{Term: 3, LogEnd: EntryID{10, 3}}
	if got := l.Forgotten(Progress{Index: 10}, 3); got != "" {
		t.Errorf("the peer has no term of the entry: %q", got)
	}
	if got := l.Forgotten(Progress{Index: 10, EntryTerm: 3}, 0); got != "" {
		t.Errorf("the entry is compacted: %q", got)
	}
	l.Lost = "test"
	if got := l.Forgotten(Progress{Index: 11, EntryTerm: 3}, 0); got != "" {
		t.Errorf("the entry is known to be lost: %q", got)
	}
}

func TestAvailableMeansThatTheClusterCanCommit(t *testing.T) {
	for name, c := range map[string]struct {
		local           Local
		hasLeader, want bool
	}{
		"leader":                 {local("abc", State{}), true, true},
		"no leader":              {local("abc", State{}), false, false},
		"sole voter":             {local("a", State{}), false, true},
		"another sole voter":     {local("b", State{}), false, false},
		"sole voter with a loss": {local("a", State{Lost: "test"}), false, false},
		"recovered, has not led": {local("a", State{Recovered: 1}), false, false},
		"to be discarded":        {local("a", State{Discard: true}), true, false},
	} {
		c.local.HasLeader = c.hasLeader
		r := c.local.Report(EntryID{})
		if r.Available != c.want || r.Intact != (c.local.Lost == "") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestReportDescribesTheLocalState(t *testing.T) {
	l := local("ab", State{Generation: 1, Starts: 2, Recovered: 11})
	l.Run = 3
	l.Term = 9
	l.LogEnd = EntryID{10, 8}
	l.Recoveries = state.Recoveries{100}
	want := PeerReport{Sender: Progress{1, 2, 3, 9, 7, 6}, Intact: true, EndIndex: 10, EndTerm: 8,
		ConfigIndex: 5, Voters: ids("ab"), Recovered: 11, Recoveries: l.Recoveries}
	if got := l.Report(EntryID{7, 6}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	l.Recovered = 0
	if !l.Report(EntryID{}).Established {
		t.Error("a recovery that may lead is not established")
	}
}

func TestEntryOfTheFirstTermExposesARollback(t *testing.T) {
	l := Local{Term: 3, LogEnd: EntryID{10, 3}}
	for _, c := range []struct{ recorded, stored uint64 }{{1, 2}, {2, 1}} {
		if l.Forgotten(Progress{Index: 5, EntryTerm: c.recorded}, c.stored) == "" {
			t.Errorf("the terms %+v expose nothing", c)
		}
	}
}
