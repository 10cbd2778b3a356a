package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

const nextYear, lastYear = "clock=8760h", "clock=-8760h"

// startNamed starts three nodes that know each other by name, with one record in each partition of
// the topic "kept".
func startNamed(t *testing.T, properties map[string]string) *harness.Cluster {
	c := harness.Prepare(t, harness.Options{Nodes: 3, Properties: properties})
	c.UseHostNames()
	for _, n := range c.Nodes {
		n.Configure(map[string]string{"log.retention.check.interval.ms": "1000"})
		n.Start()
	}
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "kept", fixture.Partitions, 3, nil)
	fixture.Fill(t, c.Brokers(), "kept", 0, 1)
	time.Sleep(10 * time.Second) // the nodes exchange their first certificates for lasting ones
	return c
}

// awaitRetained waits until each partition of a topic holds that many records.
func awaitRetained(t *testing.T, c *harness.Cluster, topic string, want int64) {
	t.Helper()
	admin := kadm.NewClient(harness.Client(t, c.Brokers()))
	testtool.Eventually(t, harness.StartLimit, func() error {
		starts, err := admin.ListStartOffsets(t.Context(), topic)
		if err != nil {
			return err
		}
		ends, err := admin.ListEndOffsets(t.Context(), topic)
		for p := range int32(fixture.Partitions) {
			if start, end := starts[topic][p], ends[topic][p]; start.Offset < 0 || end.Offset <= 0 || end.Offset-start.Offset != want {
				return fmt.Errorf("%s-%d spans %d to %d, want %d records", topic, p, start.Offset, end.Offset, want)
			}
		}
		return err
	})
}

func awaitAdminText(t *testing.T, n *harness.Node, path, want string) {
	t.Helper()
	testtool.Eventually(t, harness.StartLimit, func() error {
		resp, err := harness.HTTP.Get("http://" + n.Admin + path)
		if err != nil {
			return err
		}
		var text strings.Builder
		if err := resp.Write(&text); err != nil || !strings.Contains(text.String(), want) {
			return fmt.Errorf("%s of node %d lacks %q: %v\n%s", path, n.ID, want, err, &text)
		}
		return nil
	})
}

