package main

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/internal/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Node 3 fences node 1.
func TestWhichFaultsMayGetABrokerFenced(t *testing.T) {
	const silence = "its lease expired without a heartbeat"
	besideTwoHungDisks := func(more ...*fault) []*fault { return append(more, since("hung", 1, 10), since("hung", 2, 11)) }
	for name, c := range map[string]struct {
		faults  []*fault
		reason  string
		excused bool
	}{
		"none":                            {nil, silence, false},
		"its link":                        {[]*fault{since("mute", 1, 10)}, silence, true},
		"the controller's link":           {[]*fault{since("deaf", 3, 10)}, silence, true},
		"a third node's link":             {[]*fault{since("cut", 2, 10)}, silence, false},
		"a cut, for a refusal":            {[]*fault{since("cut", 1, 10)}, refusedReason, false},
		"reset connections":               {[]*fault{since("reject", 1, 10)}, refusedReason, true},
		"its process":                     {[]*fault{since("freeze", 1, 10)}, silence, true},
		"its process, long ago":           {[]*fault{during("freeze", 1, 10, 20)}, silence, false},
		"the controller's process":        {[]*fault{since("freeze", 3, 10)}, silence, false},
		"its clock":                       {[]*fault{since("ahead", 1, 10)}, silence, false},
		"its slow disk, for silence":      {[]*fault{since("stall", 1, 10)}, silence, false},
		"its slow disk, for its metadata": {[]*fault{since("stall", 1, 10)}, stalledReason, true},
		"two hung disks":                  {besideTwoHungDisks(), stalledReason, true},
		"a shared stall":                  {besideTwoHungDisks(since("hung", 3, 11)), stalledReason, false},
		"a kill in a shared stall":        {besideTwoHungDisks(since("hung", 3, 11), since("kill", 1, 11)), silence, true},
		"the last disk hangs later":       {besideTwoHungDisks(since("hung", 3, 20)), stalledReason, true},
		"the last disk has recovered":     {besideTwoHungDisks(during("hung", 3, 11, time.Now().Unix())), stalledReason, true},
		"the last disk is not the first":  {besideTwoHungDisks(onDisk(2, since("hung", 3, 11))), stalledReason, true},
	} {
		r := checkedRun(t, c.faults...)
		r.checkFenceProposal(fenceProposal{controller: 3, broker: 1, at: time.Now(), reason: c.reason}, time.Time{})
		if hasPassed(r) != c.excused {
			t.Errorf("%s: excused %v", name, hasPassed(r))
		}
	}
}

func TestHowLongAFaultMayCauseAReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		ended, registered int64 // seconds ago
		recoveredFrom     int
		isCause           bool
	}{
		"in its episode":           {20, 100, 0, true},
		"long after its end":       {50, 100, 0, false},
		"after a new registration": {20, 10, 0, false},
		"just after the recovery":  {5, 100, 1, true},
		"well after the recovery":  {20, 100, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			now := time.Now().Unix()
			r := checkedRun(t, during("kill", 1, 10, now-c.ended))
			r.recoveredFrom = c.recoveredFrom
			causes := r.possibleCausesLocked(time.Unix(now-c.registered, 0))
			if (causes != nil) != c.isCause {
				t.Errorf("%s: the causes are %v", name, causes)
			}
		})
	}
}

// The response to a registration may be among the delayed packets.
func TestLatencyMayCauseAFenceUntilItsPacketsHaveArrived(t *testing.T) {
	for kind, isCause := range map[string]bool{"lag-in": true, "stall": false} {
		synctest.Test(t, func(t *testing.T) {
			now := time.Now().Unix()
			f := during(kind, 1, 10, now-3)
			f.Delay = plan.Duration(2 * time.Second)
			causes := checkedRun(t, f).possibleCausesLocked(time.Unix(now-2, 0))
			if (causes != nil) != isCause {
				t.Errorf("%s: the causes are %v", kind, causes)
			}
		})
	}
}

// Node 1 was the controller, and node 4 has no vote.
func TestWhichFaultsMayGetAControllerReplaced(t *testing.T) {
	predecessor := since("kill", 2, 10)
	predecessor.atController = true
	for name, c := range map[string]struct {
		faults  []*fault
		excused bool
	}{
		"none":                            {nil, false},
		"its process":                     {[]*fault{since("kill", 1, 10)}, true},
		"its predecessor's process":       {[]*fault{predecessor}, true},
		"its clock":                       {[]*fault{since("ahead", 1, 10)}, false},
		"any link":                        {[]*fault{since("mute", 2, 10)}, true},
		"latency":                         {[]*fault{since("delay", 1, 10)}, false},
		"latency beside another fault":    {[]*fault{since("delay", 1, 10), since("kill", 2, 10)}, true},
		"one voter and a non-voter":       {[]*fault{since("kill", 2, 10), since("kill", 4, 10)}, false},
		"two voters":                      {[]*fault{since("kill", 2, 10), since("hung", 3, 10)}, true},
		"another node's slow disk":        {[]*fault{since("slow", 2, 10)}, false},
		"its slow disk":                   {[]*fault{since("slow", 1, 10)}, true},
		"but a voter is down":             {[]*fault{since("slow", 1, 10), since("kill", 2, 5)}, false},
		"a voter went down later":         {[]*fault{since("slow", 1, 10), since("kill", 2, 15)}, true},
		"a voter has returned":            {[]*fault{since("slow", 1, 10), during("kill", 2, 5, 20)}, true},
		"a voter may work without a disk": {[]*fault{since("slow", 1, 10), since("full", 2, 5)}, true},
		"a non-voter is down":             {[]*fault{since("slow", 1, 10), since("kill", 4, 5)}, true},
	} {
		got := mayLoseOffice(1, []int{1, 2, 3}, c.faults)
		if got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWhenElectionsAndFencesAreNotChecked(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	end()
	for name, c := range map[string]struct {
		change          func(*run)
		election, fence bool // excused
	}{
		"during an episode":    {func(*run) {}, false, false},
		"during the setup":     {func(r *run) { r.checking.Store(nil) }, true, true},
		"during the audit":     {func(r *run) { r.checking.Store(&ended) }, true, true},
		"votes may have moved": {func(r *run) { r.oracle.votesMoved = true }, true, false},
	} {
		electing, fencing := checkedRun(t), checkedRun(t)
		c.change(electing)
		c.change(fencing)
		electing.checkElection(1)
		fencing.checkFenceProposal(fenceProposal{}, time.Time{})
		if hasPassed(electing) != c.election || hasPassed(fencing) != c.fence {
			t.Errorf("%s: an election is excused: %v, a fence: %v", name, hasPassed(electing), hasPassed(fencing))
		}
	}
}

func TestOnlyTheWinnerOfTheHighestTermIsTheController(t *testing.T) {
	m := newMonitor(&run{})
	if m.wasDeposedLocked(1) {
		t.Error("a node was deposed before any election")
	}
	m.elections = []election{{term: 4, winner: 1}}
	m.logged(3, []byte(`msg="election won" term=3`))
	if m.wasDeposedLocked(1) || !m.wasDeposedLocked(3) {
		t.Errorf("the elections are %v", m.elections)
	}
}
