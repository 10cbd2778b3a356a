package recovery

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// ids turns each letter into a node ID.
func ids(names string) (list []id.DirectoryID) {
	for _, name := range names {
		list = append(list, id.DirectoryID(name))
	}
	return list
}

// local is node a with ten entries, in a cluster of a, b and c.
func local(voters string, s State) Local {
	return Local{State: s, ID: "a", LogEnd: EntryID{10, 1}, Config: Config{Index: 5, Voters: ids(voters), Members: ids("abc")}}
}

func report(configIndex uint64, voters string, end, term uint64) PeerReport {
	return PeerReport{Intact: true, ConfigIndex: configIndex, Voters: ids(voters), EndIndex: end, EndTerm: term, Sender: Progress{Term: term}}
}

// Case names start with the local node's state: intact, or having lost entries or its vote. An empty
// PeerReport comes from a peer that has lost state itself.
func TestNext(t *testing.T) {
	lost := State{Lost: "test", EntriesLost: true}
	recorded := func(voters string) State {
		return State{Lost: "test", EntriesLost: true, Voters: ids(voters), VotersIndex: 15}
	}
	same := func(voters string) PeerReport { return report(5, voters, 20, 1) }
	accepted := local("ab", State{})
	accepted.LossAccepted = true
	type reports = []PeerReport // of b, c, ...
	for name, c := range map[string]struct {
		local   Local
		reports reports
		want    Action
	}{
		"intact, no quorum":            {local("abc", State{}), nil, Wait},
		"intact, quorum":               {local("abc", State{}), reports{same("abc")}, Activate},
		"intact, peer has lost state":  {local("abc", State{}), reports{{}}, Wait},
		"intact, only peer has lost":   {local("ab", State{}), reports{{}}, Activate},
		"intact, more voters reported": {local("abc", State{}), reports{report(15, "abcde", 20, 1)}, Wait},
		"intact, to be discarded":      {local("abc", State{Discard: true}), reports{same("abc")}, Wait},
		"sole voter, member untried":   {local("a", State{}), reports{same("a")}, Wait},
		"sole voter, confirmed":        {local("a", State{}), reports{same("a"), same("a")}, Activate},
		"sole voter, outdated":         {local("a", State{}), reports{report(15, "ab", 20, 1), same("a")}, BeginCatchUp},
		"accepted loss, outdated":      {accepted, reports{same("ab"), report(15, "abc", 20, 1)}, BeginCatchUp},
		"lost, only a quorum":          {local("abcde", lost), reports{same("abcde"), same("abcde"), same("abcde")}, Wait},
		"lost, all voters":             {local("abc", lost), reports{same("abc"), same("abc")}, BeginCatchUp},
		"lost, peer has lost too":      {local("abc", lost), reports{same("abc"), {}}, Wait},
		"lost, non-voter, no quorum":   {local("bcd", lost), reports{same("bcd")}, Wait},
		"lost, non-voter, quorum":      {local("bcd", lost), reports{same("bcd"), same("bcd")}, BeginCatchUp},
		"lost, recorded voter missing": {local("ab", recorded("abc")), reports{same("ab")}, Wait},
		"lost, latest config is stale": {local("abc", lost), reports{report(30, "abc", 30, 1), report(15, "abcd", 20, 2)}, Wait},
		"lost, sole voter":             {local("a", lost), reports{same("a"), same("a")}, Refuse},
		"lost, had become sole voter":  {local("ab", recorded("a")), reports{same("ab"), same("ab")}, Refuse},
		"lost, second voter is behind": {local("a", recorded("ab")), reports{same("a"), same("a")}, Refuse},
		"vote lost, sole voter":        {local("a", State{Lost: "test"}), reports{same("a"), same("a")}, RestoreTerm},
		"vote lost, member is silent":  {local("a", State{Lost: "test"}), reports{same("a")}, Wait},
	} {
		m := NewMachine()
		for i, r := range c.reports {
			m.Reported(ids("bcde")[i], r)
		}
		if got := m.Next(c.local); got != c.want || m.Permissions().MayFollow() {
			t.Errorf("%s: action %d, want %d; permissions %+v", name, got, c.want, m.Permissions())
		}
	}
}

func TestCatchUp(t *testing.T) {
	m, l := NewMachine(), local("abc", State{Lost: "test"})
	m.Reported("b", report(5, "abc", 30, 1))
	m.Reported("c", report(5, "abc", 20, 2))
	m.Done(m.Next(l))
	p := m.Permissions()
	if !p.MayFollow() || p.MayCampaign() || m.HighestTerm() != 2 {
		t.Fatalf("permissions %+v, highest term %d", p, m.HighestTerm())
	}
	if p.MayVote("b", EntryID{30, 1}) || !p.MayVote("c", EntryID{20, 2}) || p.MayVote("x", EntryID{20, 2}) {
		t.Error("only a voter that has reached the target may get a vote")
	}
	l.LogEnd = EntryID{19, 2}
	for i, r := range []PeerReport{report(5, "abc", 99, 2), {}} { // c advances, then loses its own state
		if m.Reported("c", r); m.Next(l) != Wait || m.Permissions().CatchUpTarget != p.CatchUpTarget {
			t.Fatalf("report %d: permissions %+v", i, m.Permissions())
		}
	}
	m.Reported("c", report(5, "abc", 19, 2)) // c failed to store entry 20
	if m.Done(m.Next(l)); !m.Permissions().MayCampaign() {
		t.Errorf("after catching up: %+v", m.Permissions())
	}
}

// Forgotten detects a rolled-back directory by naming what a peer has recorded and the node lacks.
// The keys are {Generation, Starts, Run, Term, Index, EntryTerm}.
func TestForgotten(t *testing.T) {
	l := Local{State: State{Generation: 1, Starts: 5}, Run: 7, Term: 3, LogEnd: EntryID{10, 3}}
	for recorded, want := range map[Progress]string{
		{1, 5, 7, 3, 10, 3}: "",
		{1, 4, 8, 2, 10, 3}: "",
		{0, 9, 8, 9, 99, 9}: "",
		{2, 1, 7, 1, 10, 3}: "an accepted data loss",
		{1, 6, 7, 3, 10, 3}: "start number 6",
		{1, 5, 8, 3, 10, 3}: "start number 5",
		{1, 4, 8, 4, 10, 3}: "term 4",
		{1, 4, 8, 3, 11, 3}: "entry 11",
		{1, 4, 8, 3, 10, 2}: "entry 10 of term 2",
	} {
		if got := l.Forgotten(recorded, 3); got != want {
			t.Errorf("%+v: got %q, want %q", recorded, got, want)
		}
	}
}
