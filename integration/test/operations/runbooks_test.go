package operations

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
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
