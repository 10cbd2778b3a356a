package harness

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// prepareKafka111 is Prepare for Options.Kafka111. It starts one ZooKeeper server, which all nodes name.
func prepareKafka111(t testing.TB, o Options) *Cluster {
	t.Helper()
	kafka := reference.NewCluster(t, reference.Layout{Release: "1.1.1", Brokers: o.Nodes, Properties: func(h *reference.Host) []string {
		lines := []string{fmt.Sprint("broker.id=", h.ID+1)}
		for k, v := range o.Properties {
			lines = append(lines, k+"="+v)
		}
		return lines
	}})
	h := kafka.Ensemble[0]
	zooKeeper := kafka.Release.Command(t, "org.apache.zookeeper.server.quorum.QuorumPeerMain", h.ZooConfig)
	platform.OwnGroup(zooKeeper) // see Cluster.Apart
	kafka.Start(h.Dir, "zookeeper", zooKeeper)
	c := &Cluster{Dir: kafka.Dir}
	for i, h := range kafka.Brokers {
		n := &Node{ID: i + 1, Name: fmt.Sprint(i + 1), Kafka: h.Addr(h.Ports.Kafka), ZooKeeper: kafka.Connect(), Config: h.Config, t: t, cluster: c, dir: h.Dir}
		n.host = &processHost{node: n, command: func() *exec.Cmd { return kafka.Release.Command(t, "kafka.Kafka", h.Config) }}
		c.Nodes = append(c.Nodes, n)
	}
	return c
}
