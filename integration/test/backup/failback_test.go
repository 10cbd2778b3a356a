package backup

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The records that a failback rewinds exist only in the store. They include the commit of a
// transaction that the failover has aborted.
func TestFailbackRewindsEvictedRecords(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		east, west := start(t, 3, store), start(t, 1)
		east.createTopic(orders, tiered...)
		common := east.fillTiered(orders)
		end := east.begin("spanning", orders)
		common = append(common, east.produce(orders, 2)...)
		west.run("mirror create east --from " + east.Bootstrap())
		west.awaitEnds(orders, east)
		west.run("mirror pause east")
		west.run("mirror failover east")
		end(kgo.TryCommit)
		diverged := east.fillTiered(orders)
		added := west.produce(orders, 3)
		west.requireRecords(orders, common, added)

		east.run("mirror create west --failback --from " + west.Bootstrap())
		east.awaitEnds(orders, west)
		east.requireRecords(orders, common, added)
		saved := 0
		for _, n := range east.Nodes {
			saved += len(directory{t, n.FS(), filepath.Join(n.Property("log.dirs"), "diverged")}.holding(diverged[0]))
		}
		if saved == 0 {
			t.Error("the first diverged record was not set aside")
		}
		if len(east.replica(orders, 0).holding(common[0])) > 0 {
			t.Error("common records were copied back to disk")
		}
		east.backUp()
		drill(t, store).requireRecords(orders, common, added)

		east.run("mirror promote west")
		later := east.fillTiered(orders)
		harness.AwaitInSync(t, east.Brokers(), orders)
		east.Node(1).Kill()
		east.requireRecords(orders, common, added, later)
	})
}

// awaitEnds waits until a topic ends where it does in another cluster.
func (c *cluster) awaitEnds(topic string, other *cluster) {
	c.t.Helper()
	eventually(c.t, func() error {
		if got, want := c.ends(topic), other.ends(topic); got != want {
			return fmt.Errorf("%s ends at %v, want %v", topic, got, want)
		}
		return nil
	})
}
