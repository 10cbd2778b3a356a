package migration

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/oldkernel"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// patient keeps a loaded machine from aborting a switch.
const patient = "--max-pause=90s"

// TestAbortSwitchAndRollback is the short scenario for CI, and needs no privileges. The host with
// ZooKeeper runs barnabas on an emulated Linux 3.10, and the other on the real kernel.
func TestAbortSwitchAndRollback(t *testing.T) {
	s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
	c := newCluster(t, reference.Layout{Release: "1.1.1", Brokers: 2}, false, "log.flush.start.offset.checkpoint.interval.ms=1000",
		"zookeeper.session.timeout.ms=18000", "replica.lag.time.max.ms=120000")
	s.clients = &clients{cluster: c, ledger: newLedger()}
	s.adapt = func(h *reference.Host, cmd *exec.Cmd) {
		if h == s.Ensemble[0] {
			oldkernel.Wrap(cmd)
		}
	}
	t.Cleanup(s.killDetached)
	s.declare("events", s.spread(3), object{"segment.bytes": smallSegments})
	s.declareHistory()
	s.startKafka()
	s.seedHistory()
	s.startFranz()
	s.awaitProgress()
	report := s.run(s.Ensemble, "check", "--unit=", "--no-supervisor")
	if !strings.Contains(report, "cannot be handed over") || !strings.Contains(report, "barnabas migrate switch") {
		t.Errorf("check should recommend a switch without the handover:\n%s", report)
	}
	s.prepare()
	s.remember()
	checkSession := s.holdLock()
	s.abortAfterAFailure()

	s.say("Switching")
	s.run(s.Hosts, "switch", "--yes", patient)
	checkSession()
	s.verify("barnabas")

	s.say("Rolling back")
	s.remember()
	checkSession = s.holdLock()
	s.run(s.Hosts, "rollback", append(s.rollbackFlags(), patient)...)
	checkSession()
	s.restartFranz()
	s.verify("Kafka")
}

// rollbackFlags are those of a managed rollback that every host gets.
func (s *scenario) rollbackFlags() []string {
	return []string{"--yes", fmt.Sprint("--port=", s.switchPort)}
}

// restartFranz is necessary because franz-go keeps the API versions that it has learned from barnabas.
func (s *scenario) restartFranz() {
	s.stopFranz()
	s.startFranz()
}

// killDetached ends the agents and servers that this test's switches have started.
func (s *scenario) killDetached() {
	s.eventually(func() (err error) {
		for pid := range s.commandLines() {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
			err = fmt.Errorf("process %d is still running", pid)
		}
		return err
	})
}

func (s *scenario) abortAfterAFailure() {
	s.say("Switching with a node that cannot start")
	h := s.Brokers[1]
	taken, err := net.Listen("tcp", h.Addr(h.Ports.Admin))
	s.must(err)
	defer taken.Close()
	s.expectAbort(s.beginSwitch("--skip-rehearsal", patient), "the node has exited")
}

func (s *scenario) beginSwitch(flags ...string) (commands []*testtool.Process) {
	for _, h := range s.Hosts {
		commands = append(commands, s.Start(h.Dir, fmt.Sprint("switch-", time.Now().Unix()), s.command(h, "switch", append(flags, "--yes")...)))
	}
	return commands
}

func (s *scenario) awaitOutput(p *testtool.Process, want string) {
	s.t.Helper()
	s.eventually(func() error {
		alive, out := p.Alive(), p.Tail(100)
		if strings.Contains(out, want) {
			return nil
		} else if !alive {
			s.t.Fatalf("no %q in %s:\n%s", want, p.Log, out)
		}
		return errors.New(out)
	})
}

func (s *scenario) expectAbort(commands []*testtool.Process, reason string) {
	s.t.Helper()
	for _, p := range commands {
		if s.awaitOutput(p, reason); p.WaitFor(timeout) == nil {
			s.t.Errorf("%s: an aborted switch exits with 0", p.Log)
		}
	}
	s.verify("Kafka")
	for _, h := range s.Brokers {
		if left, _ := filepath.Glob(filepath.Join(h.LogDirs[0], "barnabas*")); !h.Kafka.Alive() || left != nil || s.processes("server --config") != nil {
			s.t.Fatalf("broker %d: Kafka runs: %v; left behind: %v and the nodes %v", h.ID, h.Kafka.Alive(), left, s.processes("server --config"))
		}
	}
}

// commandLines returns, by PID, the processes whose configuration or state is in this test's directory.
func (s *scenario) commandLines() map[int][]string {
	all, err := procfs.AllProcs()
	s.must(err)
	found := map[int][]string{}
	for _, p := range all {
		args, _ := p.CmdLine() // it may have ended
		inOwnDirectory := slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, s.Dir+"/") })
		if inOwnDirectory && !strings.HasSuffix(args[len(args)-1], ".log") { // someone may be reading a log
			found[p.PID] = args
		}
	}
	return found
}

// processes returns the barnabas processes of this test whose command line contains a text.
func (s *scenario) processes(text string) (pids []int) {
	for pid, args := range s.commandLines() {
		if filepath.Base(args[0]) == filepath.Base(s.binary) && strings.Contains(strings.Join(args, " "), text) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (s *scenario) signal(signal syscall.Signal, text string) {
	for _, pid := range s.processes(text) {
		_ = syscall.Kill(pid, signal) // it may have ended
	}
}
