package integration

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// awaitVerb repeats a command until it succeeds and says something.
func awaitVerb(t *testing.T, says string, args ...string) (out string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() (err error) {
		if out, err = verb(t, "", args...); err != nil || !strings.Contains(out, says) {
			return fmt.Errorf("barnabas %q: %v, want %q in\n%s", args, err, says, out)
		}
		return nil
	})
	return out
}

// awaitStatus waits until the admin port answers with a status.
func awaitStatus(t *testing.T, n *harness.Node, path string, want int) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		resp, err := http.Get("http://" + n.Admin + path)
		if err != nil {
			return err
		}
		if resp.Body.Close(); resp.StatusCode != want {
			return fmt.Errorf("node %d answers %s with %d, want %d", n.ID, path, resp.StatusCode, want)
		}
		return nil
	})
}

// The second machine is started with the line that `cluster init` prints, and the third with that of `cluster token`. Later they need neither.
func TestNodesJoinWithPrintedCommands(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Nodes: 3, Joined: true, Properties: map[string]string{"barnabas.join": ""}})
	one := c.Node(1)
	one.Start()
	awaitStatus(t, one, "/readyz", http.StatusServiceUnavailable)
	var joined []*testtool.Process
	for i, prints := range []string{"init", "token"} {
		n := c.Node(2 + i)
		_, line, _ := strings.Cut(awaitVerb(t, "--token", "cluster", prints, "-a", one.Admin), "barnabas server ")
		args := append([]string{"server", "--config", n.Config}, strings.Fields(line)...)
		joined = append(joined, testtool.Start(t, "node-"+n.Name, exec.Command(harness.Binary(t, false), args...)))
		awaitStatus(t, n, "/readyz", http.StatusOK)
	}
	one.AwaitVoters(3)
	for i, p := range joined {
		p.Kill()
		c.Node(2 + i).Start()
		awaitStatus(t, c.Node(2+i), "/readyz", http.StatusOK)
	}
	one.Kill()
	awaitVerb(t, "", "config", "set", "broker", "all", "log.retention.ms=86400000", "-b", c.Node(3).Kafka)
}

// A group that was set to the start before it had a member misses nothing of what is written before one comes. That one commits while it runs.
func TestGroupMovesWithoutCopying(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "orders", 2, 1, nil)
	awaitVerb(t, "", "group", "reset-offsets", "readers", "--topic", "orders", "--to", "earliest", "-b", c.Bootstrap())
	if out, err := verb(t, "early\n", "produce", "--topic", "orders", "-b", c.Bootstrap()); err != nil {
		t.Fatal(err, out)
	}
	reader := testtool.Start(t, "consume", exec.Command(harness.Binary(t, false), "consume", "--topic", "orders", "--group", "readers", "--auto-commit-interval", "100ms", "-b", c.Bootstrap()))
	awaitVerb(t, "lag 0", "group", "describe", "readers", "-b", c.Bootstrap())
	words(t, reader.Tail(5), "early")
}

func TestConsoleSwitchedOff(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.console": "false"}})
	for path, want := range map[string]int{"/readyz": http.StatusOK, "/healthz": http.StatusOK, "/metrics": http.StatusOK, "/topics": http.StatusNotFound, "/clients": http.StatusNotFound} {
		awaitStatus(t, c.Node(1), path, want)
	}
}
