//go:build release || compat

// CI leaves out tests that run external clients against broker processes in real time.

package mirroring

import (
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// TestCutoverFromKafka111 is `make demo-cutover`.
func TestCutoverFromKafka111(t *testing.T) {
	t.Parallel()
	narrate("Starting Kafka 1.1.1 with ZooKeeper, and three barnabas nodes.")
	kafka := reference.NewCluster(t, reference.Layout{Release: "1.1.1", Brokers: 1, Properties: func(*reference.Host) []string {
		return []string{"offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "zookeeper.session.timeout.ms=40000"}
	}})
	kafka.StartZooKeeper()
	kafka.StartKafka(kafka.Brokers...)
	to := start(t, harness.Options{Nodes: 3, Properties: noRebalanceDelay})
	harness.CreateTopic(t, kafka.Bootstrap(), "orders", 2, 1, nil)
	moveOneByOne(connect(t, kafka.Bootstrap()[0]), to, " --from-zookeeper "+kafka.Connect())
}
