package recovery

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
	empty := Local{ID: "a", Known: ids("bc")}
	rolledBack := State{Lost: "test", RolledBack: true}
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
		"sole voter, log is longest":   {local("a", State{}), reports{report(8, "ab", 10, 1), same("a")}, Activate},
		"recovered, member untried":    {local("abc", State{Recovered: 1}), reports{same("abc")}, Wait},
		"recovered, no quorum":         {local("abc", State{Recovered: 1}), reports{{}, {}}, Activate},
		"new, no intact peer":          {empty, reports{{}}, Wait},
		"new, intact peer":             {empty, reports{{Intact: true}}, Activate},
		"accepted loss, same voters":   {accepted, reports{same("ab"), same("ab")}, Activate},
		"lost, nobody is known":        {Local{State: lost, ID: "a"}, nil, Refuse},
		"lost, second voter is empty":  {Local{State: recorded("ab"), ID: "a"}, reports{{Intact: true}}, Refuse},
		"lost, second voter has lost":  {local("a", recorded("ab")), reports{{}, same("a")}, Wait},
		"rolled back, sole voter":      {local("a", rolledBack), reports{same("a"), same("a")}, Refuse},
		"lost, non-voter, half":        {local("bcde", lost), reports{same("bcde"), same("bcde")}, Wait},
		"intact, half of the voters":   {local("abcd", State{}), reports{same("abcd")}, Wait},
		"lost, third voter was added":  {local("ab", recorded("abc")), reports{same("ab"), same("ab")}, BeginCatchUp},
		"lost, only peer has lost":     {local("ab", lost), reports{{}, same("ab")}, Wait},
		"vote lost, sole voter":        {local("a", State{Lost: "test"}), reports{same("a"), same("a")}, RestoreTerm},
		"vote lost, member is silent":  {local("a", State{Lost: "test"}), reports{same("a")}, Wait},

		"lost, non-voter, all voters": {
			local("bcd", lost), reports{same("bcd"), same("bcd"), same("bcd")}, BeginCatchUp},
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
		m.Reported("c", r)
		if m.Next(l) != Wait || m.Permissions().CatchUpTarget != p.CatchUpTarget {
			t.Fatalf("report %d: permissions %+v", i, m.Permissions())
		}
	}
	m.Reported("c", report(5, "abc", 19, 2)) // c failed to store entry 20
	m.Done(m.Next(l))
	if !m.Permissions().MayCampaign() {
		t.Errorf("after catching up: %+v", m.Permissions())
	}
}

// A step takes effect only when the driver has made it durable.
func TestNoVoteBeforeTheAbstentionIsDurable(t *testing.T) {
	m := NewMachine()
	m.Reported("b", report(5, "ab", 20, 1))
	action := m.Next(local("ab", State{Lost: "test"}))
	if action != BeginCatchUp || m.Permissions().MayVote("b", EntryID{20, 1}) {
		t.Errorf("action %d, permissions %+v", action, m.Permissions())
	}
}

func TestHighestTermIncludesThePeersRecordOfThisNode(t *testing.T) {
	m := NewMachine()
	r := report(5, "ab", 20, 1)
	r.Receiver.Term = 7
	m.Reported("b", r)
	m.Next(local("ab", State{Lost: "test"}))
	if got := m.HighestTerm(); got != 7 {
		t.Errorf("highest term %d, want 7", got)
	}
}

func TestActiveNodeHasNoFurtherAction(t *testing.T) {
	m := NewMachine()
	m.Done(Activate)
	m.Reported("b", report(5, "ab", 20, 1))
	if got := m.Next(local("ab", State{Lost: "test"})); got != Wait {
		t.Errorf("action %d", got)
	}
}

// If this node turns out to be the sole voter, no report bounds what it has committed.
func TestSoleVoterKeepsItsCatchUpTarget(t *testing.T) {
	m := NewMachine()
	l := Local{Lost: "test", ID: "a"}
	m.Reported("b", report(5, "ab", 20, 1))
	m.Done(m.Next(l))
	m.Reported("b", report(21, "a", 21, 1))
	action := m.Next(l)
	if action != Wait || m.Permissions().CatchUpTarget != (EntryID{20, 1}) {
		t.Errorf("action %d, permissions %+v", action, m.Permissions())
	}
}

func TestAwaitedNamesThePeersWithoutAnIntactReport(t *testing.T) {
	m := NewMachine()
	m.Reported("b", PeerReport{Intact: true})
	m.Reported("c", PeerReport{})
	m.Unreachable("d", "refused")
	want := []string{"c (has also lost Raft state)", "d (refused)", "e (not contacted yet)"}
	for _, l := range []Local{local("abcde", State{}), {ID: "a", Known: ids("bcde")}} {
		if got := m.Awaited(l); !slices.Equal(got, want) {
			t.Errorf("with voters %v: %q", l.Config.Voters, got)
		}
	}
}

