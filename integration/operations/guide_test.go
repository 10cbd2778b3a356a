package operations

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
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
