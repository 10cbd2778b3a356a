//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package log

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// storedRecord is a record in comparable form.
type storedRecord struct{ key, value, headers, timestamp string }

func storedRecords(t *testing.T, fsys vfs.FS, dir string, below id.Offset) map[id.Offset]storedRecord {
	t.Helper()
	out, codecs := map[id.Offset]storedRecord{}, record.NewCodecs(0)
	text := func(b []byte) string {
		if b == nil {
			return "null"
		}
		return fmt.Sprintf("%q", b)
	}
	names, err := fsys.ReadDir(dir)
	must(t, err)
	for _, name := range names {
		if base, ok := parseSegmentName(name, logSuffix); !ok || base >= below {
			continue
		}
		data, err := vfs.ReadFile(fsys, filepath.Join(dir, name))
		must(t, err)
		for len(data) > 0 {
			var b record.Batch
			b, data, err = record.Next(data)
			must(t, err)
			must(t, b.Check())
			records, err := codecs.Records(b)
			must(t, err)
			var rec record.Record
			for more, err := records.Next(&rec); more; more, err = records.Next(&rec) {
				must(t, err)
				out[rec.Offset] = storedRecord{text(rec.Key), text(rec.Value), fmt.Sprintf("%q", rec.Headers()), fmt.Sprint(rec.Timestamp)}
			}
		}
	}
	return out
}

// Repeated compactions keep the same records as Apache Kafka 4.4, with all codecs, headers and
// tombstones.
func TestCompactsAsKafkaDoes(t *testing.T) {
	kafka := reference.Kafka44(t, "log.cleaner.backoff.ms=50", "log.cleaner.threads=1")
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr), kgo.MaxVersions(kversion.V3_0_0()), kgo.RequestTimeoutOverhead(time.Minute))
	must(t, err)
	t.Cleanup(client.Close)
	seed := testtool.Seed(t)
	for _, kept := range []int64{0, 24 * time.Hour.Milliseconds()} { // delete.retention.ms
		topic := fmt.Sprint("deletes-", kept)
		setting := func(v any) *string { return new(fmt.Sprint(v)) }
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": setting("compact"), "segment.ms": setting(1000),
			"min.cleanable.dirty.ratio": setting(0), "delete.retention.ms": setting(kept)}, topic)
		must(t, err)
		kafka.AwaitTopic(t, topic)
		k := newKeyedLog(t, seed)
		k.cfg.SegmentBytes = 1 << 20
		k.l, _ = open(t, k.fs, k.cfg)
		first := time.Now().UnixMilli() - 100_000
		for round := range int64(3) {
			roll := k.l.LogEnd()
			must(t, k.l.Roll(now)) // Kafka rolls here because of segment.ms
			for i := range 30 {
				b := k.random(first + 10_000*round + int64(i))
				produceTo(t, client, topic, b)
				_, err := k.l.AppendAsLeader(b, 0, now)
				must(t, err)
			}
			if round == 0 {
				continue
			}
			testtool.Eventually(t, time.Minute, func() error {
				text, err := os.ReadFile(filepath.Join(kafka.Dir, "data", "cleaner-offset-checkpoint"))
				if err == nil && !strings.Contains(string(text), fmt.Sprintf("%s 0 %d\n", topic, roll)) {
					err = fmt.Errorf("not compacted up to %d: %s", roll, text)
				}
				return err
			})
			rules := k.rules()
			rules.Now, rules.DeletesKept = time.Now().UnixMilli(), kept
			_, err := k.l.Cleaner().Compact(context.Background(), rules)
			must(t, err)
			theirs, ours := storedRecords(t, vfs.OS(), filepath.Join(kafka.Dir, "data", topic+"-0"), roll), storedRecords(t, k.fs, k.l.files.dir, roll)
			if len(theirs) == 0 || len(theirs) > 100 {
				t.Fatalf("%s: Kafka keeps %d records", topic, len(theirs))
			}
			if !maps.Equal(theirs, ours) {
				t.Errorf("%s, compaction %d up to %d:\nKafka keeps %v\nwe keep     %v", topic, round, roll, sorted(theirs), sorted(ours))
			}
		}
	}
}

func sorted(m map[id.Offset]storedRecord) (out []string) {
	for _, at := range slices.SortedFunc(maps.Keys(m), cmp.Compare) {
		out = append(out, fmt.Sprint(at, m[at]))
	}
	return out
}

// random makes a batch of several records.
func (k *keyedLog) random(timestamp int64) []byte {
	h := record.PlainHeader()
	h.Codec = record.Codec(k.rng.IntN(5))
	recs := make([]record.Record, 1+k.rng.IntN(5))
	for i := range recs {
		recs[i] = record.Record{Offset: id.Offset(i), Timestamp: timestamp, Key: fmt.Append(nil, "key", k.rng.IntN(20)), Value: fmt.Append(nil, "value", k.rng.IntN(1000))}
		switch k.rng.IntN(6) {
		case 0:
			recs[i].Value = nil
		case 1:
			recs[i].Value = []byte{}
		case 2:
			recs[i].SetHeaders([]record.Header{{Key: "a", Value: []byte("b")}, {Key: "none"}})
		}
	}
	b, err := k.codecs.Build(nil, h, recs)
	must(k.t, err)
	return b
}

// produceTo sends a batch as it is.
func produceTo(t *testing.T, client *kgo.Client, topic string, batch []byte) {
	t.Helper()
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10_000
	if record.Batch(batch).IsTransactional() {
		req.TransactionID = new("any")
	}
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = batch
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{p}}}
	resp, err := req.RequestWith(t.Context(), client)
	must(t, err)
	must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}
