package failover

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A voter with a wiped directory must not vote: two empty logs would form a majority and erase all
// topics. It exits with an explanation.
func TestEmptiedVoter(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "kept", 3, 3, nil)
		wipe := func(n *harness.Node) {
			n.Kill()
			if err := vfs.RemoveAll(n.FS(), n.LogDirs()[0]); err != nil {
				t.Fatal(err)
			}
		}
		one, two, three := c.Node(1), c.Node(2), c.Node(3)
		wipe(one)
		one.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckExited(one) })
		if log := one.Log(20); !strings.Contains(log, "restore its data directory") {
			t.Errorf("node 1 does not say why it ended:\n%s", log)
		}
		harness.CreateTopic(t, []string{two.Kafka, three.Kafka}, "later", 1, 2, nil) // the others keep their quorum

		// With two of three voters wiped, they must wait instead of forming a new quorum.
		three.Stop()
		wipe(two)
		one.Start()
		two.Start()
		three.Start()
		for _, n := range []*harness.Node{one, two} {
			testtool.Eventually(t, harness.StartLimit, func() error {
				if !strings.Contains(n.Log(50), "waiting for all other voters to confirm that this node is new") {
					return fmt.Errorf("node %d does not say that it waits", n.ID)
				}
				return nil
			})
			if log := n.Log(50); strings.Contains(log, "node started") {
				t.Fatalf("node %d, emptied, takes part:\n%s", n.ID, log)
			}
		}
	})
}
