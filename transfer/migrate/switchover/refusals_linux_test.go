package switchover

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestNoSignalWithoutTheInterlockOrAfterAnAbort(t *testing.T) {
	h := newFakeHost(t)
	aborted, abort := context.WithCancel(t.Context())
	abort()
	expectError(t, h.pause(aborted), "canceled")
	h.ControlFiles.Source = h.agentDir.path("unmounted")
	expectError(t, h.pause(t.Context()), "unmounted")
	if h.Kafka.Process.Frozen() || h.ZooKeeper.Process.CheckRunning() != nil {
		t.Error("a server was signaled")
	}
}

func TestAbortThawsKafkaDespiteOtherFailures(t *testing.T) {
	h := newFakeHost(t)
	h.Kafka.Responds = false
	must(t, h.Kafka.Process.Freeze(t.Context()))
	must(t, os.MkdirAll(filepath.Join(h.ControlFiles.interlock(), "obstacle"), 0o755))
	expectError(t, h.resume(t.Context()), "not empty")
	if h.Kafka.Process.Frozen() {
		t.Error("Kafka is still frozen")
	}
}

func TestNodeMayServeOnlyBehindTheStartGuard(t *testing.T) {
	h := &host{ControlFiles: ControlFiles{filepath.Join(t.TempDir(), "unmounted"), t.TempDir()}}
	expectError(t, h.commit(t.Context()), "unmounted")
	if h.ControlFiles.Committed() {
		t.Error("the node may serve")
	}
}

// idleAgent returns the agent of a host without servers. Node 1 coordinates.
func idleAgent(t *testing.T, node id.BrokerID, p Phase) *agent {
	dir := t.TempDir()
	h := &host{ControlFiles: ControlFiles{dir, dir}, agentDir: AgentDir(dir), log: slog.NewLogLogger(slog.DiscardHandler, 0)}
	return &agent{host: h, machine: newMachine(State{Node: node, Phase: p}, []id.BrokerID{1, 2}), stopWork: func() {}}
}

func TestPhaseThatCannotBeStoredHasNoEffect(t *testing.T) {
	for phase, want := range map[Phase]Phase{Pausing: Aborting, Voted: Voted, Committing: Committing} {
		a := idleAgent(t, 2, phase)
		a.agentDir = AgentDir(a.agentDir.path("unmounted"))
		err := a.enter(t.Context())
		mustExit := want != Aborting // before it reports the phase
		if (err != nil) != mustExit || a.machine.Phase != want || a.workDone != nil {
			t.Errorf("%s became %s with the error %v; work has begun: %v", phase, a.machine.Phase, err, a.workDone != nil)
		}
	}
}

func TestRequestsCannotReverseAVoteOrADecision(t *testing.T) {
	for _, c := range []struct {
		request  Request
		from, to Phase
	}{
		{Cancel, Pausing, Aborting}, {Cancel, Voted, Voted}, {dismiss, Voted, Voted},
		{ForceAbort, Voted, Aborting}, {ForceAbort, Committing, Committing}, {ForceCommit, Pausing, Pausing},
	} {
		a := idleAgent(t, 2, c.from)
		must(t, a.agentDir.Ask(c.request))
		a.takeRequest()
		if a.machine.Phase != c.to || a.mayLeave {
			t.Errorf("%+v: the agent is %s, and may leave: %v", c, a.machine.Phase, a.mayLeave)
		}
	}
}

func TestFailedPauseCastsNoVote(t *testing.T) {
	a := idleAgent(t, 1, Pausing)
	a.ControlFiles.Source = a.agentDir.path("unmounted")
	a.events = make(chan func())
	a.startWork(t.Context())
	(<-a.events)()
	if a.machine.Phase != Aborting {
		t.Errorf("the agent is %s", a.machine.Phase)
	}
}

func TestNewAttemptKeepsAnUnfinishedStatus(t *testing.T) {
	j := AgentDir(t.TempDir())
	must(t, errors.Join(j.write(jobFile, Job{}), j.write(statusFile, State{Phase: Voted})))
	must(t, os.Mkdir(j.path(lockFile), 0o700)) // so that no agent starts, even without the refusal
	expectError(t, j.Begin(t.Context(), &Job{}), "another switch has begun")
	status, err := j.Status()
	if status.Phase != Voted || exists(j.path(requestFile)) {
		t.Errorf("the directory has changed: %+v, %v", status, err)
	}
}

func TestAgentAbortsAfterARestartASignalOrADeadline(t *testing.T) {
	for reason, prepare := range map[string]func(a *agent, signal func()){
		"was restarted": func(a *agent, _ func()) { must(t, a.agentDir.write(statusFile, a.machine.State)) },
		"was stopped":   func(_ *agent, signal func()) { signal() },
		"--wait":        func(a *agent, _ func()) { a.Wait = time.Second },
	} {
		synctest.Test(t, func(t *testing.T) {
			a := idleAgent(t, 1, Joining)
			a.Job = Job{Member: a.machine.Member, Brokers: a.machine.brokers, Wait: time.Hour}
			ctx, signal := context.WithTimeout(t.Context(), time.Minute)
			defer signal()
			prepare(a, signal)
			must(t, a.agentDir.write(jobFile, a.Job))
			must(t, a.agentDir.Run(ctx, func(*Job) (*peer.Cluster, error) {
				<-t.Context().Done()
				return nil, t.Context().Err()
			}))
			status, err := a.agentDir.Status()
			if status.Phase != Aborted || !strings.Contains(status.Reason, reason) {
				t.Errorf("got %+v, %v; want an abort with %q", status, err, reason)
			}
		})
	}
}

func TestOverduePauseIsNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := idleAgent(t, 1, Voted)
		a.events = make(chan func())
		a.machine.Paused = true
		a.stored = Status{State: a.machine.State, PausedAt: time.Now()}
		must(t, a.run(t.Context(), t.Context()))
		if !strings.Contains(a.machine.Reason, "--max-pause") || a.ControlFiles.Committed() {
			t.Errorf("the agent has ended as %+v", a.machine.State)
		}
	})
}

func TestNothingPausesWithoutAnyZooKeeperHost(t *testing.T) {
	m := newMachine(State{Node: 1, Phase: Joining}, []id.BrokerID{1})
	m.advance()
	if m.Phase != Joining {
		t.Errorf("the coordinator is %s", m.Phase)
	}
}
