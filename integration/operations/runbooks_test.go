package operations

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/internal/virtual"
)

// These tests follow the runbooks as in a container, where barnabas is the only program.

// runOnce returns the standard output of a command that must succeed at the first attempt.
func runOnce(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	var stdout, stderr strings.Builder
	var err error
	if virtual.Of(t) != nil {
		err = harness.CLIStreams(t.Context(), stdin, &stdout, &stderr, args...)
	} else {
		cmd := exec.CommandContext(t.Context(), harness.Binary(t, false), args...)
		cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = t.TempDir(), strings.NewReader(stdin), &stdout, &stderr
		err = cmd.Run()
	}
	if err != nil {
		t.Fatalf("barnabas %q: %v\n%s", args, err, stderr.String())
	}
	return stdout.String()
}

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

func TestCancelledReassignmentIsNotASuccess(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		broker, source := c.Node(1).Kafka, c.Node(3)
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		runOnce(t, "", "topic", "reassign", "t", "--brokers", "3", "--yes", "-b", broker)
		source.Stop()
		awaitFailure(t, "no leader", "cluster", "status", "-b", broker)
		waiting := harness.StartCLI(t, "", "topic", "reassign", "t", "--brokers", "2", "--yes", "-b", broker)
		fixture.AwaitCLI(t, "cancelled the reassignment of t-0", "topic", "reassign", "t", "--cancel", "--yes", "-b", broker)
		source.Start()
		if err := waiting.Wait(); err == nil || !strings.Contains(waiting.Output(), "was cancelled") {
			t.Errorf("the cancelled command ended with %v:\n%s", err, waiting.Output())
		}
	})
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
