//go:build release

// CI leaves out tests that check the binary in real time.

package operations

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Nodes join with the command lines printed by `cluster init` and `cluster token`, and later
// restart without those flags.
func TestNodesJoinWithPrintedCommands(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Nodes: 3, Joined: true, Properties: map[string]string{"barnabas.join": ""}})
	one := c.Node(1)
	one.Start()
	fixture.AwaitStatus(t, one, "/readyz", http.StatusServiceUnavailable)
	var joined []*testtool.Process
	for i, prints := range []string{"init", "token"} {
		n := c.Node(2 + i)
		_, line, _ := strings.Cut(fixture.AwaitCLI(t, "--token", "cluster", prints, "-a", one.Admin), "barnabas server ")
		args := strings.Fields("server " + strings.Replace(line, one.Config, n.Config, 1))
		joined = append(joined, testtool.Start(t, "node-"+n.Name, exec.Command(harness.Binary(t, false), args...)))
		fixture.AwaitStatus(t, n, "/readyz", http.StatusOK)
	}
	one.AwaitVoters(3)
	for i, p := range joined {
		p.Kill()
		c.Node(2 + i).Start()
		fixture.AwaitStatus(t, c.Node(2+i), "/readyz", http.StatusOK)
	}
	one.Kill()
	fixture.AwaitCLI(t, "", "config", "set", "broker", "all", "log.retention.ms=86400000", "-b", c.Node(3).Kafka)
}
