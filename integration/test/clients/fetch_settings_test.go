package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestFetchSettings(t *testing.T) { harness.Run(t, checkFetchSettings) }

func checkFetchSettings(t *testing.T) {
	const records, size, limit = 5, 300_000, 700_000
	c := harness.Start(t, harness.Options{Properties: map[string]string{"fetch.max.bytes": fmt.Sprint(limit)}})
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	producer := harness.Client(t, c.Brokers(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range records {
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, size)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	// All fetches belong to one session, whose responses omit unchanged partitions.
	conn, req := fixture.DialRaw(t, c.Brokers()[0]), kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.SessionEpoch, req.MaxBytes, req.MinBytes, req.MaxWaitMillis = 12, -1, 0, 50<<20, 2*size, 200
	fetch := func(offset int64, lastEpoch int32) kmsg.FetchResponseTopicPartition {
		t.Helper()
		p, resp := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchResponse()
		p.FetchOffset, p.LastFetchedEpoch, p.PartitionMaxBytes = offset, lastEpoch, 50<<20
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		if err := conn.RoundTrip(req, resp); err != nil || len(resp.Topics) != 1 {
			t.Fatalf("offset %d: %+v, %v", offset, resp, err)
		}
		req.SessionID, req.SessionEpoch = resp.SessionID, req.SessionEpoch+1
		return resp.Topics[0].Partitions[0]
	}

	if n := len(fetch(0, -1).RecordBatches); n < 2*size || n > limit {
		t.Errorf("%d bytes with fetch.max.bytes=%d", n, limit)
	}
	begun := time.Now()
	if n := len(fetch(records-1, -1).RecordBatches); n < size || time.Since(begun) < 200*time.Millisecond {
		t.Errorf("%d bytes, enough for sendfile but below MinBytes, were returned after %v", n, time.Since(begun))
	}
	if got := fetch(records+1, 0); got.ErrorCode != 0 || got.DivergingEpoch.Epoch != 0 || got.DivergingEpoch.EndOffset != records {
		t.Errorf("beyond the end of the last fetched epoch: error %d, diverging epoch %+v", got.ErrorCode, got.DivergingEpoch)
	}
}
