package clients

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// segmentBytes is large enough for barnabas to send segments with sendfile.
const segmentBytes = 80_000

// shape is a way to fill a log.
type shape struct {
	name string
	// codec compresses some or all of the batches.
	codec kgo.CompressionCodec
	// needsV2 is set if the shape has producer IDs, which older message formats lack.
	needsV2 bool
	write   func(*testLog)
	// compact has the log compacted after it is written.
	compact bool
}

var plain, gzipCodec = kgo.NoCompression(), kgo.GzipCompression()

var shapes = []shape{
	{name: "compacted", codec: plain, write: writeUpdates, compact: true},
	{name: "compacted-gzip", codec: gzipCodec, write: writeUpdates, compact: true},
	{name: "thinned", codec: plain, write: writeSupersededTails, compact: true},
	{name: "thinned-gzip", codec: gzipCodec, write: writeSupersededTails, compact: true},
	{name: "emptied", codec: plain, needsV2: true, write: writeWithManyProducers, compact: true},
	{name: "aborted", codec: plain, needsV2: true, write: transactions(1)},
	{name: "overlapping", codec: plain, needsV2: true, write: transactions(3)},
	{name: "compacted-aborted", codec: plain, needsV2: true, write: transactions(3), compact: true},
	{name: "expiring", codec: plain, needsV2: true, write: writeExpiring},
	{name: "expired", codec: plain, needsV2: true, write: writeExpired},
	{name: "trimmed", codec: plain, write: writeAndTrim},
	{name: "trimmed-gzip", codec: gzipCodec, write: writeAndTrim},
}

// Tests damage the files of these shapes.
var (
	withGap      = shape{name: "gap", codec: plain, write: writeUnique}
	withEmptyEnd = shape{name: "empty-end", codec: plain, write: writeUnique}
)

// entry is a record that a log holds.
type entry struct {
	*kgo.Record
	aborted bool
}

// testLog is a topic with one partition. Its entries come from what was written, never from a read.
type testLog struct {
	t       *testing.T
	topic   string
	shape   shape
	brokers []string // where it is written
	admin   *kadm.Client
	random  *rand.Rand
	entries []entry
	keys    int // unique keys so far
}

type topicCreator func(topic string, config map[string]*string)

// build creates a topic for each shape, with the prefix before its name.
func build(t *testing.T, seed uint64, brokers []string, prefix string, all []shape, create topicCreator) (logs []*testLog) {
	admin := kadm.NewClient(harness.Client(t, brokers))
	for _, s := range all {
		l := &testLog{t: t, topic: prefix + s.name, shape: s, brokers: brokers, admin: admin, random: rand.New(rand.NewPCG(seed, 2))}
		create(l.topic, map[string]*string{"segment.bytes": new(fmt.Sprint(segmentBytes)), "retention.ms": new("-1")})
		s.write(l)
		if s.compact {
			l.compact()
		}
		logs = append(logs, l)
	}
	for _, l := range logs {
		if l.shape.compact {
			l.awaitCompaction()
		}
	}
	return logs
}

// plainTopics creates topics with one replica.
func plainTopics(t *testing.T, brokers []string) topicCreator {
	return func(topic string, config map[string]*string) {
		harness.CreateTopic(t, brokers, topic, 1, 1, config)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *testLog) producer(opts ...kgo.Opt) *kgo.Client {
	base := []kgo.Opt{kgo.DefaultProduceTopic(l.topic), kgo.ManualFlushing(), kgo.ProducerBatchCompression(plain)}
	return harness.Client(l.t, l.brokers, append(base, opts...)...)
}

// anonymous returns a producer without an ID, whose batches compaction may remove entirely.
func (l *testLog) anonymous(codec kgo.CompressionCodec) *kgo.Client {
	return l.producer(kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(codec))
}

// records returns n records, each of which has one of three recurring keys with the given probability.
func (l *testLog) records(n int, recurring float64) (out []*kgo.Record) {
	for range n {
		l.keys++
		key := fmt.Sprint("key", l.keys)
		if l.random.Float64() < recurring {
			key = fmt.Sprint("busy", l.random.IntN(3))
		}
		value := []byte(l.topic)
		for len(value) < 1000 {
			value = fmt.Appendf(value, "%x", l.random.Uint64())
		}
		out = append(out, &kgo.Record{Key: []byte(key), Value: value})
	}
	return out
}

// send writes one batch.
func (l *testLog) send(producer *kgo.Client, records []*kgo.Record) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), fixture.StepTimeout)
	defer cancel()
	sent := kgo.AbortingFirstErrPromise(producer)
	for _, r := range records {
		producer.Produce(ctx, r, sent.Promise())
		l.entries = append(l.entries, entry{Record: r})
	}
	must(l.t, producer.Flush(ctx))
	must(l.t, sent.Err())
}

