//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func lastWord(text string) string { return strings.TrimSpace(text[strings.LastIndex(text, " ")+1:]) }

// duringMaintenance kills a node, runs work while it is in maintenance mode, and starts it again.
func duringMaintenance(t *testing.T, n *harness.Node, work func()) {
	t.Helper()
	n.Kill()
	n.Configure(map[string]string{"barnabas.maintenance": "true"})
	n.Start()
	fixture.AwaitStatus(t, n, "/livez", 200)
	awaitFailure(t, "maintenance mode", "cluster", "health", "--ready", "-a", n.Admin)
	work()
	n.Stop()
	n.Configure(map[string]string{"barnabas.maintenance": "false"})
	n.Start()
}

func TestRestoreThroughPipesInMaintenanceMode(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, harness.Options{}).Node(1)
	dir := n.Property("log.dirs")
	partition := filepath.Join(dir, "partitions", "kept-0")
	runOnce(t, "first\n", "produce", "-b", n.Kafka, "-t", "kept")
	backup := runOnce(t, "", "cluster", "backup", "-", "-a", n.Admin)
	if !strings.Contains(backup, "kept") {
		t.Fatalf("standard output is not the backup: %.100q", backup)
	}
	runOnce(t, "second\n", "produce", "-b", n.Kafka, "-t", "later")
	awaitFailure(t, "maintenance mode", "cluster", "recover", dir)
	awaitFailure(t, "a broker is using", "data", "set-aside", partition, "-a", n.Admin)
	duringMaintenance(t, n, func() {
		archive := runOnce(t, "", "data", "export", dir)
		runOnce(t, "", "data", "delete", "--yes", lastWord(runOnce(t, "", "data", "set-aside", dir)))
		runOnce(t, "", "data", "put-back", lastWord(runOnce(t, archive, "data", "import", dir)))
		if out, err := fixture.RunCLI(t, backup[:len(backup)-1], "cluster", "recover", dir, "--from", "-", "--yes"); err == nil {
			t.Fatalf("a truncated backup was accepted: %s", out)
		}
		runOnce(t, backup, "cluster", "recover", dir, "--from", "-", "--yes")
	})
	fixture.AwaitCLI(t, "first", "consume", "-b", n.Kafka, "-t", "kept", "--from-beginning", "--exit-at-end")

	// The backup lacks the later topic, whose directory can be moved while the broker runs.
	unknown := filepath.Join(dir, "partitions", "later-0")
	awaitFailure(t, unknown, "cluster", "health", "-a", n.Admin)
	moved := lastWord(runOnce(t, "", "data", "set-aside", unknown, "-a", n.Admin))
	fixture.WantContains(t, runOnce(t, "", "log", "dump", "--records", moved), "second")
	fixture.AwaitCLI(t, "is healthy", "cluster", "health", "-a", n.Admin)
}

func TestRemediesForSingleReplicas(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	one, lost := c.Node(1), c.Node(3)
	topic := func(args ...string) string {
		t.Helper()
		return runOnce(t, "", append([]string{"topic", "-b", one.Kafka}, args...)...)
	}
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	topic("reassign", "t:0", "--brokers", "1", "--yes")
	runOnce(t, "kept\n", "produce", "-b", one.Kafka, "-t", "t")
	topic("alter", "t", "--partitions", "2", "--brokers", "3")
	duringMaintenance(t, lost, func() {
		runOnce(t, "", "data", "set-aside", lost.Property("log.dirs"))
		lost.Configure(map[string]string{"barnabas.replace": "true"})
	})
	c.AwaitServing()
	fixture.WantContains(t, topic("elect", "--all", "--unclean", "--dry-run"), "would elect a leader for t-1")
	awaitFailure(t, "`barnabas topic elect t:1 --unclean`", "cluster", "health", "--insync", "-a", lost.Admin)
	fixture.WantContains(t, topic("elect", "t:1", "--unclean"), "elected a leader for t-1")
	fixture.AwaitCLI(t, "in sync", "cluster", "health", "--insync", "-a", lost.Admin)

	fixture.AwaitCLI(t, "topic reassign TOPIC --replication-factor 3 --yes", "cluster", "doctor", "-a", one.Admin)
	topic("reassign", "t", "--replication-factor", "3", "--yes")
	fixture.AwaitCLI(t, "replication factor 3", "topic", "describe", "t", "-b", one.Kafka)
	one.Stop()
	fixture.AwaitCLI(t, "kept", "consume", "-b", lost.Kafka, "-t", "t", "--from-beginning", "--exit-at-end")
	one.Start()
	fixture.AwaitCLI(t, "in sync", "cluster", "health", "--insync", "-a", one.Admin)
	fixture.AwaitCLI(t, "", "topic", "elect", "--all", "-b", one.Kafka)
	fixture.AwaitCLI(t, `"leader": 1`, "topic", "describe", "t", "-b", one.Kafka, "-o", "json")
}
