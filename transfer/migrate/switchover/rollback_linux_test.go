package switchover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

const (
	// stepScript records each step, whose name is the fourth argument.
	// The fake Kafka's port counts as secured, and the election outlasts the wait for its response.
	stepScript   = `[ "$4" != elect ] || sleep 4; echo "$4" >>steps; [ "$4" = export ] || exit 0; `
	exportScript = stepScript + `echo {}; read pause; echo '{"Report":{},"Snapshot":{"Zxid":8589934593,"Data":"eA=="}}'; read end`
)

var paused = State{Members: map[id.BrokerID]string{0: "a"}, Paused: true}

// newSwitchedHost returns a host whose node serves Kafka's port.
func newSwitchedHost(t *testing.T) *host {
	h := newFakeHost(t)
	for _, s := range h.oldServers() {
		must(t, s.Process.Kill(t.Context()))
		s.servesSince = time.Time{}
	}
	h.Brokers = []id.BrokerID{0}
	h.Rollback = &Rollback{ZooKeeperDirs: zkdata.Server{t.TempDir()}, Connect: h.ZooKeeper.Addrs}
	must(t, os.Mkdir(filepath.Join(h.Rollback.ZooKeeperDirs[0], "version-2"), 0o755))
	h.Barnabas.Addrs = h.Kafka.Addrs
	h.Barnabas.Process.Args[1] = h.Kafka.Addrs[0]
	h.Barnabas.Process.Env = []string{roleVariable + "=node"} // unlike the role barnabas, it awaits no switch
	h.restartNode(t.Context())
	must(t, h.findNode(t.Context(), ""))
	h.Barnabas.Unit = "" // the test itself may run in one
	writeScript(t, h.Self.Path, exportScript)
	t.Cleanup(h.stopExporter)
	return h
}

func (h *host) steps() string {
	text, _ := os.ReadFile(filepath.Join(h.Self.Dir, "steps"))
	return strings.Join(strings.Fields(string(text)), " ")
}

func (h *host) zooKeeperFiles() string {
	entries, _ := os.ReadDir(filepath.Join(h.Rollback.ZooKeeperDirs[0], "version-2"))
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return strings.Join(names, " ")
}

func TestRollbackAbortsAndCommits(t *testing.T) {
	t.Parallel()
	h := newSwitchedHost(t)
	vote := func() {
		must(t, h.beginExport(t.Context()))
		expectServer(t, h.Kafka, "node")
		must(t, h.completeExport(t.Context(), paused))
		if isOpen(t.Context(), h.Kafka.Addrs[0]) || !h.ControlFiles.RollingBack() || h.zooKeeperFiles() != "barnabas-rollback" {
			t.Fatalf("at the vote, the node serves or may start, or ZooKeeper has %s", h.zooKeeperFiles())
		}
	}
	vote()
	must(t, h.stayOnBarnabas(t.Context(), paused))
	expectServer(t, h.Kafka, "node")
	if h.ControlFiles.RollingBack() || h.zooKeeperFiles() != "" || h.steps() != "export unlink release" {
		t.Fatalf("after the abort, ZooKeeper has %q, and the steps were %s", h.zooKeeperFiles(), h.steps())
	}

	vote()
	must(t, h.returnToKafka(t.Context()))
	expectServer(t, h.Kafka, "Kafka")
	expectServer(t, h.ZooKeeper, "ZooKeeper")
	if !h.onlyRuns() {
		t.Error("a secured port is taken for one that serves")
	}
	const files = "acceptedEpoch before-rollback-200000001 currentEpoch snapshot.200000001"
	if h.ControlFiles.RollingBack() || h.zooKeeperFiles() != files || !strings.HasSuffix(h.steps(), "export swap elect rebalance") {
		t.Fatalf("after the commit, ZooKeeper has %q, and the steps were %s", h.zooKeeperFiles(), h.steps())
	}
}

func TestKafkaStartsOnlyAfterTheSwap(t *testing.T) {
	t.Parallel()
	h := newSwitchedHost(t)
	must(t, errors.Join(h.beginExport(t.Context()), h.completeExport(t.Context(), paused)))
	writeScript(t, h.Self.Path+".new", "echo disk is full; exit 1")
	must(t, os.Rename(h.Self.Path+".new", h.Self.Path))
	expectError(t, h.returnToKafka(t.Context()), "disk is full")
	expectServer(t, h.ZooKeeper, "ZooKeeper")
	if isOpen(t.Context(), h.Kafka.Addrs[0]) || !h.ControlFiles.RollingBack() {
		t.Error("Kafka runs, or the node may start")
	}
}

