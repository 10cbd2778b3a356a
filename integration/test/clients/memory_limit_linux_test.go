//go:build release

// CI leaves out tests that check what only a broker process has, such as its memory or its files.

package clients

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Twenty Fetch v0 consumers each ask for 60 MiB at a time while four producers write. All catch up,
// and the broker's peak resident memory stays below its limit.
func TestMemoryLimitWithLaggingOldConsumers(t *testing.T) {
	const (
		limit      = 512 << 20
		partitions = 60
		backlog    = 200 // records per partition
	)
	c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.memory.limit.bytes": fmt.Sprint(limit)}})
	harness.CreateTopic(t, c.Brokers(), "t", partitions, 1, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	value := make([]byte, 10_000)
	produce := func(perPartition int) {
		client := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(16<<20))
		var records []*kgo.Record
		for i := range perPartition * partitions {
			records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % partitions), Value: value})
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Error(err)
		}
	}
	produce(backlog)
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() { produce(backlog / 2) })
	}
	for range 20 {
		broker := harness.Client(t, c.Brokers(), kgo.MaxVersions(kversion.V0_8_2()), kgo.RequestTimeoutOverhead(time.Minute)).SeedBrokers()[0]
		clients.Go(func() {
			if err := catchUpByFetchV0(ctx, broker, "t", partitions, backlog); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()

	status, readErr := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Nodes[0].Pid()))
	_, field, _ := strings.Cut(string(status), "VmHWM:")
	var peakKiB int
	if _, err := fmt.Sscan(field, &peakKiB); err != nil {
		t.Fatal(cmp.Or(readErr, err))
	}
	t.Logf("peak resident memory: %d MiB", peakKiB>>10)
	if peakKiB > limit>>10 {
		t.Errorf("the limit of %d MiB was exceeded", limit>>20)
	}
	fixture.AwaitSums(t, c.Nodes, map[string]float64{
		"barnabas_memory_limit_bytes": limit, "go_gc_gomemlimit_bytes": 416 << 20,
		"barnabas_memory_pool_size_bytes": 284 << 20, // the pools of docs/reference/metrics.md, without compaction
	})
}

// catchUpByFetchV0 fetches all partitions in a fixed order, as old consumers do, until each has
// reached the offset end.
func catchUpByFetchV0(ctx context.Context, broker *kgo.Broker, topic string, partitions int32, end int64) error {
	var asked []kmsg.FetchRequestTopicPartition
	for p := range partitions {
		asked = append(asked, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1 << 20})
	}
	for slices.ContainsFunc(asked, func(p kmsg.FetchRequestTopicPartition) bool { return p.FetchOffset < end }) {
		req := &kmsg.FetchRequest{ReplicaID: -1, MaxWaitMillis: 100, MinBytes: 1, Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: asked}}}
		resp, err := broker.RetriableRequest(ctx, req)
		if err != nil {
			return err
		}
		for _, p := range resp.(*kmsg.FetchResponse).Topics[0].Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil && !kerr.IsRetriable(err) {
				return err
			}
			next := &asked[p.Partition].FetchOffset
			for set := p.RecordBatches; len(set) > 0; *next++ { // each message: offset, size, body
				if len(set) < 12 || int64(binary.BigEndian.Uint64(set)) != *next || len(set) < 12+int(binary.BigEndian.Uint32(set[8:])) {
					return fmt.Errorf("partition %d: the message at offset %d is missing or incomplete", p.Partition, *next)
				}
				set = set[12+binary.BigEndian.Uint32(set[8:]):]
			}
		}
	}
	return nil
}
