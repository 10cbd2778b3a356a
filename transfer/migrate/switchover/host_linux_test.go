package switchover

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/oldkernel"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

func TestAbortAndCommitWithAndWithoutHandover(t *testing.T) {
	for _, noHandover := range []bool{false, true} {
		h := newFakeHost(t)
		pause := func() {
			for _, s := range h.oldServers() {
				p, err := s.find(t.Context())
				must(t, err)
				s.Process = *p
				s.NoHandover = s.NoHandover || noHandover
			}
			must(t, h.pause(t.Context()))
		}
		pause()
		must(t, h.resume(t.Context()))
		expectServer(t, h.Kafka, "Kafka")
		expectServer(t, h.ZooKeeper, "ZooKeeper")
		if !h.ControlFiles.Aborted() || exists(StartGuard(h.ControlFiles.Source)) {
			t.Fatal("the abort has left the interlock or a start guard")
		}

		pause()
		must(t, errors.Join(h.commit(t.Context()), h.commit(t.Context())))
		expectServer(t, h.Kafka, "barnabas")
		expectServer(t, h.ZooKeeper, "barnabas")
		if h.Kafka.Process.CheckRunning() == nil || !exists(StartGuard(h.ControlFiles.Source)) {
			t.Fatal("Kafka is alive or unguarded after the commit")
		}
	}
}

func TestNoVoteUnlessKafkaIsFrozenAndTheNodeReady(t *testing.T) {
	for script, want := range map[string]string{
		"kill -CONT $kafka":         "resumed or killed Kafka",
		"kill -KILL $kafka":         "resumed or killed Kafka",
		"echo disk is full; exit 1": "disk is full",
		"mkdir barnabas":            "the node has exited",
	} {
		h := newFakeHost(t)
		writeScript(t, h.Self.Path, fmt.Sprintf("kafka=%d; %s", h.Kafka.Process.PID, script))
		expectError(t, h.pause(t.Context()), want)
	}
}

func TestNoSignalAfterAServerWasReplaced(t *testing.T) {
	h := newFakeHost(t)
	h.ZooKeeper.NoHandover = true
	h.ZooKeeper.Process.Started--
	expectError(t, h.pause(t.Context()), "cannot hold the ports of ZooKeeper")
	expectServer(t, h.Kafka, "Kafka")
	expectServer(t, h.ZooKeeper, "ZooKeeper")
}

func TestAbortIsIncompleteUntilKafkaResponds(t *testing.T) {
	h := newFakeHost(t)
	must(t, errors.Join(h.Kafka.Process.Kill(t.Context()), os.Mkdir(h.Kafka.Lock+".crash", 0o755)))
	expectError(t, h.resume(t.Context()), "Kafka has exited after its start")
	if !h.resumedAt.IsZero() {
		t.Error("the pause counts as ended")
	}
}

func TestOperatorsCommandsControlTheServers(t *testing.T) {
	h := newFakeHost(t)
	for _, s := range append(h.oldServers(), &h.Barnabas) {
		start := fmt.Sprintf("echo start %s >>calls; %s '%s' &", s.Name, s.Process.Env[0], strings.Join(s.Process.Args, "' '"))
		s.UseCommands("echo stop "+s.Name+" >>calls", start, h.Self)
	}
	must(t, errors.Join(h.Inspect(t.Context(), false), h.pause(t.Context()), h.resume(t.Context())))
	restarted, err := h.ZooKeeper.find(t.Context())
	must(t, err)
	h.ZooKeeper.Process = *restarted
	must(t, errors.Join(h.pause(t.Context()), h.commit(t.Context())))
	const pause = "stop ZooKeeper\nstart barnabas\n"
	calls, err := os.ReadFile(h.agentDir.path("calls"))
	if string(calls) != pause+"stop barnabas\nstop ZooKeeper\nstart ZooKeeper\n"+pause+"stop Kafka\n" {
		t.Errorf("the calls were (%v):\n%s", err, calls)
	}
}

func TestFailedStopCommandPreventsTheVote(t *testing.T) {
	h := newFakeHost(t)
	h.ZooKeeper.UseCommands("echo no such program; false", "true", h.Self)
	expectError(t, h.pause(t.Context()), "no such program")
}