func TestExporterFailureEndsEachPhaseWithItsMessage(t *testing.T) {
	t.Parallel()
	const fail = "echo disk is full >&2; exit 1"
	h := newSwitchedHost(t)
	writeScript(t, h.Self.Path, stepScript+fail)
	expectError(t, h.beginExport(t.Context()), "disk is full")
	h.stopExporter()

	writeScript(t, h.Self.Path, stepScript+"echo {}; "+fail)
	must(t, h.beginExport(t.Context()))
	expectError(t, h.watchExporter(t.Context()), "disk is full")
	node := h.Barnabas.Process
	must(t, errors.Join(h.stayOnBarnabas(t.Context(), State{}), node.CheckRunning()))

	writeScript(t, h.Self.Path, stepScript+"echo {}; read pause; "+fail)
	must(t, h.beginExport(t.Context()))
	expectError(t, h.completeExport(t.Context(), paused), "disk is full")
}

func TestNoVoteWhileAnotherProgramHasZooKeepersPort(t *testing.T) {
	t.Parallel()
	h := newSwitchedHost(t)
	l, err := net.Listen("tcp", h.ZooKeeper.Addrs[0])
	must(t, err)
	defer l.Close()
	must(t, h.beginExport(t.Context()))
	expectError(t, h.completeExport(t.Context(), paused), "nothing starts ZooKeeper")
}

func TestNodeIsStoppedWhateverItsStopCommandDoes(t *testing.T) {
	t.Parallel()
	for _, stop := range []string{"false", "true", "sleep 600"} {
		h := newSwitchedHost(t)
		h.MaxPause = 2 * time.Second
		h.Barnabas.UseCommands(stop, "true", h.Self)
		node := h.Barnabas.Process
		_ = h.stopNode(t.Context(), &node) // on a busy machine, the wait after the kill can time out
		must(t, node.Wait(t.Context()))
	}
}

func TestAbortLeavesAStoppedNodeStopped(t *testing.T) {
	t.Parallel()
	h := newSwitchedHost(t)
	must(t, errors.Join(h.Barnabas.Process.Kill(t.Context()), h.findNode(t.Context(), "")))
	must(t, errors.Join(h.beginExport(t.Context()), h.completeExport(t.Context(), paused), h.stayOnBarnabas(t.Context(), paused)))
	if isOpen(t.Context(), h.Kafka.Addrs[0]) || h.ControlFiles.RollingBack() {
		t.Error("the node runs, or cannot be started")
	}
}

// The node may be in its shutdown, and would end after the abort.
func TestRestartedAgentCompletesTheStopBeforeItStartsTheNode(t *testing.T) {
	t.Parallel()
	h := newSwitchedHost(t)
	old := h.Barnabas.Process
	must(t, errors.Join(createMarker(h.ControlFiles.RollbackInterlock()), h.agentDir.write(stoppingFile, old)))
	must(t, h.stayOnBarnabas(t.Context(), paused))
	expectServer(t, h.Kafka, "node")
	if old.CheckRunning() == nil {
		t.Error("the old process still runs")
	}
}

func TestRollbackRecallsTheServersOfTheSwitch(t *testing.T) {
	t.Parallel()
	switched := newSwitchedHost(t)
	switched.ZooKeeper.UseCommands("true", "true", switched.Self)
	plan := func(agentDir AgentDir, unsupervised bool) (*Job, error) {
		job := &Job{ControlFiles: switched.ControlFiles, Rollback: switched.Rollback, Kafka: &Service{Name: "Kafka", Lock: "k"}, ZooKeeper: &Service{Name: "ZooKeeper"},
			Barnabas: Service{Name: "barnabas", Lock: switched.Barnabas.Lock}}
		must(t, job.Recall(t.Context(), agentDir, ""))
		job.Barnabas.Unit = "" // the test itself may run in one
		return job, job.InspectRollback(t.Context(), "", unsupervised)
	}
	_, err := plan(AgentDir(t.TempDir()), true)
	expectError(t, err, "pass --zookeeper-stop and --zookeeper-start")

	must(t, switched.agentDir.write(serversFile, servers{switched.Kafka, switched.ZooKeeper, nil}))
	_, err = plan(switched.agentDir, false)
	expectError(t, err, "--no-supervisor")
	_, err = plan(switched.agentDir, true)
	must(t, err)

	must(t, switched.agentDir.write(serversFile, servers{switched.Kafka, switched.ZooKeeper, &switched.Barnabas}))
	job, err := plan(switched.agentDir, false)
	must(t, err)
	if job.NodeStopped || job.ZooKeeper.Commands == nil || job.Kafka.Process.Path == "" {
		t.Errorf("got %+v", job)
	}

	job.Kafka.Unit = "kafka.service"
	expectError(t, job.InspectRollback(t.Context(), "", true), "but not barnabas")
	job.Kafka.UseCommands("true", "./missing", switched.Self)
	expectError(t, job.InspectRollback(t.Context(), "", true), "Kafka cannot be started")
}