// Forgotten detects a rolled-back directory by naming what a peer has recorded and the node lacks.
// The keys are {Generation, Starts, Run, Term, Index, EntryTerm}.
func TestForgotten(t *testing.T) {
	l := Local{Generation: 1, Starts: 5, Run: 7, Term: 3, LogEnd: EntryID{10, 3}}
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

func TestRecoveredNodeNeedsNoQuorum(t *testing.T) {
	m := NewMachine()
	m.Unreachable("b", "refused")
	m.Unreachable("c", "refused")
	if got := m.Next(local("abc", State{Recovered: 1})); got != Activate {
		t.Errorf("action %d", got)
	}
}

// The local log ends at entry 10 of term 3, and has its configuration at index 5.
func TestPossibleVotersIncludeEachConfigurationThatMayBeInForce(t *testing.T) {
	revoked := func(index uint64) State {
		return State{Voters: ids("ab"), VotersIndex: index, PreviousVoters: ids("abc")}
	}
	type reports = []PeerReport // of b and c
	for name, c := range map[string]struct {
		voters  string
		state   State
		reports reports
		want    string
	}{
		"a shorter log is outdated": {
			"abc", State{}, reports{report(15, "abcd", 20, 3), report(30, "abc", 30, 4)}, "abc"},
		"the longest log lacks the local configuration": {
			"abc", State{}, reports{report(3, "abcd", 20, 4)}, "abcd"},
		"the local log is the longest": {
			"abc", State{}, reports{report(3, "abcd", 7, 2)}, "abc"},
		"the local log is the longest, but lacks the latest": {
			"abc", State{}, reports{report(8, "abc", 8, 1), report(3, "abcd", 7, 2)}, "abcd"},
		"the latest is of a deposed leader": {
			"abcd", State{}, reports{report(8, "abc", 8, 1)}, "abcd"},
		"the recorded voters are one entry later": {
			"ab", State{Voters: ids("abd"), VotersIndex: 6}, nil, "abd"},
		"another configuration has replaced the recorded one": {
			"ab", State{Voters: ids("abd"), VotersIndex: 5}, nil, "ab"},
		"only a new voter has the revocation": {
			"ab", State{Voters: ids("ac"), VotersIndex: 15, PreviousVoters: ids("acd")},
			reports{{}, report(15, "ac", 20, 3)}, "ac"},
		"no voter has the revocation": {
			"ab", revoked(15), reports{report(5, "ab", 20, 3)}, "abc"},
		"a peer has the revocation": {
			"ab", revoked(15), reports{report(15, "ab", 20, 3)}, "ab"},
		"the local log has the revocation": {
			"ab", revoked(5), reports{report(3, "ab", 4, 1)}, "ab"},
	} {
		m := NewMachine()
		for i, r := range c.reports {
			m.Reported(ids("bc")[i], r)
		}
		l := local(c.voters, c.state)
		l.LogEnd.Term = 3
		if got := m.possibleVoters(l); !slices.Equal(got, ids(c.want)) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestLongestLogIsIntactAndOfTheHighestTerm(t *testing.T) {
	m := NewMachine()
	m.Reported("b", report(5, "abcd", 20, 2))
	m.Reported("c", report(5, "abcd", 30, 1))
	m.Reported("d", PeerReport{EndIndex: 40, EndTerm: 3})
	if got := m.longestLog(ids("bcd")); got != (EntryID{20, 2}) {
		t.Errorf("got %v", got)
	}
}

// The catch-up target is entry 20, which revokes the vote of node c.
func TestFormerVoterCampaignsOnlyIfNoVoterIsElectable(t *testing.T) {
	behind, current := report(5, "abc", 10, 1), report(20, "ab", 20, 1)
	corrupt := current
	corrupt.Intact = false
	for name, c := range map[string]struct {
		phase Phase
		b, c  PeerReport
		want  bool
	}{
		"only the former voter": {CatchingUp, behind, current, true},
		"a voter too":           {CatchingUp, current, current, false},
		"nobody":                {CatchingUp, behind, behind, false},
		"it has lost state":     {CatchingUp, behind, corrupt, false},
		"this node is active":   {Active, behind, current, false},
	} {
		m := NewMachine()
		m.permissions.Phase = c.phase
		if c.phase == CatchingUp {
			m.permissions = Permissions{CatchingUp, EntryID{20, 1}, ids("abc")}
		}
		m.Reported("b", c.b)
		m.Reported("c", c.c)
		if got := m.NeedsCampaignBy("c"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestPeersIncludeEveryKnownNodeUntilTheNodeIsActive(t *testing.T) {
	l := local("ab", State{Voters: ids("ae"), VotersIndex: 15})
	l.Known = ids("f")
	m := NewMachine()
	m.Reported("b", report(8, "abd", 20, 1))
	m.Contacted("g")
	if got := m.Peers(l); !slices.Equal(got, ids("bcdefg")) {
		t.Errorf("while it verifies: %v", got)
	}
	m.Done(Activate)
	if got := m.Peers(l); !slices.Equal(got, ids("bcd")) {
		t.Errorf("once it is active: %v", got)
	}
}

func TestPermissionsGrowWithThePhase(t *testing.T) {
	for phase, want := range map[Phase][3]bool{
		Verifying:  {false, false, false},
		CatchingUp: {true, true, false},
		Active:     {true, true, true},
	} {
		p := Permissions{Phase: phase, Voters: ids("ab")}
		if got := [3]bool{p.MayFollow(), p.MayVote("b", EntryID{1, 1}), p.MayCampaign()}; got != want {
			t.Errorf("phase %d: follow, vote and campaign are %v", phase, got)
		}
	}
}

// A voter that was added meanwhile may be the only candidate.
func TestVotersAreUpdatedDuringTheCatchUp(t *testing.T) {
	m, l := NewMachine(), local("ab", State{Lost: "test"})
	m.Reported("b", report(5, "ab", 20, 1))
	m.Done(m.Next(l))
	m.Reported("b", report(21, "abc", 21, 1))
	action := m.Next(l)
	if p := m.Permissions(); action != Wait || !p.MayVote("c", EntryID{20, 1}) || p.MayVote("c", EntryID{19, 1}) {
		t.Errorf("action %d, permissions %+v", action, p)
	}
}
