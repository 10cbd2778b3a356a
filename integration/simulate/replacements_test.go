package main

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// The simulator fails a run in which a broker is fenced or the controller is replaced without a cause
// (replacements.go). These tests fix which injected faults count as a cause, or "excuse" the event. A rule
// that excuses too much would hide needless failovers, and one that excuses too little would fail good runs.
//
// ongoingFault(kind, node, from) began at Unix second from, and endedFault(kind, node, from, to) also has an
// end. Small numbers thus lie in the distant past, and only their order and distance matter. plan.Faults
// describes the kinds: for example, "mute" drops a node's outbound cluster traffic, "deaf" its inbound
// traffic, and "cut" both. In a shared stall, the disks of all nodes hang at about the same time.

// Node 3, the controller, fences node 1.
func TestWhichFaultsMayGetABrokerFenced(t *testing.T) {
	const silence = "its lease expired without a heartbeat"
	besideTwoHungDisks := func(more ...*fault) []*fault {
		return append(more, ongoingFault("hung", 1, 10), ongoingFault("hung", 2, 11))
	}
	for name, c := range map[string]struct {
		faults  []*fault
		reason  string // that the controller gives for the fence
		excused bool
	}{
		"none":                            {nil, silence, false},
		"its link":                        {[]*fault{ongoingFault("mute", 1, 10)}, silence, true},
		"the controller's link":           {[]*fault{ongoingFault("deaf", 3, 10)}, silence, true},
		"a third node's link":             {[]*fault{ongoingFault("cut", 2, 10)}, silence, false},
		"a cut, for a refusal":            {[]*fault{ongoingFault("cut", 1, 10)}, refusedReason, false},
		"reset connections":               {[]*fault{ongoingFault("reject", 1, 10)}, refusedReason, true},
		"its process":                     {[]*fault{ongoingFault("freeze", 1, 10)}, silence, true},
		"its process, long ago":           {[]*fault{endedFault("freeze", 1, 10, 20)}, silence, false},
		"the controller's process":        {[]*fault{ongoingFault("freeze", 3, 10)}, silence, false},
		"its clock":                       {[]*fault{ongoingFault("ahead", 1, 10)}, silence, false},
		"its slow disk, for silence":      {[]*fault{ongoingFault("stall", 1, 10)}, silence, false},
		"its slow disk, for its metadata": {[]*fault{ongoingFault("stall", 1, 10)}, stalledReason, true},
		"two hung disks":                  {besideTwoHungDisks(), stalledReason, true},
		"a shared stall":                  {besideTwoHungDisks(ongoingFault("hung", 3, 11)), stalledReason, false},
		"a kill in a shared stall":        {besideTwoHungDisks(ongoingFault("hung", 3, 11), ongoingFault("kill", 1, 11)), silence, true},
		"the last disk hangs later":       {besideTwoHungDisks(ongoingFault("hung", 3, 20)), stalledReason, true},
		"the last disk has recovered":     {besideTwoHungDisks(endedFault("hung", 3, 11, time.Now().Unix())), stalledReason, true},
		"the last disk is not the first":  {besideTwoHungDisks(onDisk(2, ongoingFault("hung", 3, 11))), stalledReason, true},
	} {
		r := checkedRun(t, c.faults...)
		r.checkFenceProposal(fenceProposal{controller: 3, broker: 1, at: time.Now(), reason: c.reason}, time.Time{})
		if hasPassed(r) != c.excused {
			t.Errorf("%s: excused %v", name, hasPassed(r))
		}
	}
}

// A fault remains a possible cause for causeWindow after its end, or for recoveredWindow once the cluster
// has recovered.
func TestHowLongAFaultMayCauseAReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		ended, registered int64 // seconds since the fault ended, and since the broker last registered
		recoveredFrom     int   // 1 if the cluster has been healthy since the fault, otherwise 0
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
			r := checkedRun(t, endedFault("kill", 1, 10, now-c.ended))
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
			f := endedFault(kind, 1, 10, now-3)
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
	predecessor := ongoingFault("kill", 2, 10)
	predecessor.atController = true
	for name, c := range map[string]struct {
		faults  []*fault
		excused bool
	}{
		"none":                            {nil, false},
		"its process":                     {[]*fault{ongoingFault("kill", 1, 10)}, true},
		"its predecessor's process":       {[]*fault{predecessor}, true},
		"its clock":                       {[]*fault{ongoingFault("ahead", 1, 10)}, false},
		"any link":                        {[]*fault{ongoingFault("mute", 2, 10)}, true},
		"latency":                         {[]*fault{ongoingFault("delay", 1, 10)}, false},
		"latency beside another fault":    {[]*fault{ongoingFault("delay", 1, 10), ongoingFault("kill", 2, 10)}, true},
		"one voter and a non-voter":       {[]*fault{ongoingFault("kill", 2, 10), ongoingFault("kill", 4, 10)}, false},
		"two voters":                      {[]*fault{ongoingFault("kill", 2, 10), ongoingFault("hung", 3, 10)}, true},
		"another node's slow disk":        {[]*fault{ongoingFault("slow", 2, 10)}, false},
		"its slow disk":                   {[]*fault{ongoingFault("slow", 1, 10)}, true},
		"but a voter is down":             {[]*fault{ongoingFault("slow", 1, 10), ongoingFault("kill", 2, 5)}, false},
		"a voter went down later":         {[]*fault{ongoingFault("slow", 1, 10), ongoingFault("kill", 2, 15)}, true},
		"a voter has returned":            {[]*fault{ongoingFault("slow", 1, 10), endedFault("kill", 2, 5, 20)}, true},
		"a voter may work without a disk": {[]*fault{ongoingFault("slow", 1, 10), ongoingFault("full", 2, 5)}, true},
		"a non-voter is down":             {[]*fault{ongoingFault("slow", 1, 10), ongoingFault("kill", 4, 5)}, true},
	} {
		got := mayLoseOffice(1, []int{1, 2, 3}, c.faults)
		if got != c.excused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// No fault is injected here, so an election or a fence passes only if the check is off.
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