func TestWrongClockOfTheControllerChangesNothing(t *testing.T) {
	for fault, reported := range map[string]string{nextYear: "365 days ahead of", lastYear: "365 days behind"} {
		t.Run(fault, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				store := t.TempDir()
				c := startNamed(t, map[string]string{"object.storage.url": "file://" + store, "backup.interval.ms": "2000", "backup.delete.delay.ms": "3000",
					"log.message.timestamp.type": "LogAppendTime"})
				points, _ := filepath.Glob(filepath.Join(store, "points", "*"))
				if len(points) == 0 {
					t.Fatal("there is no recovery point")
				}
				wrong := c.Node(harness.Controller(t, c.Brokers()))
				wrong.Strike(fault)
				fixture.AwaitLog(t, wrong, reported)
				fixture.AwaitCLI(t, reported, "cluster", "doctor", "-a", wrong.Admin)
				fixture.AwaitStatus(t, wrong, "/healthz", 200)
				harness.CreateTopic(t, c.Brokers(), "brief", fixture.Partitions, 3, map[string]*string{"retention.ms": new("20000")})
				fixture.Fill(t, c.Brokers(), "brief", 0, 1)
				time.Sleep(5 * time.Second)
				awaitRetained(t, c, "brief", 1)
				awaitRetained(t, c, "brief", 0)
				fixture.Fill(t, c.Brokers(), "kept", 1, 2)

				wrong.Strike("")
				fixture.AwaitLog(t, wrong, "confirms this node's clock again")
				time.Sleep(10 * time.Second)
				awaitRetained(t, c, "kept", 2)
				for _, point := range points {
					if _, err := os.Stat(point); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}

// Two voters that disagree delete by the earlier of their clocks.
func TestDeletionFollowsTheTimeThatAMajorityHasReached(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startNamed(t, nil)
		harness.CreateTopic(t, c.Brokers(), "brief", fixture.Partitions, 3, map[string]*string{"retention.ms": new("1000")})
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Node(1).Strike(nextYear)
		c.Node(1).Start()
		c.Node(2).Start()
		fixture.AwaitLog(t, c.Node(2), "deletions follow the earlier date")
		time.Sleep(15 * time.Second)
		fixture.Fill(t, c.Brokers()[:2], "brief", 0, 1)
		awaitRetained(t, c, "brief", 0)
		awaitRetained(t, c, "kept", 1)

		// Znodes age by the controller's clock, so a cleanup needs that to be right.
		controllerIsAhead := harness.Controller(t, c.Brokers()[:2]) == 1
		out, err := fixture.RunCLI(t, "", "cluster", "cleanup", "groups", "old-", "--yes", "-a", c.Node(2).Admin)
		if refused := strings.Contains(fmt.Sprint(out, err), "ages cannot be determined"); refused != controllerIsAhead {
			t.Errorf("a cleanup, while the controller is ahead (%t): %v\n%s", controllerIsAhead, err, out)
		}

		c.Node(3).Strike("clock=-70s") // no two clocks agree
		c.Node(3).Start()
		c.AwaitServing()
		fixture.Fill(t, c.Brokers(), "brief", 1, 2)
		awaitRetained(t, c, "brief", 0)
		awaitRetained(t, c, "kept", 1)
	})
}

func TestClusterReturnsAfterAYear(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startNamed(t, nil)
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Strike(nextYear)
			n.Start()
		}
		c.AwaitServing()
		awaitRetained(t, c, "kept", 0)
		for _, n := range c.Nodes {
			fixture.AwaitLog(t, n, "certificate is renewed")
			fixture.AwaitStatus(t, n, "/healthz", 200)
		}
	})
}

func TestCopiesNeverDisplaceTheirOriginals(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startNamed(t, nil)
		for _, n := range c.Nodes {
			duplicate := n.Copy()
			duplicate.Start()
			fixture.AwaitLog(t, duplicate, "is a copy of that of the node at")
			testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckExited(duplicate) })

			// This time it cannot find its original, and for a while neither can the peers.
			virtual.Of(t).Net.Change(duplicate.Machine().Host, n.Machine().Host, func(l *memnet.Link) { l.Cut = true })
			n.Stop()
			duplicate.Start()
			time.Sleep(5 * time.Second)
			n.Start()
			awaitAdminText(t, duplicate, "/readyz", "is a copy of that node")
			c.AwaitServing()
			harness.AwaitInSync(t, c.Brokers(), "kept")
		}
		fixture.Fill(t, c.Brokers(), "kept", 1, 2)
		awaitRetained(t, c, "kept", 2)
		if slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { return !n.Alive() || n.Logged("rolled back") > 0 }) {
			t.Error("an original has exited, or believes that it was rolled back")
		}
	})
}

func TestFailoverAndRestartWithoutDNS(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startNamed(t, nil)
		for _, n := range c.Nodes {
			n.Machine().SetDNS(virtual.DNS{Delay: 10 * time.Second, Fails: true})
		}
		c.Node(harness.Controller(t, c.Brokers())).Kill()
		time.Sleep(5 * time.Second)
		for _, n := range c.Nodes {
			if err := fixture.CheckReady(n); n.Alive() && err != nil {
				t.Errorf("node %d: %v", n.ID, err)
			}
		}
		fixture.Fill(t, c.Brokers(), "kept", 1, 2)
		for _, n := range c.Nodes {
			n.Kill()
			n.Start()
		}
		c.AwaitServing()
		fixture.Fill(t, c.Brokers(), "kept", 2, 3)
		awaitRetained(t, c, "kept", 3)
	})
}