func TestInspectRefusals(t *testing.T) {
	h := newFakeHost(t)
	missing := process.Command{Path: h.agentDir.path("missing"), Args: []string{"missing"}, UID: h.Self.UID}
	for want, change := range map[string]func(*Job){
		"unknown supervisor":                 func(*Job) {},
		"belongs to process":                 func(j *Job) { j.Kafka.Addrs = j.ZooKeeper.Addrs },
		"cannot signal Kafka":                func(j *Job) { j.Kafka.Process.Started-- },
		"an abort could not start ZooKeeper": func(j *Job) { j.ZooKeeper.Process.Command = missing },
		"the node cannot be launched":        func(j *Job) { j.Barnabas.Process.Command = missing },
		"is invalid":                         func(j *Job) { j.Kafka.UseCommands("echo 'open", "true", j.Self) },
		"not an executable program":          func(j *Job) { j.Kafka.UseCommands("true", "./missing start", j.Self) },
	} {
		job := h.Job
		job.Kafka = new(*h.Kafka)
		job.ZooKeeper = new(*h.ZooKeeper)
		change(&job)
		expectError(t, job.Inspect(t.Context(), false), want)
	}
	h.Barnabas.Process.Command = inShell(h.Self, "-c", "echo trial=$"+TrialVariable+"; false")
	expectError(t, h.TryNode(t.Context()), "trial=1")
	h.ZooKeeper.Process.Command = missing
	expectError(t, h.catchUp(t.Context()), "an abort could not start")
}

func TestReadyHostImportsUntilThePause(t *testing.T) {
	h := newFakeHost(t)
	writeScript(t, h.Self.Path, `echo >"$4"; [ "$4" != keep-up ] || read line`)
	a := &agent{host: h, machine: newMachine(State{Phase: Ready}, nil), stopWork: func() {}}
	a.startWork(t.Context())
	testtool.Eventually(t, time.Minute, func() error {
		_, err := os.Stat(h.agentDir.path(StepKeepUp))
		return err
	})
	a.machine.Phase = Pausing
	a.startWork(t.Context())
	<-a.workDone
	if !exists(h.agentDir.path(StepAdopt)) {
		t.Error("the adoption has not followed the import")
	}
}

func TestFollowRestartsALostAgent(t *testing.T) {
	j := AgentDir(t.TempDir())
	job := Job{Self: process.Command{Path: j.path("agent"), Dir: string(j), UID: uint32(os.Geteuid())}}
	writeScript(t, job.Self.Path, `echo '{"Phase":"aborted"}' >next; mv next `+statusFile)
	must(t, j.write(jobFile, job))
	status, err := j.Follow(t.Context(), io.Discard)
	if status.Phase != Aborted {
		t.Errorf("got %+v, %v", status, err)
	}
}

func TestHostWithOneOldServerCommits(t *testing.T) {
	for _, leaveOut := range []func(*host){func(h *host) { h.Kafka = nil }, func(h *host) { h.ZooKeeper = nil }} {
		h := newFakeHost(t)
		leaveOut(h)
		must(t, h.work(t.Context(), State{Phase: Pausing, Paused: true}))
		must(t, h.work(t.Context(), State{Phase: Committing, Paused: true}))
		expectServer(t, h.oldServers()[0], "barnabas")
	}
}

func TestOldKernelSwitchesWithoutHandover(t *testing.T) {
	const marker = "TEST_ON_OLD_KERNEL"
	if os.Getenv(marker) != "" {
		if !newFakeHost(t).Kafka.NoHandover {
			t.Error("the inspection expects a handover")
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1")
	oldkernel.Wrap(cmd)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestRestartedKafkaMustSurviveItsFirstResponse(t *testing.T) {
	h := newFakeHost(t)
	expectWait := func(want time.Duration) (err error) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err = h.Kafka.ensureServing(t.Context(), h.agentDir)
			if got := time.Since(began); got != want {
				t.Errorf("waited for %v, want %v", got, want)
			}
		})
		return err
	}
	must(t, expectWait(0))
	h.Kafka.Process.Started-- // the new process has the PID of the old one
	must(t, expectWait(settleWait))
	h.Kafka.Addrs = []string{"no address"}
	expectError(t, expectWait(quorumWait), "does not respond")
}