// sendUpdates writes batches of which compaction keeps all, some or no records.
func (l *testLog) sendUpdates(batches int) {
	producers := []*kgo.Client{l.anonymous(plain), l.anonymous(l.shape.codec)}
	for range batches {
		records := l.records(1+l.random.IntN(5), []float64{0, 0.5, 1}[l.random.IntN(3)])
		if l.random.IntN(10) == 0 {
			records[0].Value = nil
		}
		l.send(producers[l.random.IntN(2)], records)
	}
}

// writeUpdates ends some segments with a batch whose records are all superseded. 75 records fill most of a segment.
func writeUpdates(l *testLog) {
	producer := l.anonymous(plain)
	for range 3 {
		l.sendUpdates(25)
		l.send(producer, l.records(70, 0))
		l.send(producer, l.records(5, 1))
		l.send(producer, l.records(10, 0))
	}
	l.send(producer, l.records(20, 1))
}

// writeSupersededTails ends each segment with a batch that keeps only its first records.
func writeSupersededTails(l *testLog) {
	filler, producer := l.anonymous(plain), l.anonymous(l.shape.codec)
	for range 4 {
		l.send(filler, l.records(70, 0))
		l.send(producer, append(l.records(2, 0), l.records(3, 1)...))
	}
	l.send(filler, l.records(20, 1))
}

// writeWithManyProducers leaves consecutive empty batches, because compaction keeps each producer's last one.
func writeWithManyProducers(l *testLog) {
	for range 3 {
		l.sendUpdates(30)
		for range 3 {
			l.send(l.producer(), l.records(2, 1))
		}
	}
	l.send(l.anonymous(plain), l.records(20, 1))
}

func transactions(producers int) func(*testLog) {
	return func(l *testLog) { writeTransactions(l, producers) }
}

// writeTransactions overlaps the transactions of n producers. The log ends with an aborted one.
func writeTransactions(l *testLog, n int) {
	producers := make([]*kgo.Client, n)
	for i := range producers {
		producers[i] = l.producer(kgo.TransactionalID(fmt.Sprint(l.topic, i)), kgo.TransactionTimeout(10*time.Minute))
	}
	open := make([][]*kgo.Record, len(producers))
	write := func(i int) {
		if open[i] == nil {
			must(l.t, producers[i].BeginTransaction())
		}
		records := l.records(1+l.random.IntN(6), 0.2)
		l.send(producers[i], records)
		open[i] = append(open[i], records...)
	}
	end := func(i int, commit bool) {
		l.endTransaction(producers[i], open[i], commit)
		open[i] = nil
	}
	for i := range producers {
		write(i)
	}
	for i := range slices.Backward(producers) { // nested, so that the markers are in the opposite order
		end(i, false)
	}
	for range 100 {
		i := l.random.IntN(len(producers))
		write(i)
		if l.random.IntN(4) == 0 {
			end(i, l.random.IntN(3) > 0)
		}
	}
	for i := range producers {
		write(i)
		end(i, i < n-1)
	}
	l.end()
}

func (l *testLog) endTransaction(producer *kgo.Client, records []*kgo.Record, commit bool) {
	must(l.t, producer.EndTransaction(l.t.Context(), kgo.TransactionEndTry(commit)))
	for i := range l.entries {
		if slices.Contains(records, l.entries[i].Record) {
			l.entries[i].aborted = !commit
		}
	}
}

// writeExpiring leaves tombstones and markers with a delete horizon (KIP-534), which Kafka before 3.1 never
// writes. It is so far ahead that their timestamp deltas need more than 32 bits.
func writeExpiring(l *testLog) {
	writeDeletes(l, 365*24*time.Hour)
	l.compactThrice()
}

// writeExpired leaves emptied markers, and batches that have lost some or all of their records as tombstones.
func writeExpired(l *testLog) {
	writeDeletes(l, 0)
	l.expireDeletes()
}

// expireDeletes removes the tombstones and unneeded markers of a log whose delete.retention.ms is 0.
func (l *testLog) expireDeletes() {
	l.compactThrice()
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return e.Value == nil })
	l.awaitCompaction()
}

// compactThrice is enough to remove a marker. The first compaction removes its transaction's records, the second
// starts its retention period, and the third removes it if that is over.
func (l *testLog) compactThrice() {
	for range 3 {
		l.send(l.anonymous(plain), l.records(20, 1))
		l.compact()
		l.awaitRemoval(func(r *kgo.Record) bool { return r.Value != nil })
	}
}

// writeDeletes ends segments with tombstones, and with the markers of transactions whose records are all aborted or
// superseded.
func writeDeletes(l *testLog, retention time.Duration) {
	l.configure(map[string]string{"delete.retention.ms": fmt.Sprint(retention.Milliseconds())})
	filler := l.anonymous(plain)
	for _, tombstones := range []int{1, 3} {
		l.send(filler, l.records(70, 0))
		records := l.records(3, 0)
		for _, r := range records[:tombstones] {
			r.Value = nil
		}
		l.send(filler, records)
	}
	producer := l.producer(kgo.TransactionalID(l.topic), kgo.TransactionTimeout(10*time.Minute))
	for _, commit := range []bool{true, false, true} {
		l.send(filler, l.records(70, 0))
		must(l.t, producer.BeginTransaction())
		records := l.records(2, 1)
		l.send(producer, records)
		l.endTransaction(producer, records, commit)
		l.end()
	}
}

