package main

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// slowScenario has a stall of node 2 from second 90 to 120, by 1 s per sync.
type slowScenario struct {
	stall, other *fault
	successions  []succession
	raftEvent    time.Time
}

func runSlowScenarios(t *testing.T, base func(*slowScenario), excuses func(slowScenario) bool, changes map[string]func(*slowScenario)) {
	build := func() slowScenario {
		s := slowScenario{stall: endedFault("stall", 2, 90, 120)}
		s.stall.Delay = duration(time.Second)
		base(&s)
		return s
	}
	if !excuses(build()) {
		t.Error("the basic case is not excused")
	}
	changes["another node is slow"] = func(s *slowScenario) { s.stall.node = 3 }
	changes["all nodes are slow"] = func(s *slowScenario) { s.stall.All = true }
	changes["the fault is not a slow disk"] = func(s *slowScenario) { s.stall.kind = kinds["delay"] }
	for name, change := range changes {
		s := build()
		change(&s)
		if excuses(s) {
			t.Errorf("%s: excused", name)
		}
	}
}

// The last write succeeded at second 100.
func TestASlowReplicaGetsTimeOnlyWhileItStoresATerm(t *testing.T) {
	base := func(s *slowScenario) {
		s.successions = []succession{{time.Unix(101, 0), 1}}
		s.raftEvent = time.Unix(105, 0)
	}
	excuses := func(s slowScenario) bool {
		return awaitsSlowReplica(time.Unix(100, 0), []id.BrokerID{1, 2}, s.successions, []election{{at: s.raftEvent}}, []*fault{s.stall})
	}
	runSlowScenarios(t, base, excuses, map[string]func(*slowScenario){
		"the leader changed earlier":       func(s *slowScenario) { s.successions[0].at = time.Unix(95, 0) },
		"the election precedes the outage": func(s *slowScenario) { s.raftEvent = time.Unix(95, 0) },
		"it follows the stall":             func(s *slowScenario) { s.raftEvent = time.Unix(121, 0) },
		"its syncs take only 300 ms":       func(s *slowScenario) { s.stall.Kind = "slow" },
	})
}

// Node 2 is fenced at second 95.
func TestASlowBrokerMayBeFencedOnlyAfterAStaleWin(t *testing.T) {
	base := func(s *slowScenario) { s.raftEvent = time.Unix(93, 0) }
	excuses := func(s slowScenario) bool {
		return fenceProposal{broker: 2, at: time.Unix(95, 0), staleWin: s.raftEvent}.followsStaleWin([]*fault{s.stall})
	}
	runSlowScenarios(t, base, excuses, map[string]func(*slowScenario){
		"it has won no such term":  func(s *slowScenario) { s.raftEvent = time.Time{} },
		"it won before the stall":  func(s *slowScenario) { s.raftEvent = time.Unix(89, 0) },
		"it had time to step down": func(s *slowScenario) { s.stall.Delay /= 10 },
	})
}

// Node 3 acknowledges a record at second 100.
func TestASlowFollowerExcusesALossOnlyIfTheHeirFails(t *testing.T) {
	base := func(s *slowScenario) {
		s.successions = []succession{{time.Unix(101, 0), 1}, {time.Unix(108, 0), 2}}
		s.other = endedFault("kill", 1, 106, 107)
	}
	excuses := func(s slowScenario) bool {
		return passedToASlowFollower(ack{broker: 3, at: time.Unix(100, 0)}, s.successions, []*fault{s.stall, s.other})
	}
	runSlowScenarios(t, base, excuses, map[string]func(*slowScenario){
		"the heir stops cleanly":         func(s *slowScenario) { s.other = endedFault("restart", 1, 106, 107) },
		"another node fails":             func(s *slowScenario) { s.other.node = 4 },
		"the heir failed before it led":  func(s *slowScenario) { s.other = endedFault("kill", 1, 95, 96) },
		"it led before the record":       func(s *slowScenario) { s.successions[0].at = time.Unix(90, 0) },
		"the stall began later":          func(s *slowScenario) { s.stall.began = time.Unix(102, 0) },
		"the follower had time to fetch": func(s *slowScenario) { s.stall.ended = time.Unix(102, 0) },
	})
}

// Node 2 acknowledges a record at second 100.
func TestASlowLeaderExcusesALossOnlyIfItsLinkDropsRecords(t *testing.T) {
	base := func(s *slowScenario) { s.other = endedFault("mtu", 2, 80, 110) }
	excuses := func(s slowScenario) bool {
		return wasSlowAndStranded(ack{broker: 2, at: time.Unix(100, 0)}, []*fault{s.stall, s.other})
	}
	runSlowScenarios(t, base, excuses, map[string]func(*slowScenario){
		"the link has recovered": func(s *slowScenario) { s.other.ended = time.Unix(99, 0) },
		"it is another node's":   func(s *slowScenario) { s.other.node = 1 },
	})
}
