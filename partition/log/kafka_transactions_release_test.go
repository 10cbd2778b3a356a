//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package log

import (
	"context"
	"fmt"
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

// kafkaPair is a partition in Apache Kafka and a local log with the same batches.
type kafkaPair struct {
	*keyedLog
	kafka  *reference.Server
	client *kgo.Client
	topic  string
	clock  int64 // record timestamp; advancing it by more than segment.ms rolls a segment
	open   map[int64]bool
}

const rollsAfter = 5000 // segment.ms

// transact writes a batch for one of three producers, or ends its transaction with or without an
// epoch bump.
func (k *kafkaPair) transact() {
	pid := 100 + int64(k.rng.IntN(3))
	if k.open[pid] && k.rng.IntN(3) == 0 {
		k.end(pid)
		return
	}
	h := record.PlainHeader()
	h.Codec = record.Codec(k.rng.IntN(5))
	if k.rng.IntN(5) > 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = pid, k.epoch[pid], k.seq[pid], true
		k.open[pid] = true
	}
	recs := make([]record.Record, 1+k.rng.IntN(4))
	k.seq[h.ProducerID] += int32(len(recs))
	for i := range recs {
		recs[i] = record.Record{Offset: id.Offset(i), Timestamp: k.clock, Key: fmt.Append(nil, "key", k.rng.IntN(15)), Value: fmt.Append(nil, "value", k.rng.IntN(1000))}
		if k.rng.IntN(6) == 0 {
			recs[i].Value = nil
		}
	}
	b, err := k.codecs.Build(nil, h, recs)
	must(k.t, err)
	produceTo(k.t, k.client, k.topic, b)
}

func (k *kafkaPair) end(pid int64) {
	if k.rng.IntN(2) == 0 {
		k.epoch[pid]++
		k.seq[pid] = 0
	}
	delete(k.open, pid)
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch, m.Committed = pid, k.epoch[pid], k.rng.IntN(2) == 0
	m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: k.topic, Partitions: []int32{0}}}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = append(req.Markers, m)
	resp, err := req.RequestWith(k.t.Context(), k.client)
	must(k.t, err)
	must(k.t, kerr.ErrorForCode(resp.Markers[0].Topics[0].Partitions[0].ErrorCode))
}

func (k *kafkaPair) dir() string { return filepath.Join(k.kafka.Dir, "data", k.topic+"-0") }

// copy appends Kafka's new batches with the same segment boundaries, and returns the last base
// offset.
func (k *kafkaPair) copy() (last id.Offset) {
	bases, err := offsetsOf(vfs.OS(), k.dir(), logSuffix)
	must(k.t, err)
	for _, base := range bases {
		data, err := vfs.ReadFile(vfs.OS(), segmentPath(k.dir(), base, logSuffix))
		must(k.t, err)
		if base >= k.l.LogEnd() {
			must(k.t, k.l.Roll(now))
		} else if LastOffset(data) < k.l.LogEnd() {
			continue
		}
		for len(data) > 0 {
			var b record.Batch
			b, data, err = record.Next(data)
			must(k.t, err)
			if b.BaseOffset() >= k.l.LogEnd() {
				_, err := k.l.AppendAsFollower(b, now)
				must(k.t, err)
			}
		}
	}
	return bases[len(bases)-1]
}

// describeSegments lists the batches below an offset, and all aborted transactions.
func describeSegments(t *testing.T, fsys vfs.FS, dir string, below id.Offset) (out []string) {
	t.Helper()
	bases, err := offsetsOf(fsys, dir, logSuffix)
	must(t, err)
	for _, base := range bases {
		if base >= below {
			break
		}
		data, err := vfs.ReadFile(fsys, segmentPath(dir, base, logSuffix))
		must(t, err)
		for len(data) > 0 {
			var b record.Batch
			b, data, err = record.Next(data)
			must(t, err)
			_, horizon := b.DeleteHorizon()
			out = append(out, fmt.Sprintf("%d to %d: %d records, producer %d %d %d, control %t, horizon %t", b.BaseOffset(), b.LastOffset(), b.Count(), b.ProducerID(),
				b.ProducerEpoch(), b.BaseSequence(), b.IsControl(), horizon && b.Count() > 0))
		}
	}
	for _, base := range bases {
		data, err := vfs.ReadFile(fsys, segmentPath(dir, base, txnIndexSuffix))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		list, err := decodeAllAborted(data, base)
		must(t, err)
		for _, a := range list {
			out = append(out, fmt.Sprintf("aborted: producer %d from %d to %d", a.ProducerID, a.First, a.marker))
		}
	}
	return out
}

