//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package backup

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

func TestConsumersOfASlowOrFailedStore(t *testing.T) {
	const records, size = 300, 5000
	proxy := s3test.Start(t).Proxy(t)
	c := startTiered(t, 1, proxy.Settings("cluster"))
	// Each subtest has its own topic, which is not cached yet.
	evicted := func(t *testing.T, name string, faults s3test.Faults) *topic {
		tp := createTopic(t, c.Brokers(), name, 1, evictSoon)
		tp.fill(records, size)
		proxy.Set(faults)
		t.Cleanup(func() { proxy.Set(s3test.Faults{}) })
		return tp
	}
	for _, version := range []testtool.Tool{testtool.Kafka082, testtool.Kafka111} {
		t.Run(string(version), func(t *testing.T) {
			tp := evicted(t, string(version), s3test.Faults{Method: http.MethodGet, Latency: 2 * time.Second})
			var want []string
			for offset := range int64(records) {
				want = append(want, value(0, offset, size))
			}
			fixture.WantLines(t, "the ZooKeeper-based consumer", harness.Tool(t, version, "kafka.tools.ConsoleConsumer", "",
				"--zookeeper", c.ZooKeeper(), "--topic", tp.name, "--from-beginning", "--max-messages", fmt.Sprint(records)), want)
		})
	}
	t.Run("outage", func(t *testing.T) {
		tp := evicted(t, "outage", s3test.Faults{Down: true})
		consumer := tp.consumer()
		req, resp := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
		req.ReplicaID, req.Topics = -1, []kmsg.FetchRequestTopic{{Topic: tp.name, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}}}
		must(t, fixture.DialRaw(t, c.Brokers()[0]).RoundTrip(req, resp))
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
			t.Errorf("Fetch v0 got error %d", code)
		}
		fixture.AwaitLog(t, c.Nodes[0], "failed to download tiered records")
		must(t, tp.client.ProduceSync(t.Context(), &kgo.Record{Topic: tp.name}).FirstErr())
		proxy.Set(s3test.Faults{})
		tp.wantFilled(consumer, records, size)
	})
}
