package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

func TestFinishedAgentStaysWhileOthersMayNeedIt(t *testing.T) {
	const untilSignal = time.Minute
	both := map[id.BrokerID]string{1: "", 2: ""}
	for name, c := range map[string]struct {
		node     id.BrokerID
		members  map[id.BrokerID]string
		mayLeave bool
		stays    time.Duration
	}{
		"coordinator with an uninformed host": {1, both, false, untilSignal},
		"dismissed coordinator":               {1, both, true, 0},
		"coordinator without other hosts":     {1, nil, false, 0},
		"participant that has not reported":   {2, nil, false, farewellWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := idleAgent(t, c.node, Aborted)
			a.machine.Members = c.members
			a.mayLeave = c.mayLeave
			a.stored.State = a.machine.State
			a.entered = time.Now()
			signaled, cancel := context.WithTimeout(t.Context(), untilSignal)
			defer cancel()
			err := a.run(t.Context(), signaled)
			stayed := time.Since(a.entered).Truncate(time.Second)
			if stayed != c.stays || (err != nil) != (c.stays == untilSignal) {
				t.Errorf("%s: left after %v with %v", name, stayed, err)
			}
		})
	}
}

func TestOnlyMaxPauseLimitsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := idleAgent(t, 1, Voted)
		a.events = make(chan func())
		a.Wait = time.Second
		a.MaxPause = 10 * time.Second
		a.machine.Members = map[id.BrokerID]string{1: "", 2: ""}
		a.machine.Paused = true
		a.mayLeave = true
		a.stored = Status{State: a.machine.State, PausedAt: time.Now()}
		must(t, a.run(t.Context(), t.Context()))
		if a.machine.Phase != Aborted || a.stored.Pause.Truncate(time.Second) != a.MaxPause {
			t.Errorf("the agent has ended as %+v", a.stored)
		}
	})
}

func TestHostWithoutKafkaImportsNothingWhileItWaits(t *testing.T) {
	a := idleAgent(t, 2, Ready)
	a.startWork(t.Context())
	if a.workDone != nil {
		t.Error("work has begun")
	}
}

func TestWorkAfterTheDecisionIsRepeatedUntilTheAgentEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := idleAgent(t, 2, Committing)
		a.ControlFiles.Source = a.agentDir.path("unmounted")
		var progress strings.Builder
		a.log.SetOutput(&progress)
		life, end := context.WithTimeout(t.Context(), 5*retryInterval/2)
		defer end()
		a.startWork(life)
		<-a.workDone
		if n := strings.Count(progress.String(), "retrying"); n != 2 {
			t.Errorf("the commit was retried %d times", n)
		}
	})
}

func TestAgentStopsOpeningItsPortWhenItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := idleAgent(t, 2, Joining)
		a.events = make(chan func())
		go func() { (<-a.events)() }()
		life, end := context.WithTimeout(t.Context(), retryInterval/2)
		defer end()
		attempts := 0
		a.connect(life, func(*Job) (*peer.Cluster, error) {
			attempts++
			return nil, errors.New("port in use")
		})
		if attempts != 1 || a.machine.Phase != Aborting {
			t.Errorf("the agent is %s after %d attempts", a.machine.Phase, attempts)
		}
	})
}

// newPort returns an unstarted cluster port.
func newPort(t *testing.T, directory id.DirectoryID) *peer.Cluster {
	authority, err := trust.SharedAuthority("c", "secret")
	must(t, err)
	keys, err := trust.Found(authority, directory, time.Now())
	must(t, err)
	port, err := peer.New(peer.Config{
		Listen: "127.0.0.1:0", Directory: directory, ClusterID: "c", Keys: keys, Incarnation: 1,
	})
	must(t, err)
	t.Cleanup(port.Stop)
	return port
}

// A participant would take an empty state for another attempt, and abort although it has voted.
func TestEndingCoordinatorSendsNoEmptyState(t *testing.T) {
	a := idleAgent(t, 1, Committed)
	a.events = make(chan func())
	server, client := newPort(t, "d1"), newPort(t, "d2")
	must(t, client.Start())
	life, end := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- a.serve(life, server) }()
	go func() {
		receive := <-a.events
		end()
		receive()
	}()
	must(t, until(t.Context(), pauseInterval, func() (bool, error) { return server.Addr() != nil, nil }))
	reply, err := client.Call(t.Context(), peer.ToAddr(server.Addr().String()), a.method(), []byte("{}"))
	if err == nil {
		t.Errorf("the coordinator has responded with %s", reply)
	}
	must(t, <-served)
}

