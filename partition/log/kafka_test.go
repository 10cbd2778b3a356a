package log

import (
	"bytes"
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

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// kafka-dump-log validates our batches, records and indexes, before and after compaction.
//
// The tool of 1.1.1 reports index mismatches, because entries held a batch's first offset until 1.1
// and hold its last since 2.0, as ours do. Brokers accept both.
func TestKafkaReadsOurLogs(t *testing.T) {
	testtool.Need(t, testtool.Kafka44)
	dir := filepath.Join(t.TempDir(), "t-0")
	l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: 60_000, TopicID: id.TopicID{1, 2, 3}}, now)
	must(t, err)
	records := 0
	for i := range 400 {
		recs := make([]record.Record, 1+i%7)
		for j := range recs {
			recs[j] = record.Record{Offset: id.Offset(j), Timestamp: now + int64(i*37%101), Key: fmt.Append(nil, (i+j)%300), Value: bytes.Repeat([]byte{byte(i)}, 40+i%300)}
		}
		records += len(recs)
		h := record.PlainHeader()
		h.Codec = record.Codec(i % 5)
		if i%3 == 0 { // only one producer: the tool complains about the timestamp of emptied batches
			h.ProducerID, h.ProducerEpoch, h.BaseSequence = 1, int16(i), 0
		}
		b, err := record.NewCodecs(0).Build(nil, h, recs)
		must(t, err)
		_, err = l.AppendAsLeader(b, id.LeaderEpoch(i/100), now)
		must(t, err)
	}
	must(t, l.Close())
	checkWithKafkaDump(t, dir, 400, records)

	l, _, err = Open(vfs.OS(), dir, Config{SegmentBytes: 60_000, TopicID: id.TopicID{1, 2, 3}}, now)
	must(t, err)
	must(t, l.Roll(now))
	_, err = l.Compact(t.Context(), CompactRules{UpTo: All, Now: now, DeletesKept: 1000, MemoryBytes: 1 << 20, DeletesTo: All})
	must(t, err)
	must(t, l.Close())
	batches := 0
	_, err = Inspect(vfs.OS(), dir, func(id.Offset, int64, record.Batch) error { batches++; return nil })
	must(t, err)
	checkWithKafkaDump(t, dir, batches, 300)
}

// checkWithKafkaDump runs kafka-dump-log, checks its counts and returns its transaction index
// lines.
func checkWithKafkaDump(t *testing.T, dir string, batches, records int) (aborted []string) {
	t.Helper()
	var files []string
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
		found, err := filepath.Glob(filepath.Join(dir, "*"+suffix))
		must(t, err)
		files = append(files, found...)
	}
	cmd := testtool.JavaCommand(t.Context(), t, testtool.Kafka44, "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--files", strings.Join(files, ","))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	gotBatches, gotRecords, faults := 0, 0, ""
	for line := range strings.Lines(string(out)) {
		switch {
		case strings.HasPrefix(line, "baseOffset: ") && strings.Contains(line, "isvalid: true"):
			gotBatches++
		case strings.HasPrefix(line, "| offset: "):
			gotRecords++
		case strings.HasPrefix(line, "version: 0 producerId: "):
			aborted = append(aborted, strings.TrimSpace(line))
		case strings.HasPrefix(line, "Dumping "), strings.HasPrefix(line, "Log starting offset: "), strings.HasPrefix(line, "offset: "),
			strings.HasPrefix(line, "timestamp: "), strings.HasSuffix(line, " is empty.\n"):
		case strings.HasPrefix(line, "Non-consecutive offsets"), strings.Contains(line, " is followed by "): // holes, and the first offset of a segment
		default:
			faults += line
		}
	}
	if gotBatches != batches || gotRecords != records || faults != "" {
		t.Errorf("Kafka reads %d batches and %d records, want %d and %d; it finds: %s", gotBatches, gotRecords, batches, records, faults)
	}
	return aborted
}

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
		setting := func(v any) *string { return kadm.StringPtr(fmt.Sprint(v)) }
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
			_, err := k.l.Compact(context.Background(), rules)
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
		req.TransactionID = kmsg.StringPtr("any")
	}
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = batch
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{p}}}
	resp, err := req.RequestWith(t.Context(), client)
	must(t, err)
	must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}
