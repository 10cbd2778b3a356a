package tiered

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	recordBytes  = 1000
	recordsPerMB = 1_000_000 / recordBytes
	runRecords   = 200 // sent to one partition in a row, so that batches are large
	stepLimit    = 5 * time.Minute
)

// topic is the client side of a measurement. Offsets are indexed by partition.
type topic struct {
	b                        *testing.B
	name                     string
	partitions, segmentBytes int
	produced                 int
	brokers                  []string
	admin                    *kadm.Client
}

func newTopic(b *testing.B, brokers []string, partitions, segmentBytes int, tiered bool) *topic {
	t := &topic{b: b, name: rand.Text(), partitions: partitions, segmentBytes: segmentBytes}
	configs := map[string]*string{"segment.bytes": new(fmt.Sprint(segmentBytes))}
	if tiered {
		configs["remote.storage.enable"], configs["local.retention.bytes"] = new("true"), new("1")
	}
	harness.CreateTopic(b, brokers, t.name, int32(partitions), 1, configs)
	t.connect(brokers)
	t.offsets(t.admin.ListEndOffsets)
	return t
}

func (t *topic) connect(brokers []string) {
	t.brokers, t.admin = brokers, kadm.NewClient(harness.Client(t.b, brokers))
}

func (t *topic) delete() {
	_, err := t.admin.DeleteTopic(t.b.Context(), t.name)
	must(t.b, err)
}

func (t *topic) configure(name, value string) {
	altered, err := t.admin.AlterTopicConfigs(t.b.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, t.name)
	must(t.b, err)
	must(t.b, altered[0].Err)
}

// produce writes with acks=all and returns the throughput in MB/s.
func (t *topic) produce(megabytes int) float64 {
	client := harness.Client(t.b, t.brokers, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(20_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10), kgo.RecordDeliveryTimeout(stepLimit))
	defer client.Close()
	value := make([]byte, recordBytes)
	rand.Read(value)
	_, _, err := client.ProducerID(t.b.Context())
	must(t.b, err)
	syscall.Sync() // earlier writes are not part of this measurement
	var acks kgo.FirstErrPromise
	began := time.Now()
	for i := range megabytes * recordsPerMB {
		client.Produce(context.Background(), &kgo.Record{Topic: t.name, Partition: int32(i / runRecords % t.partitions), Value: value}, acks.Promise())
	}
	must(t.b, acks.Err())
	t.produced += megabytes * recordsPerMB
	return float64(megabytes) / time.Since(began).Seconds()
}

// offsets waits until list succeeds for every partition.
func (t *topic) offsets(list func(context.Context, ...string) (kadm.ListedOffsets, error)) []int64 {
	offsets := make([]int64, t.partitions)
	testtool.Eventually(t.b, stepLimit, func() error {
		listed, err := list(t.b.Context(), t.name)
		if err = errors.Join(err, listed.Error()); err != nil || len(listed[t.name]) != t.partitions {
			return fmt.Errorf("listed %d of %d partitions: %v", len(listed[t.name]), t.partitions, err)
		}
		listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
		return nil
	})
	return offsets
}

func (t *topic) uploadedShare() float64 {
	return float64(sum(t.offsets(t.admin.ListLatestRemoteOffsets))+int64(t.partitions)) / float64(t.produced)
}

// awaitEviction waits until at most one segment of each partition is local, and returns the local
// start offsets.
func (t *topic) awaitEviction() (starts []int64) {
	ends := t.offsets(t.admin.ListEndOffsets)
	testtool.Eventually(t.b, stepLimit, func() error {
		starts = t.offsets(t.admin.ListLocalLogStartOffsets)
		for p, start := range starts {
			if (ends[p]-start)*recordBytes > int64(t.segmentBytes) {
				return fmt.Errorf("partition %d still has the offsets %d to %d on disk", p, start, ends[p])
			}
		}
		return nil
	})
	syscall.Sync()
	return starts
}

// read consumes every offset below ends with a new client. It returns the time until the first
// record, including connection setup, and the throughput in MB/s.
func (t *topic) read(ends []int64) (first time.Duration, throughput float64) {
	ctx, cancel := context.WithTimeout(t.b.Context(), stepLimit)
	defer cancel()
	began := time.Now()
	client := harness.Client(t.b, t.brokers, kgo.ConsumeTopics(t.name), kgo.FetchMaxWait(500*time.Millisecond))
	defer client.Close()
	next := make([]int64, t.partitions)
	for sum(next) < sum(ends) {
		fetches := client.PollFetches(ctx)
		must(t.b, fetches.Err())
		if first == 0 && !fetches.Empty() {
			first = time.Since(began)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			p := r.Partition
			if next[p] == ends[p] {
				return
			}
			if r.Offset != next[p] || len(r.Value) != recordBytes {
				t.b.Fatalf("partition %d: offset %d with %d bytes, want offset %d", p, r.Offset, len(r.Value), next[p])
			}
			if next[p]++; next[p] == ends[p] {
				client.PauseFetchPartitions(map[string][]int32{t.name: {p}})
			}
		})
	}
	return first, float64(sum(ends)) / recordsPerMB / time.Since(began).Seconds()
}

func sum(values []int64) (total int64) {
	for _, v := range values {
		total += v
	}
	return total
}
