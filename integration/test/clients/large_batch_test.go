//go:build release

// CI leaves out tests that replicate batches of 100 MB.

package clients

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A batch near the largest allowed max.message.bytes is produced, replicated and fetched with old
// and new protocol versions, without blocking other partitions.
func TestLargestBatch(t *testing.T) {
	to := fixture.NewTarget(t)
	most, all := "104857600", fmt.Sprint(to.Replicas)
	harness.CreateTopic(t, to.Brokers, "large", 1, to.Replicas, map[string]*string{"max.message.bytes": &most, "min.insync.replicas": &all})
	harness.CreateTopic(t, to.Brokers, "small", 6, to.Replicas, map[string]*string{"min.insync.replicas": &all})
	var h check.History
	beside := harness.Produce(t, to.Brokers, "small", &h, harness.ProducerOptions{Interval: 5 * time.Millisecond})
	beside.AwaitAcks(t, 10)

	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cl := harness.Client(t, to.Brokers, kgo.ProducerBatchMaxBytes(104857600-1000), kgo.BrokerMaxWriteBytes(104857600), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	sizes := []int{70_000_000, 104_850_000, 1}
	for i, n := range sizes {
		r := &kgo.Record{Topic: "large", Value: bytes.Repeat([]byte{'a' + byte(i)}, n)}
		if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil { // all replicas have it
			t.Fatalf("a record of %d bytes: %v", n, err)
		}
		beside.AwaitAcks(t, beside.Acked()+10)
	}
	for _, version := range []int16{0, 2, 3, 4, 12} {
		for i, n := range sizes {
			testtool.Eventually(t, time.Minute, func() error { // a busy machine may change the leader
				got, err := fetchLarge(t, to.LeaderOf(t, "large", 0), version, int64(i))
				if have := bytes.Count(got.RecordBatches, []byte{'a' + byte(i)}); err != nil || have < n {
					return fmt.Errorf("Fetch v%d: error %d and %d of %d bytes: %w", version, got.ErrorCode, have, n, err)
				}
				return nil
			})
		}
	}
	if failed := beside.Stop(t); len(failed) > 0 {
		t.Errorf("%d records beside it failed, first: %v", len(failed), failed[0])
	}
}

// fetchLarge fetches the record at an offset. Before Fetch v3, the size limit must cover the whole
// record.
func fetchLarge(t *testing.T, leader string, version int16, offset int64) (kmsg.FetchResponseTopicPartition, error) {
	req, resp := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	req.Version, req.MaxBytes, req.ReplicaID = version, 1<<20, -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	if version < 3 {
		p.PartitionMaxBytes = 105_000_000
	}
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "large", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if err := fixture.DialRaw(t, leader).RoundTrip(req, resp); err != nil {
		return kmsg.FetchResponseTopicPartition{}, err
	}
	return resp.Topics[0].Partitions[0], nil
}
