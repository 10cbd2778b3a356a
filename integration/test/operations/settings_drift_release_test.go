//go:build release

// CI leaves out tests that run broker processes in real time.

package operations

import (
	"net/http"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

func TestSettingsAreComparedWithVersion090(t *testing.T) {
	t.Parallel()
	old, _ := harness.OfCommit(t, releases.Named("0.9.0").Commit)
	c := harness.Start(t, harness.Options{Nodes: 3, Binary: old, Properties: map[string]string{
		"log.retention.hours": "-1", "min.insync.replicas": "2",
		"broker.session.timeout.ms": "6000", // the default of 0.9.0 really differs
	}})
	n := c.Node(3)
	n.Kill()
	n.Replace()
	n.Use(harness.Binary(t, false))
	n.Configure(map[string]string{"log.retention.hours": "1"})
	n.Start()
	fixture.AwaitLog(t, n, "log.retention.ms is 3600000 here, but -1 on node")
	n.Kill()

	n.Configure(map[string]string{"log.retention.hours": "-1", "num.partitions": "7"})
	n.Start()
	fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
	if out := fixture.AwaitCLI(t, "on nodes 1, 2 and 7 on node 3", "cluster", "doctor", "-a", n.Admin); strings.Count(out, "Settings:") != 1 {
		t.Errorf("equal settings are reported:\n%s", out)
	}
}