func TestUnitsAreFoundByTheirDropIns(t *testing.T) {
	dir, job := t.TempDir(), &Job{ControlFiles: ControlFiles{Source: "/logs"}}
	for unit, condition := range map[string]string{"broker@1.service": "!" + StartGuard("/other"), "broker@2.service": "!" + StartGuard("/logs"), "zk.service": "|!" + StartGuard("/logs")} {
		must(t, os.Mkdir(filepath.Join(dir, unit+".d"), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, unit+".d", startGuardDropIn), fmt.Appendf(nil, "[Unit]\nConditionPathExists=%s\n", condition), 0o644))
	}
	if got := job.guardedUnit(dir, &Service{Lock: "k"}) + " " + job.guardedUnit(dir, &Service{}); got != "broker@2.service zk.service" {
		t.Errorf("got %s", got)
	}
}

func TestDeadlinesOfARollback(t *testing.T) {
	for name, c := range map[string]struct {
		phase                 Phase
		stopped, otherStopped bool
		aborts                bool
	}{
		"joining":             {phase: Joining, aborts: true},
		"waiting for exports": {phase: Ready},
		"pause":               {phase: Voted, otherStopped: true, aborts: true},
		"another node served": {phase: Voted, stopped: true, aborts: true},
		"no node served":      {phase: Voted, stopped: true, otherStopped: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := idleAgent(t, 1, c.phase)
			a.Rollback, a.Wait, a.MaxPause = &Rollback{}, time.Second, time.Second
			a.NodeStopped, a.machine.NodeStopped = true, c.stopped
			a.events = make(chan func())
			a.mayLeave = true
			a.machine.Paused = c.phase == Voted
			if c.phase != Joining {
				a.machine.Members = map[id.BrokerID]string{1: "", 2: ""}
				a.machine.reports[2] = State{Node: 2, NodeStopped: c.otherStopped}
			}
			a.stored = Status{State: a.machine.State, PausedAt: time.Now()}
			signaled, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			must(t, a.run(t.Context(), signaled))
			if strings.Contains(a.machine.Reason, "was stopped") == c.aborts {
				t.Errorf("%s: the reason is %s", name, a.machine.Reason)
			}
		})
	}
}

func TestRollbackWaitsForAllButTheSpareZooKeeperServers(t *testing.T) {
	for spare, want := range []string{"[ZooKeeper server 2 ZooKeeper server 3]", "[ZooKeeper server 2 ZooKeeper server 3]", "[]"} {
		m := newMachine(State{Node: 1, Server: 1, Ensemble: []int{1, 2, 3}, Spare: spare, Phase: Joining}, []id.BrokerID{1})
		if got := fmt.Sprint(m.awaited()); got != want {
			t.Errorf("with %d spare, it waits for %s", spare, got)
		}
	}
}

func TestZooKeeperIsToldFromANode(t *testing.T) {
	for response, want := range map[string][2]bool{
		"Zookeeper version: 3.4.10-39d3a4f": {true, true}, "Zookeeper version: 3.9.5-barnabas": {}, "": {false, true},
		"This ZooKeeper instance is not currently serving requests": {},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		go func() {
			if conn, err := l.Accept(); err == nil {
				_, _ = conn.Read(make([]byte, 4))
				_, _ = conn.Write([]byte(response))
				conn.Close()
			}
		}()
		if is, mayBe := IsZooKeeper(t.Context(), l.Addr().String()); [2]bool{is, mayBe} != want {
			t.Errorf("%q: %v, %v", response, is, mayBe)
		}
		l.Close()
	}
}
