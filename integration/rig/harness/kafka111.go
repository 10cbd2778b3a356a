package harness

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// prepareKafka111 is Prepare for Options.Kafka111. Without Options.Ensemble it starts one ZooKeeper server,
// which all nodes name.
func prepareKafka111(t testing.TB, o Options) *Cluster {
	t.Helper()
	servers := 1
	if o.Ensemble {
		servers = min(o.Nodes, 3)
	}
	kafka := reference.NewCluster(t, reference.Layout{Release: "1.1.1", Brokers: o.Nodes, ZooKeepers: servers, Properties: func(h *reference.Host) []string {
		lines := []string{fmt.Sprint("broker.id=", h.ID+1)}
		for k, v := range o.Properties {
			lines = append(lines, k+"="+v)
		}
		return lines
	}})
	c := &Cluster{Dir: kafka.Dir}
	for i, h := range kafka.Brokers {
		n := &Node{ID: i + 1, Name: fmt.Sprint(i + 1), Kafka: h.Addr(h.Ports.Kafka), ZooKeeper: kafka.Connect(), Config: h.Config, t: t, cluster: c, dir: h.Dir}
		n.host = &processHost{node: n, command: func() *exec.Cmd { return kafka.Release.Command(t, "kafka.Kafka", h.Config) }}
		c.Nodes = append(c.Nodes, n)
	}
	for i, h := range kafka.Ensemble {
		command := func() *exec.Cmd {
			return kafka.Release.Command(t, "org.apache.zookeeper.server.quorum.QuorumPeerMain", h.ZooConfig)
		}
		if !o.Ensemble {
			zooKeeper := command()
			platform.OwnGroup(zooKeeper) // see Cluster.Apart
			kafka.Start(h.Dir, "zookeeper", zooKeeper)
			continue
		}
		server := &Node{ID: i + 1, Name: fmt.Sprint(i + 1), ZooKeeper: h.Addr(h.Ports.ZooKeeper), Config: h.ZooConfig, t: t, cluster: c, dir: h.ZooData}
		server.host = &processHost{node: server, command: command}
		c.Nodes[i].ZooKeeperServer = server
	}
	return c
}
