//go:build release

// CI leaves out tests that check the binary in real time.

package operations

import (
	"os"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestBrokerSurvivesSIGHUP(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, harness.Options{}).Node(1)
	process, err := os.FindProcess(n.Pid())
	if err == nil {
		err = process.Signal(syscall.SIGHUP)
	}
	if err != nil {
		t.Fatal(err)
	}
	fixture.AwaitLog(t, n, "ignoring SIGHUP")
	fixture.AwaitStatus(t, n, "/readyz", 200)
}

func TestRisksReachTheLogAndTheDoctor(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("/tmp", "kafka-logs")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	n := harness.Start(t, harness.Options{Properties: map[string]string{"log.dirs": dir}}).Node(1)
	runOnce(t, "secret\n", "user", "set", "alice", "-b", n.Kafka)
	for _, risk := range []string{"data will not last: " + dir, "zookeeper.set.acl=true"} {
		fixture.WantContains(t, runOnce(t, "", "cluster", "doctor", "-a", n.Admin), risk)
		fixture.AwaitLog(t, n, "WARN", risk)
	}
}