// Repeated compactions leave the same batches, markers and transaction indexes as Apache Kafka 4.4.
func TestCompactsTransactionsAsKafkaDoes(t *testing.T) {
	kafka := reference.Kafka44(t, "log.cleaner.backoff.ms=50", "log.cleaner.threads=1", "transaction.partition.verification.enable=false")
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr), kgo.MaxVersions(kversion.V3_0_0()), kgo.RequestTimeoutOverhead(time.Minute))
	must(t, err)
	t.Cleanup(client.Close)
	seed := testtool.Seed(t)
	for _, kept := range []int64{0, 24 * time.Hour.Milliseconds()} {
		k := &kafkaPair{keyedLog: newKeyedLog(t, seed), kafka: kafka, client: client, topic: fmt.Sprint("markers-", kept), open: map[int64]bool{}}
		k.cfg.SegmentBytes = 1 << 20
		k.l, _ = open(t, k.fs, k.cfg)
		k.clock = time.Now().Add(10 * time.Minute).UnixMilli() // later than any marker, so that none begins a segment
		setting := func(v any) *string { return new(fmt.Sprint(v)) }
		admin := kadm.NewClient(client)
		const never = 1
		_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": setting("compact"), "segment.ms": setting(rollsAfter),
			"min.cleanable.dirty.ratio": setting(never), "delete.retention.ms": setting(kept)}, k.topic)
		must(t, err)
		kafka.AwaitTopic(t, k.topic)
		cleans := func(ratio float64) {
			res, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.cleanable.dirty.ratio", Value: setting(ratio)}}, k.topic)
			must(t, err)
			must(t, res[0].Err)
			kafka.AwaitMetadata(t)
		}
		for round := range 5 {
			for range 3 {
				k.clock += 2 * rollsAfter
				for range 12 {
					k.transact()
				}
			}
			for pid := range k.open {
				k.end(pid)
			}
			k.clock += 2 * rollsAfter
			k.open = map[int64]bool{}
			b, err := k.codecs.Build(nil, record.PlainHeader(), []record.Record{{Timestamp: k.clock, Key: []byte("last")}})
			must(t, err)
			produceTo(t, client, k.topic, b)
			upTo := k.copy()
			if before, ours := describeSegments(t, vfs.OS(), k.dir(), upTo), describeSegments(t, k.fs, k.l.files.dir, upTo); !slices.Equal(before, ours) {
				t.Fatalf("%s, before compaction %d:\nKafka has %s\nwe have   %s", k.topic, round, strings.Join(before, "\n"), strings.Join(ours, "\n"))
			}
			cleans(0)
			testtool.Eventually(t, time.Minute, func() error {
				text, err := os.ReadFile(filepath.Join(kafka.Dir, "data", "cleaner-offset-checkpoint"))
				if err == nil && !strings.Contains(string(text), fmt.Sprintf("%s 0 %d\n", k.topic, upTo)) {
					err = fmt.Errorf("not compacted up to %d: %s", upTo, text)
				}
				return err
			})
			cleans(never)
			rules := k.rules()
			rules.Now, rules.DeletesKept = time.Now().UnixMilli(), kept
			_, err = k.l.Cleaner().Compact(context.Background(), rules)
			must(t, err)
			if theirs, ours := describeSegments(t, vfs.OS(), k.dir(), upTo), describeSegments(t, k.fs, k.l.files.dir, upTo); !slices.Equal(theirs, ours) {
				t.Fatalf("%s, compaction %d up to %d:\nKafka keeps\n%s\nwe keep\n%s", k.topic, round, upTo, strings.Join(theirs, "\n"), strings.Join(ours, "\n"))
			}
			theirs, ours := storedRecords(t, vfs.OS(), k.dir(), upTo), storedRecords(t, k.fs, k.l.files.dir, upTo)
			if fmt.Sprint(sorted(theirs)) != fmt.Sprint(sorted(ours)) {
				t.Fatalf("%s, compaction %d:\nKafka keeps %v\nwe keep     %v", k.topic, round, sorted(theirs), sorted(ours))
			}
		}
	}
}
