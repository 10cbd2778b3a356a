package operations

import (
	"net/http"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A group that is reset to the earliest offset before it has members misses no records. Its first
// member auto-commits while running.
func TestGroupMovesWithoutCopying(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), "orders", 2, 1, nil)
		fixture.AwaitCLI(t, "", "group", "reset-offsets", "readers", "--topic", "orders", "--to", "earliest", "-b", c.Bootstrap())
		if out, err := fixture.RunCLI(t, "early\n", "produce", "--topic", "orders", "-b", c.Bootstrap()); err != nil {
			t.Fatal(err, out)
		}
		reader := harness.StartCLI(t, "", "consume", "--topic", "orders", "--group", "readers", "--auto-commit-interval", "100ms", "-b", c.Bootstrap())
		fixture.AwaitCLI(t, "lag 0", "group", "describe", "readers", "-b", c.Bootstrap())
		fixture.WantContains(t, reader.Output(), "early")
	})
}

func TestConsoleSwitchedOff(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.console": "false"}})
		for path, want := range map[string]int{"/readyz": http.StatusOK, "/healthz": http.StatusOK, "/metrics": http.StatusOK, "/topics": http.StatusNotFound, "/clients": http.StatusNotFound} {
			fixture.AwaitStatus(t, c.Node(1), path, want)
		}
	})
}

// The console shows a protected znode only if the ZooKeeper port would.
func TestConsoleHonorsZnodeACLs(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		for skip, shown := range map[string]bool{"yes": true, "no": false} {
			c := harness.Start(t, harness.Options{Properties: map[string]string{"zookeeper.skipACL": skip}})
			session := fixture.DialZK(t, c.ZooKeeper())
			_, err := session.Create("/closed", []byte("treasure"), 0, zk.DigestACL(zk.PermAll, "alice", "secret"))
			session.Close()
			if err != nil {
				t.Fatal(err)
			}
			if page := fixture.AdminText(t, c.Node(1).Admin, "/zookeeper?path=/closed"); strings.Contains(page, "treasure") != shown {
				t.Errorf("skipACL=%s:\n%s", skip, page)
			}
		}
	})
}
