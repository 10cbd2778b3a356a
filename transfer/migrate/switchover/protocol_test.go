package switchover

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// modelHost is an agent with the processes that it controls.
type modelHost struct {
	*machine
	kafkaServes, nodeServes bool
	worked                  Phase  // whose work has had its effect, which the machine has yet to learn
	request, response       *State // in flight
	lateRequest             *State // timed out, but may still arrive
}

// model has two brokers, one of them with a ZooKeeper server, and a host with only a ZooKeeper server.
type model struct {
	t     interface{ Fatalf(string, ...any) }
	hosts []*modelHost
	trace []string
}

func newModel(t interface{ Fatalf(string, ...any) }) *model {
	w := &model{t: t}
	for _, m := range []Member{{Node: 1, Attempt: "a", Server: 1, Ensemble: []int{1, 2}}, {Node: 2, Attempt: "a"}, {Node: 9002, Attempt: "a", Server: 2, Ensemble: []int{1, 2}}} {
		w.hosts = append(w.hosts, &modelHost{machine: newMachine(State{Member: m, Phase: Joining}, []id.BrokerID{1, 2}), kafkaServes: true})
	}
	return w
}

var (
	normalSteps = []string{"work", "finish", "send", "handle", "follow"}
	faultSteps  = []string{"crash", "lose", "deadline", "late", "retry"}
)

func (w *model) step(i int, name string) {
	h, coordinator := w.hosts[i], w.hosts[0]
	w.trace = append(w.trace, fmt.Sprint(h.Node, ":", name))
	switch {
	case name == "work" && afterWork[h.Phase] != "":
		h.worked, h.kafkaServes = h.Phase, h.Phase == CatchingUp || h.Phase == Aborting
		h.nodeServes = h.nodeServes || h.Phase == Committing
	case name == "finish" && h.worked != "":
		h.done(h.worked)
		h.worked = ""
	case name == "send" && h != coordinator && h.request == nil && h.response == nil:
		h.request = new(h.State)
	case name == "handle" && h.request != nil:
		coordinator.receive(*h.request)
		h.request, h.response = nil, new(coordinator.State)
	case name == "follow" && h.response != nil:
		h.follow(*h.response)
		h.response = nil
	case name == "crash":
		h.machine, h.worked, h.response = newMachine(h.State, h.brokers), "", nil
		h.fail("restarted")
	case name == "lose":
		h.lateRequest, h.request, h.response = h.request, nil, nil
	case name == "late" && h.lateRequest != nil:
		coordinator.receive(*h.lateRequest)
	case name == "deadline":
		h.fail("deadline")
	case name == "retry" && h.Phase == Aborted:
		h.Attempt += "+"
		*h = modelHost{machine: newMachine(State{Member: h.Member, Phase: Joining}, h.brokers), kafkaServes: true, lateRequest: h.lateRequest}
	}
	if slices.ContainsFunc(w.hosts, func(h *modelHost) bool { return h.kafkaServes }) && slices.ContainsFunc(w.hosts, func(h *modelHost) bool { return h.nodeServes }) {
		w.t.Fatalf("both systems are writable after %v", w.trace)
	}
}

// fullRun is a number of steps in which any switch ends.
const fullRun = 7 * 15

// run takes the steps from and to a position of a fair schedule without faults.
func (w *model) run(from, to int) {
	for n := from; n < to; n++ {
		w.step(n%3, normalSteps[n/3%len(normalSteps)])
	}
}

// outcome lets the switch end, at its deadlines if necessary.
func (w *model) outcome() Phase {
	w.run(0, fullRun)
	for i := range w.hosts {
		w.step(i, "deadline")
	}
	w.run(0, fullRun)
	for _, h := range w.hosts {
		if !h.Phase.Final() || h.Phase != w.hosts[0].Phase || h.kafkaServes != (h.Phase == Aborted) || h.nodeServes != (h.Phase == Committed) {
			w.t.Fatalf("node %d ends %s as %+v after %v", h.Node, h.Phase, *h, w.trace)
		}
	}
	return w.hosts[0].Phase
}

func TestEveryFaultAtEveryStep(t *testing.T) {
	for at := range fullRun {
		for host := range 3 {
			for _, fault := range []string{"crash", "lose", "deadline"} {
				w := newModel(t)
				w.run(0, at)
				want, phase := Aborted, w.hosts[host].Phase
				if fault == "lose" || phase.commits() || host > 0 && phase == Voted {
					want = Committed
				}
				w.step(host, fault)
				if got := w.outcome(); got != want {
					t.Fatalf("%s of host %d while it was %s: got %s, want %s", fault, host, phase, got, want)
				}
			}
		}
	}
}

