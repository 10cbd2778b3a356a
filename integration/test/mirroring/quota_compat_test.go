//go:build compat

package mirroring

import (
	"crypto/rand"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Kafka 1.1 delays the response with this record by about 17 s, whatever fetch size the mirror chooses.
func TestSourceThatDelaysResponses(t *testing.T) {
	kafka := reference.NewCluster(t, reference.Layout{Release: "1.1.1", Brokers: 1,
		Properties: func(*reference.Host) []string {
			return []string{"quota.consumer.default=20000", "zookeeper.session.timeout.ms=40000"}
		}})
	kafka.StartZooKeeper()
	kafka.StartKafka(kafka.Brokers...)
	from, to := connect(t, kafka.Bootstrap()[0]), start(t, harness.Options{})
	from.await("topic create orders -p 1 -r 1", "(?i)created")
	large := &kgo.Record{Topic: "orders", Value: make([]byte, 550_000)}
	rand.Read(large.Value)
	must(t, from.client.ProduceSync(from.ctx(), large).FirstErr())
	to.run("mirror create m --from " + from.addr)
	to.awaitEnd("m", "orders", 0, 1)
}
