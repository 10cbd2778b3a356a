package migrate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// failingArgument names the variable with the argument for which the stand-in for barnabas fails.
const failingArgument = "TEST_FAILING_ARGUMENT"

// TestMain lets the test binary stand in for the commands that a switch runs. They only print. Unlike
// os.Exit, unix.Exit does not sleep under the race detector.
func TestMain(m *testing.M) {
	status, isLauncher := process.RunLauncher()
	switch {
	case isLauncher:
		unix.Exit(status)
	case len(os.Args) == 3 && (os.Args[1] == kafkaStandIn || os.Args[1] == zooKeeperStandIn):
		runStandIn(os.Args[1], os.Args[2])
	case len(os.Args) < 2 || os.Args[1] != "migrate" && os.Args[1] != "server":
		os.Exit(m.Run())
	case slices.Contains(os.Args, os.Getenv(failingArgument)):
		unix.Exit(1)
	}
	fmt.Print(os.Getenv(stepOutput))
	unix.Exit(0)
}

func TestSwitchBeginsOnlyAfterItsTrialsAndConsent(t *testing.T) {
	h := hostIn(t, prepared)
	h.record.Peers = map[id.BrokerID]string{0: openPort(t).String()}
	h.Overrides = settingsOf("a=${env:" + failingArgument + "}") // so that the node gets the variable
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{}, nil }
	noError(t, h.enter(prepared))
	o := SwitchOptions{Out: io.Discard, Confirm: func(string) error { return errors.New("declined") }}
	o.Kafka.Stop, o.Kafka.Start = ":", ":"
	for failing, refusal := range map[string]string{
		switchover.StepEstimate: "not ready to switch", switchover.StepRehearse: "not ready to switch", "server": "the node cannot be launched", "none": "declined",
	} {
		t.Setenv(failingArgument, failing)
		var kafka locks // this process stands for Kafka
		noError(t, h.lockKafka(&kafka))
		agentDir := t.TempDir()
		err := h.beginSwitch(t.Context(), o, switchover.AgentDir(agentDir))
		kafka.release()
		expectError(t, err, refusal)
		expectEqual(t, listDir(t, agentDir), nil)
	}
}

// A switch kills the process that it finds.
func TestOtherProgramIsNotTakenForZooKeeper(t *testing.T) {
	_, _, err := runningServer(t.Context(), openPort(t).String())
	expectError(t, err, "is not a ZooKeeper server")
}

func TestUnreadyClusterIsNotPaused(t *testing.T) {
	h := hostIn(t, prepared)
	z := withEnsemble(t, h)
	addr := openPort(t).String()
	h.ZooKeeper.Addrs = []string{addr}
	h.Release = "1.1.1"
	h.Properties = settingsOf("listeners=PLAINTEXT://" + addr + " zookeeper.session.timeout.ms=6000")
	var err error
	h.Config, err = config.Parse(h.Properties, "localhost")
	noError(t, err)
	registerRunningBroker(t, z)
	catchUp := func() error { return h.newImporter().catchUp(t.Context(), 0, time.Nanosecond, io.Discard) }
	expectError(t, catchUp(), "need a shared secret")
	h.Secret = strings.Repeat("s", 32)
	expectError(t, catchUp(), "have changed")
	expectError(t, catchUp(), "broker 1001 is not running")
	z.Tree.Nodes["/brokers/ids/1001"] = z.Tree.Nodes["/brokers/ids/2"]
	expectError(t, catchUp(), "exceeds --max-pause")
	putZnode(z, "/brokers/topics/a", `{"version":1,"partitions":{"0":[1001,2]}}`)
	expectError(t, catchUp(), "out of sync")
	expectEqual(t, z.Written(), nil)
}

func TestSkipRehearsalLeavesOutTheRehearsalAndTheTrialOfAUnit(t *testing.T) {
	bin := t.TempDir()
	const systemctl = "#!/bin/sh\ntest $1 = show && echo LoadState=loaded\n"
	noError(t, os.WriteFile(filepath.Join(bin, "systemctl"), []byte(systemctl), 0o700))
	t.Setenv("PATH", bin)
	h := hostIn(t, prepared)
	h.Unit = "node.service"
	h.record.Peers = map[id.BrokerID]string{0: openPort(t).String()}
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{}, nil }
	noError(t, h.enter(prepared))
	var kafka locks // this process stands for Kafka
	defer kafka.release()
	noError(t, h.lockKafka(&kafka))
	o := SwitchOptions{Out: io.Discard, Confirm: func(string) error { return errors.New("declined") }}
	o.Kafka.Stop = ":"
	o.Kafka.Start = ":"
	t.Setenv(failingArgument, "none")
	expectError(t, h.beginSwitch(t.Context(), o, switchover.AgentDir(t.TempDir())), "systemctl cat")

	o.SkipRehearsal = true
	t.Setenv(failingArgument, switchover.StepRehearse)
	expectError(t, h.beginSwitch(t.Context(), o, switchover.AgentDir(t.TempDir())), "declined")
}