func writeUnique(l *testLog) {
	producer := l.anonymous(l.shape.codec)
	for range 60 {
		l.send(producer, l.records(10, 0))
	}
}

// writeAndTrim moves the log start offset into a batch of the second segment or a later one.
func writeAndTrim(l *testLog) {
	writeUnique(l)
	const start = 154
	var offsets kadm.Offsets
	offsets.AddOffset(l.topic, 0, start, -1)
	deleted, err := l.admin.DeleteRecords(l.t.Context(), offsets)
	must(l.t, errors.Join(err, deleted.Error()))
	l.drop(0, start-1)
}

// drop notes that the offsets from first to last are gone.
func (l *testLog) drop(first, last int64) {
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return first <= e.Offset && e.Offset <= last })
}

// compact turns compaction on, after moving all that it may remove out of the active segment.
func (l *testLog) compact() {
	producer := l.anonymous(plain)
	for range 2 {
		l.send(producer, l.records(45, 0))
	}
	l.configure(map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"})
	newest := map[string]int64{}
	for _, e := range l.entries {
		if !e.aborted {
			newest[string(e.Key)] = e.Offset
		}
	}
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return e.aborted || newest[string(e.Key)] != e.Offset })
}

// configure adds to the topic's settings. Kafka 1.1.1 can only replace them all.
func (l *testLog) configure(settings map[string]string) {
	l.t.Helper()
	described, err := l.admin.DescribeTopicConfigs(l.t.Context(), l.topic)
	must(l.t, err)
	all := map[string]string{}
	for _, c := range described[0].Configs {
		if strings.Contains(c.Source.String(), "TOPIC") {
			all[c.Key] = c.MaybeValue()
		}
	}
	maps.Copy(all, settings)
	var state []kadm.AlterConfig
	for name, value := range all {
		state = append(state, kadm.AlterConfig{Name: name, Value: &value})
	}
	altered, err := l.admin.AlterTopicConfigsState(l.t.Context(), state, l.topic)
	must(l.t, err)
	if altered[0].Err != nil {
		l.t.Fatalf("configure %s: %v: %s", l.topic, altered[0].Err, altered[0].ErrMessage)
	}
}

// awaitCompaction waits until the log holds no more records than its entries.
func (l *testLog) awaitCompaction() { l.awaitRemoval(func(*kgo.Record) bool { return true }) }

// awaitRemoval is awaitCompaction for only the records that count.
func (l *testLog) awaitRemoval(counts func(*kgo.Record) bool) {
	last := l.entries[len(l.entries)-1].Offset
	want := len(slices.DeleteFunc(slices.Clone(l.entries), func(e entry) bool { return !counts(e.Record) }))
	testtool.Eventually(l.t, fixture.StepTimeout, func() error {
		ctx, cancel := context.WithTimeout(l.t.Context(), fixture.StepTimeout)
		defer cancel()
		consumer := harness.Client(l.t, l.brokers, kgo.ConsumeTopics(l.topic))
		defer consumer.Close()
		var records []*kgo.Record
		for len(records) == 0 || records[len(records)-1].Offset < last {
			fetches := consumer.PollFetches(ctx)
			if fetches.Err() != nil {
				return fetches.Err()
			}
			records = append(records, fetches.Records()...)
		}
		records = slices.DeleteFunc(records, func(r *kgo.Record) bool { return !counts(r) })
		if len(records) > want {
			return fmt.Errorf("%s has %d records, want %d", l.topic, len(records), want)
		}
		return nil
	})
}

// end returns the log end offset, once all transaction markers are written.
func (l *testLog) end() (end int64) {
	l.t.Helper()
	fixture.Retry(l.t, func(ctx context.Context) error {
		stable, errStable := l.admin.ListCommittedOffsets(ctx, l.topic)
		ends, errEnds := l.admin.ListEndOffsets(ctx, l.topic)
		err := errors.Join(errStable, errEnds, stable.Error(), ends.Error())
		end = ends[l.topic][0].Offset
		if err == nil && stable[l.topic][0].Offset != end {
			return fmt.Errorf("%s has an open transaction", l.topic)
		}
		return err
	})
	return end
}

// line is what a client prints for a record, after the topic.
func line(r *kgo.Record) string {
	if r.Value == nil {
		return fmt.Sprintf("%d %s NULL", r.Offset, r.Key)
	}
	return fmt.Sprintf("%d %s %s", r.Offset, r.Key, r.Value)
}

// lines returns what a consumer should get.
func (l *testLog) lines(committed bool) (lines []string) {
	for _, e := range l.entries {
		if !e.aborted || !committed {
			lines = append(lines, line(e.Record))
		}
	}
	return lines
}

// start returns the log start offset.
func (l *testLog) start() int64 {
	l.t.Helper()
	starts, err := l.admin.ListStartOffsets(l.t.Context(), l.topic)
	must(l.t, errors.Join(err, starts.Error()))
	return starts[l.topic][0].Offset
}
