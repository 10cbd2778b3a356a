//go:build compat

package migration

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/oldkernel"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestSwitchKafka111(t *testing.T) {
	switchAndRollBack(t, reference.Layout{Release: "1.1.1", Brokers: 3, ZooKeepers: 3}, false)
}

func TestSwitchKafka111OnOldKernel(t *testing.T) {
	if isolate(t, oldkernel.Wrap) {
		TestSwitchKafka111(t)
	}
}

func TestSwitchKafka082(t *testing.T) {
	switchAndRollBack(t, reference.Layout{Release: "0.8.2.2", Brokers: 2, ZooKeepers: 3, Separate: true}, false)
}

func TestSwitchKafka391(t *testing.T) {
	switchAndRollBack(t, reference.Layout{Release: "3.9.1", Brokers: 2, LogDirs: 2, Chroot: "/kafka"}, true)
}

// isolate repeats the test in network and PID namespaces of its own, and reports whether the caller is
// that repetition. The processes that a switch leaves running end with the namespaces.
func isolate(t *testing.T, adaptations ...func(*exec.Cmd)) bool {
	const marker = "MIGRATION_TEST_ISOLATED"
	if os.Getenv(marker) != "" {
		return true
	}
	args := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-ec", `ip link set lo up; "$@"; exit`, "-",
		os.Args[0], "-test.run=^" + t.Name() + "$", fmt.Sprint("-demo=", *demo)}
	if os.Geteuid() != 0 {
		args = slices.Insert(args, 0, "--map-root-user")
	}
	cmd := exec.Command("unshare", args...)
	cmd.Env = append(os.Environ(), marker+"=1", "BARNABAS_BIN="+harness.Binary(t, false))
	for _, adapt := range adaptations {
		adapt(cmd)
	}
	cmd.Stdout = t.Output()
	if *demo {
		cmd.Stdout = os.Stdout
	}
	if err := testtool.Start(t, "isolated", cmd).WaitFor(10 * timeout); err != nil {
		t.Fatal(err)
	}
	return false
}

func switchAndRollBack(t *testing.T, layout reference.Layout, secure bool) {
	if !isolate(t) {
		return
	}
	s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
	// Each attempt waits for a checkpoint of the log start offsets.
	s.clients = newCluster(t, layout, secure, "auto.leader.rebalance.enable=false", "log.flush.start.offset.checkpoint.interval.ms=1000",
		"log.retention.check.interval.ms=1000").declareClients()
	s.say("Starting %d brokers of Kafka %s with ZooKeeper, and the clients", len(s.Brokers), s.Release)
	s.declareHistory()
	s.declareExpiring()
	s.startKafka()
	s.seedHistory()
	s.start()
	s.awaitProgress()
	s.say("Checking and preparing while Kafka serves")
	s.prepare()
	s.remember()
	checkSession := s.holdLock()
	if !*demo {
		s.refused(s.Brokers[0], "unknown supervisor", "switch", "--yes", "--no-supervisor=false")
		s.refused(s.Brokers[0], "pass --yes", "switch", patient)
		s.refused(s.Brokers[0], "exceeds --max-pause", "switch", "--yes", "--max-pause=1ms")
		s.refused(s.Brokers[0], "waited for broker 1", "switch", "--yes", "--wait=1s", patient)
		s.abortAfterAFailure()
		s.abortAtTheDeadline()
		s.abortWithoutTheCoordinator()
	}

	s.say("Switching")
	leaders := s.leaders()
	if !*demo { // the terminals are lost during the pause, and the next command only follows the switch
		commands := s.beginSwitch(patient)
		s.awaitOutput(commands[0], "pausing the clients")
		for _, p := range commands {
			p.Kill()
		}
	}
	s.run(s.Hosts, "switch", "--yes", patient)
	checkSession()
	if now := s.leaders(); !maps.Equal(now, leaders) {
		t.Errorf("the leaders were %v and are %v", leaders, now)
	}
	s.verify("barnabas")
	if secure {
		s.verifySecurity()
	}

	s.returnToKafka()
	if secure {
		s.verifySecurity()
	}
	if *demo {
		return
	}

	s.say("Switching again")
	s.prepare()
	s.remember()
	checkSession = s.holdLock()
	s.run(s.Hosts, "switch", "--yes", patient)
	checkSession()
	s.verify("barnabas")
}

func (s *scenario) abortAtTheDeadline() {
	s.say("Switching with a node that hangs")
	commands := s.beginSwitch("--max-pause=10s")
	s.awaitNode(s.Brokers[1], commands[1])
	s.signal(syscall.SIGSTOP, "server --config "+s.Brokers[1].Config)
	s.awaitOutput(commands[1], "DECIDED: abort")
	s.signal(syscall.SIGCONT, "server --config "+s.Brokers[1].Config) // it must not serve, however late it runs
	s.expectAbort(commands, "reached --max-pause")
}

// awaitNode returns as soon as the switch has started a host's node.
func (s *scenario) awaitNode(h *reference.Host, command *testtool.Process) {
	for ; s.processes("server --config "+h.Config) == nil; time.Sleep(time.Millisecond) {
		if !command.Alive() {
			s.t.Fatalf("no node has started:\n%s", command.Tail(20))
		}
	}
}

// abortWithoutTheCoordinator stalls the coordinator's agent before its decision, and later kills it.
func (s *scenario) abortWithoutTheCoordinator() {
	s.say("Switching with a coordinator that fails")
	commands, coordinator := s.beginSwitch(patient), s.Brokers[0]
	s.awaitNode(coordinator, commands[0])
	agent := "--agent " + coordinator.Dir
	s.signal(syscall.SIGSTOP, agent)
	s.awaitOutput(commands[1], "CLIENTS ARE PAUSED")
	s.refused(s.Brokers[1], "Kafka serves again", "switch", "--resolve=abort", "--yes")
	s.signal(syscall.SIGKILL, agent)
	s.expectAbort(commands, "Kafka serves again")
}

func (c *cluster) leaders() map[string]int {
	conn, leaders := c.zookeeper(), map[string]int{}
	defer conn.Close()
	for topic, assignment := range c.topics {
		for p := range assignment {
			state, err := c.partitionState(conn, topic, p)
			c.must(err)
			leaders[fmt.Sprint(topic, "-", p)] = state.Leader
		}
	}
	return leaders
}
