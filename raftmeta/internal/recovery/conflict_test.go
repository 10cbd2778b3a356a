package recovery

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The local node is b.
func TestConflictingRecoveriesHaveOneLoser(t *testing.T) {
	type history = state.Recoveries
	recovered := State{Recovered: 50}
	later := PeerReport{Established: true, Recoveries: history{200}}
	available := PeerReport{Available: true, Recoveries: history{200}}
	for name, c := range map[string]struct {
		state   State
		history history
		peer    id.DirectoryID
		report  PeerReport
		want    Resolution
	}{
		"no recovery":                      {State{}, nil, "c", PeerReport{Available: true, Established: true}, Keep},
		"overtaken by a later recovery":    {State{}, history{100}, "c", later, AskOperator},
		"the peer has the earlier one":     {State{}, history{300}, "c", later, Keep},
		"the later one has not led":        {State{}, history{100}, "c", PeerReport{Recoveries: history{200}}, Keep},
		"already marked for discarding":    {State{Discard: true}, history{100}, "c", later, Keep},
		"already waiting for the operator": {State{Overtaken: "c"}, history{100}, "c", later, Keep},
		"has not led, the peer is silent":  {recovered, history{100}, "c", later, Keep},
		"has not led, the peer has":        {recovered, history{100}, "c", available, Discard},
		"recovered again to overrule it":   {recovered, history{100, 300}, "c", available, Keep},
		"recovered again after the peer":   {recovered, history{200, 300}, "c", available, Discard},
		"the peer has newer metadata":      {recovered, nil, "a", PeerReport{Recovered: 51}, Discard},
		"the peer has older metadata":      {recovered, nil, "c", PeerReport{Recovered: 49}, Keep},
		"a tie with a higher ID":           {recovered, nil, "c", PeerReport{Recovered: 50}, Discard},
		"a tie with a lower ID":            {recovered, nil, "a", PeerReport{Recovered: 50}, Keep},
	} {
		l := Local{State: c.state, ID: "b", Recoveries: c.history}
		got, reason := l.ResolveConflictingRecovery(c.peer, c.report)
		if got != c.want || (reason != "") != (got == Discard) {
			t.Errorf("%s: resolution %d with reason %q, want %d", name, got, reason, c.want)
		}
	}
}

func TestOnlyVotersOfARecoveryRejectOlderLogs(t *testing.T) {
	const lastOldIndex = state.IndexLeap/2 - 1
	for name, c := range map[string]struct {
		local Local
		end   uint64
		want  bool
	}{
		"voter":                        {local("a", State{}), lastOldIndex, true},
		"the log is past the recovery": {local("a", State{}), lastOldIndex + 1, false},
		"non-voter":                    {local("b", State{}), lastOldIndex, false},
		"the recovery has not led":     {local("a", State{Recovered: 1}), lastOldIndex, false},
	} {
		c.local.Snapshot = EntryID{state.IndexLeap, 9}
		if got := c.local.PredatesRecovery(c.end); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestSnapshotBeyondTheLeadersLogDiverges(t *testing.T) {
	snapshot := EntryID{state.IndexLeap, 5}
	last := snapshot.Index - 1
	for name, c := range map[string]struct {
		term   uint64
		report PeerReport
		want   bool
	}{
		"the leader lacks an entry":      {5, PeerReport{LeaderTerm: 5, EndIndex: last}, true},
		"the leader has all entries":     {5, PeerReport{LeaderTerm: 5, EndIndex: last + 1}, false},
		"the peer does not lead":         {0, PeerReport{EndIndex: last}, false},
		"the leader is deposed":          {5, PeerReport{LeaderTerm: 4, EndIndex: last}, false},
		"the leader predates a recovery": {5, PeerReport{LeaderTerm: 5, EndIndex: 10}, false},
		"the histories decide": {
			5, PeerReport{LeaderTerm: 5, EndIndex: last, Recoveries: state.Recoveries{200}}, false},
	} {
		l := local("a", State{})
		l.Term = c.term
		l.Snapshot = snapshot
		l.Recoveries = state.Recoveries{100}
		if got := l.DivergesFromLeader(snapshot, c.report); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
