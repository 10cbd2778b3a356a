package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition"
)

// The tests in tiered_*.go cover tiered topics as clients see them, with a directory or SeaweedFS as the store.
// With the compat tag, the expected behaviour is also checked against Apache Kafka 4.4.

const (
	enabled   = "remote.storage.enable=true "
	evictSoon = enabled + "segment.bytes=1048576 local.retention.ms=1000"
)

// startTiered starts a cluster that uploads and evicts quickly, by default to a directory.
func startTiered(t *testing.T, nodes int, properties map[string]string) *harness.Cluster {
	all := map[string]string{"object.storage.url": objectstore.FileURL(testtool.Folder(t)), "backup.interval.ms": "500", "log.retention.check.interval.ms": "200"}
	maps.Copy(all, properties)
	return harness.Start(t, harness.Options{Nodes: nodes, Properties: all})
}

// configs parses settings such as "a=1 b=2". A key alone has a nil value.
func configs(text string) map[string]*string {
	out := map[string]*string{}
	for setting := range strings.FieldsSeq(text) {
		name, value, ok := strings.Cut(setting, "=")
		out[name] = nil
		if ok {
			out[name] = &value
		}
	}
	return out
}

type topic struct {
	t          *testing.T
	name       string
	partitions int32
	brokers    []string
	client     *kgo.Client
}

var uncompressed = kgo.ProducerBatchCompression(kgo.NoCompression())

func createTopic(t *testing.T, brokers []string, name string, partitions int32, settings string) *topic {
	harness.CreateTopic(t, brokers, name, partitions, 1, configs(settings))
	return &topic{t, name, partitions, brokers, harness.Client(t, brokers, uncompressed, kgo.RecordPartitioner(kgo.ManualPartitioner()))}
}

// value is the content of a record that fill wrote.
func value(partition int32, offset int64, size int) string {
	text := fmt.Sprintf("%d@%d", partition, offset)
	return text + strings.Repeat(".", size-len(text))
}

// fill writes n records to each partition, and waits until they are only in object storage.
func (tp *topic) fill(n int64, size int) {
	tp.t.Helper()
	var records []*kgo.Record
	for p := range tp.partitions {
		for offset := range n {
			records = append(records, &kgo.Record{Topic: tp.name, Partition: p, Value: []byte(value(p, offset, size))})
		}
	}
	must(tp.t, tp.client.ProduceSync(tp.t.Context(), records...).FirstErr())
	tp.awaitOffset(partition.TimestampEarliestLocal, n)
}

// awaitOffset waits until ListOffsets returns want for every partition.
func (tp *topic) awaitOffset(ts, want int64) {
	tp.t.Helper()
	for p := range tp.partitions {
		fixture.Retry(tp.t, func(ctx context.Context) error {
			got, err := tp.offset(ctx, p, ts)
			if err == nil && got.Offset != want {
				err = fmt.Errorf("%s-%d has offset %d for timestamp %d, want %d", tp.name, p, got.Offset, ts, want)
			}
			return err
		})
	}
}

func (tp *topic) offset(ctx context.Context, p int32, ts int64) (out kmsg.ListOffsetsResponseTopicPartition, _ error) {
	req, item := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	item.Partition, item.Timestamp = p, ts
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{item}}}
	resp, err := req.RequestWith(ctx, tp.client)
	if err != nil {
		return out, err
	}
	out = resp.Topics[0].Partitions[0]
	return out, kerr.ErrorForCode(out.ErrorCode)
}

// consumer starts to read from the log start. An out-of-range offset is an error for it.
func (tp *topic) consumer(opts ...kgo.Opt) *kgo.Client {
	return harness.Client(tp.t, tp.brokers, append(opts, kgo.ConsumeTopics(tp.name), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.FetchMaxWait(100*time.Millisecond))...)
}

// poll passes records to visit until it returns false, and closes the consumer.
func (tp *topic) poll(consumer *kgo.Client, visit func(*kgo.Record) bool) {
	tp.t.Helper()
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(tp.t.Context(), fixture.StepTimeout)
	defer cancel()
	for {
		fetches := consumer.PollFetches(ctx)
		must(tp.t, cmp.Or(ctx.Err(), fetches.Err()))
		for _, r := range fetches.Records() {
			if !visit(r) {
				return
			}
		}
	}
}

// wantFilled checks that a consumer gets exactly what fill wrote, in order.
func (tp *topic) wantFilled(consumer *kgo.Client, n int64, size int) {
	tp.t.Helper()
	next, left := make([]int64, tp.partitions), n*int64(tp.partitions)
	tp.poll(consumer, func(r *kgo.Record) bool {
		if r.Offset != next[r.Partition] || string(r.Value) != value(r.Partition, r.Offset, size) {
			tp.t.Fatalf("partition %d: got %.20q at offset %d, want offset %d", r.Partition, r.Value, r.Offset, next[r.Partition])
		}
		next[r.Partition]++
		left--
		return left > 0
	})
}
