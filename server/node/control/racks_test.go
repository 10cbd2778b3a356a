package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// clusterInRacks has a node for each rack name, of which the first few vote. "-" is no rack, and
// upper case marks a controller-only node.
func clusterInRacks(t *testing.T, racks string, voters, target int) *fakeCluster {
	s := newFakeCluster(t)
	s.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: state.AllBrokers,
		Entries: []*statepb.ConfigEntry{{Name: state.VoterCount, Value: fmt.Sprint(target)}}}}})
	for i, rack := range strings.Fields(racks) {
		r := registration(int32(i + 1))
		r.Nonce, r.Rack, r.ControllerOnly = "racked", strings.Trim(strings.ToLower(rack), "-"), rack != strings.ToLower(rack)
		s.register(r)
		s.set(raftmeta.Server{ID: id.DirectoryID(r.DirectoryId), Addr: fmt.Sprint("h:", i+1)}, i < voters)
	}
	return s
}

func TestVotesAreSpreadOverRacks(t *testing.T) {
	for _, c := range []struct {
		racks                   string
		voters, target, changes int
		want                    string
	}{
		{"a a b c", 1, 3, 2, "d1 d3 d4 / d2"},
		{"a a b c", 3, 3, 2, "d1 d3 d4 / d2"},
		{"a a b c", 3, 5, 0, "d1 d2 d3 / d4"},
		{"a a b c", 4, 3, 1, "d1 d3 d4 / d2"},
		{"a a a b c", 3, 3, 4, "d1 d4 d5 / d2 d3"},
		{"a a a b c c", 5, 5, 2, "d1 d2 d4 d5 d6 / d3"},
		{"a a b b", 3, 3, 0, "d1 d2 d3 / d4"},
		{"a a b -", 3, 3, 0, "d1 d2 d3 / d4"},
		{"a a b C", 3, 3, 2, "d1 d3 d4 / d2"},
		{"a a B C", 3, 3, 0, "d1 d2 d3 / d4"},
	} {
		t.Run(fmt.Sprint(c.racks, " from ", c.voters, " to ", c.target), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clusterInRacks(t, c.racks, c.voters, c.target)
				s.lead(func() {
					time.Sleep(time.Minute)
					s.want(c.want)
				})
				if len(s.changes) != c.changes {
					t.Errorf("%d voter changes, want %d", len(s.changes), c.changes)
				}
			})
		})
	}
}

func TestVoteMovesOnlyBetweenHealthyNodes(t *testing.T) {
	for _, down := range []id.DirectoryID{"d3", "d4"} {
		synctest.Test(t, func(t *testing.T) {
			s := clusterInRacks(t, "a a b c", 3, 3)
			s.down[down] = true
			s.lead(func() {
				s.want("d1 d2 d3 / d4")
				s.change(func() { clear(s.down) })
				time.Sleep(time.Minute)
				s.want("d1 d3 d4 / d2")
			})
		})
	}
}

func TestSlowLeaderTransfersRaftLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clusterInRacks(t, "- - -", 3, 3)
		s.lead(func() {
			s.demoteLeader()
			s.want("d1 d2 d3 / ")
		})
		if s.transferredTo != "d2" {
			t.Errorf("leadership went to %q, want d2", s.transferredTo)
		}
	})
}

func TestSlowLeaderStaysWhileEveryMajorityNeedsIt(t *testing.T) {
	for _, c := range []struct {
		name          string
		nodes, voters int
		down, closed  id.DirectoryID
		fenced        id.BrokerID
		want          id.DirectoryID // the successor, if any
	}{
		{name: "one of three voters does not respond", nodes: 3, voters: 3, down: "d3"},
		{name: "one of three voters is fenced", nodes: 3, voters: 3, fenced: 3},
		{name: "a non-voter does not count", nodes: 4, voters: 3, down: "d3"},
		{name: "one of five voters does not respond", nodes: 5, voters: 5, down: "d3", want: "d2"},
		{name: "two of five voters fail", nodes: 5, voters: 5, down: "d3", fenced: 4},
		{name: "clients cannot reach the leader", nodes: 3, voters: 3, down: "d3", closed: "d1", want: "d2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clusterInRacks(t, strings.Repeat("- ", c.nodes), c.voters, c.voters)
				s.down[c.down] = true
				s.closed[c.closed] = true
				s.fence(c.fenced)
				s.demoteLeader()
				s.lead(func() { time.Sleep(time.Minute) })
				if s.transferredTo != c.want {
					t.Errorf("leadership went to %q, want %q", s.transferredTo, c.want)
				}
			})
		})
	}
}

// The successor would fence that broker, which loses its last acks=1 records.
func TestSlowLeaderPicksNoSuccessorThatIsCutOffFromABroker(t *testing.T) {
	for _, c := range []struct {
		name, blocked string
		nodes         int
		closed        id.DirectoryID
		fenced        id.BrokerID
		want          id.DirectoryID // the successor, if any
	}{
		{name: "the other voters are cut off from each other", nodes: 3, blocked: "d2>d3"},
		{name: "a broker does not reach the first choice", nodes: 4, blocked: "d4>d2", want: "d3"},
		{name: "the first choice does not reach a broker", nodes: 4, blocked: "d2>d4", want: "d3"},
		{name: "that broker is fenced anyway", nodes: 4, blocked: "d2>d4", fenced: 4, want: "d2"},
		{name: "clients cannot reach the leader", nodes: 3, blocked: "d2>d3", closed: "d1", want: "d2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clusterInRacks(t, strings.Repeat("- ", c.nodes), 3, 3)
				s.blocked[c.blocked] = true
				s.closed[c.closed] = true
				s.fence(c.fenced)
				s.demoteLeader()
				s.lead(func() { time.Sleep(time.Minute) })
				if s.transferredTo != c.want {
					t.Errorf("leadership went to %q, want %q", s.transferredTo, c.want)
				}
			})
		})
	}
}

func TestFencedVoterDoesNotCountAsCutOff(t *testing.T) {
	next := &memberStatus{live: true, answers: true}
	next.Failed = map[id.DirectoryID]string{"d3": "no answer"}
	fenced := &memberStatus{answers: true}
	fenced.ID = "d3"
	if next.isCutOffFromABroker([]*memberStatus{next, fenced}) {
		t.Error("a fenced voter rules out a successor")
	}
}

// fence fences a broker if it exists.
func (s *fakeCluster) fence(broker id.BrokerID) {
	if b, ok := s.View().Broker(broker); ok {
		fence := &statepb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch)}
		s.apply(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: fence}})
	}
}

func TestSlowLeaderTransfersOnceAVoterReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clusterInRacks(t, "- - -", 3, 3)
		s.down["d3"] = true
		s.demoteLeader()
		s.lead(func() {
			time.Sleep(time.Minute)
			s.change(func() {
				if s.transferredTo != "" {
					t.Errorf("leadership went to %q while d3 was down", s.transferredTo)
				}
				clear(s.down)
			})
			time.Sleep(time.Minute)
		})
		if s.transferredTo != "d2" {
			t.Errorf("leadership went to %q, want d2", s.transferredTo)
		}
	})
}

// demoteLeader marks the disk of d1 as slow.
func (s *fakeCluster) demoteLeader() {
	self, _ := s.View().Broker(1)
	demotion := &statepb.SetBrokerDemoted{Broker: 1, Epoch: uint64(self.Epoch), Demoted: true}
	s.apply(&statepb.Command{Body: &statepb.Command_SetBrokerDemoted{SetBrokerDemoted: demotion}})
}