func TestRandomFaultsAndRepeatedAttempts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newModel(t)
		for range 3 {
			w.run(0, rapid.IntRange(0, fullRun).Draw(t, "steps"))
			for range rapid.IntRange(0, 40).Draw(t, "disorder") {
				w.step(rapid.IntRange(0, 2).Draw(t, "host"), rapid.SampledFrom(slices.Concat(normalSteps, faultSteps)).Draw(t, "step"))
			}
		}
		w.outcome()
	})
}

func TestNothingPausesWithoutEveryZooKeeperServer(t *testing.T) {
	w := newModel(t)
	coordinator := w.hosts[0]
	coordinator.receive(w.hosts[1].State)
	if got := coordinator.awaited(); coordinator.Phase != Joining || !slices.Equal(got, []string{"ZooKeeper server 2"}) {
		t.Errorf("the coordinator is %s and waits for %v", coordinator.Phase, got)
	}
}

func TestOnlyAHostInDoubtCanBeForcedToCommit(t *testing.T) {
	for phase, want := range map[Phase]Phase{Pausing: Pausing, Voted: Committing, Aborting: Aborting} {
		h := newModel(t).hosts[1]
		h.Phase = phase
		if h.resolve(true); h.Phase != want {
			t.Errorf("%s became %s, want %s", phase, h.Phase, want)
		}
	}
}

func TestFinishedWorkAdvancesOnlyItsOwnPhase(t *testing.T) {
	for current, finished := range map[Phase]Phase{Aborting: Pausing, Ready: Ready} {
		h := newModel(t).hosts[1]
		h.Phase = current
		h.done(finished)
		if h.Phase != current {
			t.Errorf("%s became %q after the work of %s", current, h.Phase, finished)
		}
	}
}

func TestParticipantMovesOnlyWhenTheCoordinatorIncludesAndPausesIt(t *testing.T) {
	members := map[id.BrokerID]string{1: "a", 2: "a"}
	for name, c := range map[string]struct {
		own         Phase
		coordinator State
	}{
		"coordinator waits for hosts":  {Joining, State{Phase: Joining}},
		"coordinator has not paused":   {Ready, State{Phase: Ready, Members: members}},
		"coordinator has not decided":  {Voted, State{Phase: Voted, Members: members, Paused: true}},
		"an earlier attempt's outcome": {Joining, State{Phase: Aborted, Members: map[id.BrokerID]string{2: "old"}}},
	} {
		h := newModel(t).hosts[1]
		h.Phase = c.own
		h.follow(c.coordinator)
		h.advance() // only the coordinator advances by itself
		if h.Phase != c.own {
			t.Errorf("%s: %s became %s", name, c.own, h.Phase)
		}
	}
}

func TestCoordinatorAbortsIfAMemberLeavesTheAttempt(t *testing.T) {
	for _, report := range []State{
		{Node: 2, Attempt: "a", Phase: Aborting},
		{Node: 2, Attempt: "next", Phase: Voted},
	} {
		coordinator := newModel(t).hosts[0]
		coordinator.Phase = Voted
		coordinator.Members = map[id.BrokerID]string{1: "a", 2: "a"}
		coordinator.receive(report)
		if coordinator.Phase != Aborting {
			t.Errorf("the coordinator is %s after %+v", coordinator.Phase, report)
		}
	}
}

func TestCoordinatorAwaitsEveryHostThatMayLackItsPhaseOrDecision(t *testing.T) {
	report := func(attempt string, p Phase) map[id.BrokerID]State {
		return map[id.BrokerID]State{2: {Member: Member{Node: 2, Attempt: attempt}, Phase: p}}
	}
	for name, c := range map[string]struct {
		own     Phase
		reports map[id.BrokerID]State
		awaited bool
	}{
		"no report since a restart": {Committed, nil, true},
		"in doubt":                  {Committed, report("a", Voted), true},
		"knows the decision":        {Committed, report("a", Committing), false},
		"in its next attempt":       {Aborted, report("next", Joining), false},
		"an abort is no vote":       {Voted, report("a", Aborting), true},
	} {
		coordinator := newModel(t).hosts[0]
		coordinator.Phase = c.own
		coordinator.Members = map[id.BrokerID]string{1: "a", 2: "a"}
		coordinator.reports = c.reports
		if got := coordinator.awaited(); (got != nil) != c.awaited {
			t.Errorf("%s: the coordinator waits for %v", name, got)
		}
	}
}
