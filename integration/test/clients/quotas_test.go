package clients

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// In virtual time, a client is always faster than its quota.
func TestThrottlingIsReported(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startWithShortQuotaWindow(t)
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		for client, key := range map[string]string{"writer": "producer_byte_rate", "reader": "consumer_byte_rate"} {
			altered, err := admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
				Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &client}}, Ops: []kadm.AlterClientQuotaOp{{Key: key, Value: 1 << 20}}}})
			if err != nil || altered[0].Err != nil {
				t.Fatal(altered, err)
			}
		}
		if told := transferAtQuota(t, c); !told {
			t.Error("the producer was not told that it was throttled")
		}
		if fixture.SumMetric(t, c.Nodes, "barnabas_throttled_seconds_total") == 0 {
			t.Error("the metrics do not say that a client was kept waiting")
		}
	})
}

func startWithShortQuotaWindow(t *testing.T) *harness.Cluster {
	c := harness.Start(t, harness.Options{Properties: map[string]string{"quota.window.num": "2"}})
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	return c
}

// transferAtQuota checks that the clients "writer" and "reader" get no more than 1 MiB a second, and
// reports whether a response told the writer so.
func transferAtQuota(t *testing.T, c *harness.Cluster) bool {
	const rate, size, records = 1 << 20, 100 << 10, 80 // eight seconds' worth
	value := make([]byte, size)
	least := time.Duration(records*size-3*rate) * time.Second / rate // allow for the initial burst and the final batches
	begun := time.Now()
	var throttled throttleHook
	writer := harness.Client(t, c.Brokers(), kgo.ClientID("writer"), kgo.WithHooks(&throttled), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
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
	begun = time.Now()
	reader := harness.Client(t, c.Brokers(), kgo.ClientID("reader"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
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
	return throttled.Load()
}

// throttleHook records whether the client was throttled.
type throttleHook struct{ atomic.Bool }

func (h *throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h.Store(true) }
