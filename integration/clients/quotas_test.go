package clients

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Quotas set through the Kafka API or through znodes throttle real clients.
func TestQuotas(t *testing.T) {
	t.Parallel()
	const rate, size, records = 1 << 20, 100 << 10, 80 // eight seconds' worth
	c := harness.Prepare(t, harness.Options{})
	one := c.Nodes[0]
	one.Configure(map[string]string{"quota.window.num": "2"})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--alter", "--entity-type", "clients",
		"--entity-name", "writer", "--add-config", "producer_byte_rate=1048576")
	harness.Tool(t, testtool.Kafka111, "kafka.admin.ConfigCommand", "", "--zookeeper", c.ZooKeeper(), "--alter", "--entity-type", "users", "--entity-name", "ANONYMOUS",
		"--entity-type", "clients", "--entity-name", "reader", "--add-config", "consumer_byte_rate=1048576")
	shown := harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--describe", "--entity-type", "users",
		"--entity-type", "clients")
	if !strings.Contains(shown, "user-principal 'ANONYMOUS', client-id 'reader' are consumer_byte_rate=1048576.0") {
		t.Errorf("Kafka 4.4's tool does not show the quota that the old one set: %s", shown)
	}
	value := make([]byte, size)
	least := time.Duration(records*size-3*rate) * time.Second / rate // allow for the initial burst and the final batches
	begun := time.Now()
	var throttled throttleHook // a slow machine may not reach the quota
	writer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.ClientID("writer"), kgo.WithHooks(&throttled), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	for range records {
		writer.Produce(t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	if err := writer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begun); took < least {
		t.Errorf("%d bytes were written in %v, with a quota of %d a second", records*size, took, rate)
	}
	if fixture.SumMetric(t, c.Nodes, "barnabas_throttled_seconds_total") == 0 && throttled.Load() {
		t.Error("the metrics do not say that a client was kept waiting")
	}
	begun = time.Now()
	reader, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.ClientID("reader"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	for got := 0; got < records; {
		fetches := reader.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		got += fetches.NumRecords()
	}
	if took := time.Since(begun); took < least {
		t.Errorf("%d bytes were read in %v, with a quota of %d a second", records*size, took, rate)
	}
}

// throttleHook records whether the client was throttled.
type throttleHook struct{ atomic.Bool }

func (h *throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h.Store(true) }