func TestParticipantMayLeaveOnceItHasReportedTheDecision(t *testing.T) {
	server, client := newPort(t, "d1"), newPort(t, "d2")
	server.HandleLate(new(Job).method(), func(context.Context, peer.Peer, []byte) ([]byte, error) {
		return json.Marshal(State{Phase: Voted})
	})
	must(t, errors.Join(server.Start(), client.Start()))
	for _, c := range []struct {
		reported            Phase
		dismissed, mayLeave bool
	}{{Voted, false, false}, {Aborting, false, true}, {Voted, true, true}} {
		a := idleAgent(t, 2, c.reported)
		a.Job.Brokers = a.machine.brokers
		a.Coordinator = server.Addr().String()
		a.machine.Paused = true
		a.events = make(chan func())
		life, end := context.WithCancel(t.Context())
		go a.poll(life, client)
		for range 3 { // a call can time out on a busy machine
			(<-a.events)() // takes the state to report
			a.mayLeave = a.mayLeave || c.dismissed
			(<-a.events)() // handles the response
		}
		end()
		if a.mayLeave != c.mayLeave {
			t.Errorf("%+v: the agent may leave: %v", c, a.mayLeave)
		}
	}
}

func TestParticipantPollsQuicklyOnlyAroundThePause(t *testing.T) {
	for _, c := range []struct {
		phase    Phase
		paused   bool
		interval time.Duration
	}{
		{CatchingUp, false, idleInterval}, {Ready, false, pauseInterval},
		{Voted, true, pauseInterval}, {Committing, true, idleInterval},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := idleAgent(t, 2, c.phase)
			a.Job.Brokers = a.machine.brokers
			a.machine.Paused = c.paused
			a.events = make(chan func())
			port := newPort(t, "d2")
			port.Stop() // so that every call fails at once
			life, end := context.WithCancel(t.Context())
			began := time.Now()
			go a.poll(life, port)
			for range 3 { // a request, its failure and the next request
				(<-a.events)()
			}
			end()
			if got := time.Since(began); got != c.interval || a.machine.Phase != c.phase {
				t.Errorf("%s: the agent is %s, and has polled again after %v", c.phase, a.machine.Phase, got)
			}
			time.Sleep(time.Second) // lets poll return
		})
	}
}

func TestAbortBeginsEvenIfItCannotBeStored(t *testing.T) {
	a := idleAgent(t, 2, Aborting)
	a.agentDir = AgentDir(a.agentDir.path("unmounted"))
	must(t, a.enter(t.Context()))
	if a.workDone == nil {
		t.Fatal("Kafka would stay frozen")
	}
	<-a.workDone
}

func TestPauseIsTimedFromItsBeginning(t *testing.T) {
	a := idleAgent(t, 2, Pausing)
	a.ControlFiles.Source = a.agentDir.path("unmounted")
	must(t, a.enter(t.Context()))
	<-a.workDone
	if a.stored.PausedAt.IsZero() {
		t.Error("the time of the pause is unknown")
	}
}

func TestWorkWaitsForThatOfThePreviousPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := idleAgent(t, 2, Aborting)
		previous := make(chan struct{})
		a.workDone = previous
		a.startWork(t.Context())
		select {
		case <-a.workDone:
			t.Error("the work of two phases has overlapped")
		case <-time.After(time.Minute):
		}
		close(previous)
		<-a.workDone
	})
}

func TestAgentWithoutAJobDoesNothing(t *testing.T) {
	j := AgentDir(t.TempDir())
	must(t, j.Run(t.Context(), nil))
	entries, err := os.ReadDir(string(j))
	if err != nil || len(entries) > 0 {
		t.Errorf("the directory has %v, %v", entries, err)
	}
}

func TestCatchingUpRepeatsThePreconditions(t *testing.T) {
	a := idleAgent(t, 2, CatchingUp)
	a.Barnabas.UseCommands("true", "./missing", process.Command{Dir: a.ControlFiles.Work, UID: uint32(os.Geteuid())})
	expectError(t, a.work(t.Context(), a.machine.State), "the node cannot be launched")
}
