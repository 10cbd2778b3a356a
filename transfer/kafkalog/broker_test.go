package kafkalog

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

var (
	events   = id.TopicPartition{Topic: "events"}
	eventsID = id.TopicID{7}
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func describe(offset id.Offset, timestamp int64, key, value []byte) string {
	return fmt.Sprintf("%d %d %x %x", offset, timestamp, key, value)
}

func sameRecords(t *testing.T, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("record %d is %.80s, want %.80s", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("got %d records, want %d", len(got), len(want))
	}
}

// entry is the result of one produce request.
type entry struct {
	base    id.Offset
	data    []byte
	records []string
}

type fakeSegment struct {
	base    id.Offset
	entries []entry
}

func (s *fakeSegment) bytes() (data []byte) {
	for _, e := range s.entries {
		data = append(data, e.data...)
	}
	return data
}

// fakeBroker changes the files of one replica as Kafka does.
type fakeBroker struct {
	t *testing.T
	Dir
	segments []*fakeSegment
	end      id.Offset
	codecs   *record.Codecs
	// These apply to the next records.
	magic  int8
	header record.BatchHeader
	value  string
}

func newBroker(t *testing.T, magic int8) *fakeBroker {
	source := t.TempDir()
	k := &fakeBroker{t: t, Source: source, Target: filepath.Join(source, "__barnabas-0", "data"), codecs: record.NewCodecs(0), magic: magic, header: record.PlainHeader()}
	k.header.LeaderEpoch = 5
	check(t, os.Mkdir(k.dir(), 0o750))
	k.roll()
	return k
}

func (k *fakeBroker) dir() string      { return filepath.Join(k.Source, "events-0") }
func (k *fakeBroker) imported() string { return filepath.Join(k.Target, "events-0") }
func (k *fakeBroker) path(s *fakeSegment) string {
	return filepath.Join(k.dir(), segmentName(s.base, ".log"))
}
func (k *fakeBroker) active() *fakeSegment { return k.segments[len(k.segments)-1] }

func (k *fakeBroker) roll() {
	if len(k.segments) == 0 || k.active().base < k.end {
		k.segments = append(k.segments, &fakeSegment{base: k.end})
		check(k.t, os.WriteFile(k.path(k.active()), nil, 0o640))
	}
}

func (k *fakeBroker) appendBytes(data []byte) {
	f, err := os.OpenFile(k.path(k.active()), os.O_WRONLY|os.O_APPEND, 0)
	check(k.t, err)
	_, err = f.Write(data)
	check(k.t, err)
	check(k.t, f.Close())
}

// produce appends batches of two records.
func (k *fakeBroker) produce(batches int) {
	for range batches {
		e := entry{base: k.end}
		var records []record.Record
		for range 2 {
			r := record.Record{Offset: k.end, Timestamp: 1000 + int64(k.end), Key: []byte("key"), Value: fmt.Appendf(nil, "%s%500d", k.value, k.end)}
			if k.magic == 0 {
				r.Timestamp = record.NoTimestamp
			}
			r.SetHeaders([]record.Header{{Key: "h"}})
			records, e.records = append(records, r), append(e.records, describe(r.Offset, r.Timestamp, r.Key, r.Value))
			k.end++
		}
		var err error
		e.data, err = k.codecs.Build(nil, k.header, records)
		check(k.t, err)
		if k.magic < 2 {
			down, err := k.codecs.DownConvert(nil, e.data, record.DownRules{Magic: k.magic, MaxBytes: math.MaxInt32})
			check(k.t, err)
			e.data = down.Set
		}
		k.active().entries = append(k.active().entries, e)
		k.appendBytes(e.data)
	}
}

func (k *fakeBroker) produceInTransaction(producer int64, sequence int32) {
	plain := k.header
	k.header.Transactional, k.header.ProducerID, k.header.ProducerEpoch, k.header.BaseSequence = true, producer, 0, sequence
	k.produce(1)
	k.header = plain
}

func (k *fakeBroker) endTransaction(producer int64, commit bool) {
	b, err := record.AppendMarker(nil, record.Marker{ProducerID: producer, Commit: commit, CoordinatorEpoch: 9})
	check(k.t, err)
	record.Batch(b).Assign(k.end, k.header.LeaderEpoch)
	k.active().entries = append(k.active().entries, entry{base: k.end, data: b})
	k.appendBytes(b)
	k.end++
}

// truncate removes the last entry of segment i and all later segments.
func (k *fakeBroker) truncate(i int) {
	for _, s := range k.segments[i+1:] {
		check(k.t, os.Remove(k.path(s)))
	}
	k.segments = k.segments[:i+1]
	s := k.active()
	k.end = s.base
	s.entries = s.entries[:max(0, len(s.entries)-1)]
	if n := len(s.entries); n > 0 {
		k.end = s.entries[n-1].base + 2
	}
	check(k.t, os.Truncate(k.path(s), int64(len(s.bytes()))))
}

// compact merges the first n segments into a new file. Like Kafka's cleaner, it preserves the
// modification time.
func (k *fakeBroker) compact(n int, drop func(entry) bool) {
	merged := &fakeSegment{base: k.segments[0].base}
	info, err := os.Stat(k.path(k.segments[n-1]))
	check(k.t, err)
	for _, s := range k.segments[:n] {
		merged.entries = append(merged.entries, slices.DeleteFunc(s.entries, drop)...)
		check(k.t, os.Rename(k.path(s), k.path(s)+".deleted"))
	}
	check(k.t, os.WriteFile(k.path(merged), merged.bytes(), 0o640))
	check(k.t, os.Chtimes(k.path(merged), info.ModTime(), info.ModTime()))
	k.segments = slices.Replace(k.segments, 0, n, merged)
}

func (k *fakeBroker) expire() {
	check(k.t, os.Remove(k.path(k.segments[0])))
	k.segments = k.segments[1:]
}

func (k *fakeBroker) checkpoint(file string, offset id.Offset) {
	check(k.t, os.WriteFile(filepath.Join(k.Source, file), fmt.Appendf(nil, "0\n1\nevents 0 %d\n", offset), 0o640))
}

func (k *fakeBroker) records() (all []string) {
	for _, s := range k.segments {
		for _, e := range s.entries {
			all = append(all, e.records...)
		}
	}
	return all
}

func (k *fakeBroker) prepare() Stats {
	k.t.Helper()
	defer unchanged(k.t, k.dir())()
	stats, err := Prepare(k.t.Context(), []Dir{k.Dir}, Options{TopicIDs: map[string]id.TopicID{events.Topic: eventsID}})
	check(k.t, err)
	return stats
}

func (k *fakeBroker) tryFinish() ([]Summary, Stats, error) {
	defer unchanged(k.t, k.dir())()
	return Finish(k.t.Context(), []Dir{k.Dir}, map[string]id.TopicID{"events": eventsID}, Options{})
}

func (k *fakeBroker) finish() (Summary, Stats) {
	k.t.Helper()
	summaries, stats, err := k.tryFinish()
	check(k.t, err)
	return summaries[0], stats
}

// unchanged returns a function that fails the test if the content or time of a file in dir has changed.
func unchanged(t *testing.T, dir string) func() {
	read := func() map[string]string {
		files := map[string]string{}
		check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err != nil || info.IsDir() {
				return err
			}
			data, err := os.ReadFile(path)
			files[path] = fmt.Sprint(info.ModTime(), sha256.Sum256(data))
			return err
		}))
		return files
	}
	before := read()
	return func() {
		if !maps.Equal(before, read()) {
			t.Errorf("files in %s were modified", dir)
		}
	}
}

// openLog opens an imported log, which must need no recovery.
func openLog(t *testing.T, dir string) *log.Log {
	t.Helper()
	l, found, err := log.Open(vfs.OS(), dir, log.Config{}, 0)
	check(t, err)
	t.Cleanup(func() { _ = l.Abandon() })
	if !found.Clean || found.RebuiltIndexes > 0 || len(found.Damaged) > 0 {
		t.Fatalf("%s needed recovery: %+v", dir, found)
	}
	return l
}

func readLog(t *testing.T, l *log.Log) (all []string) {
	t.Helper()
	codecs := record.NewCodecs(0)
	for next := l.LogStart(); next < l.LogEnd(); {
		data, err := l.Read(log.Fetch{Offset: next, UpTo: log.All, MinOneBatch: true})
		if len(data) == 0 {
			t.Fatalf("no batch at offset %d of %d: %v", next, l.LogEnd(), err)
		}
		b := record.Batch(data)
		check(t, eachRecord(codecs, b, func(r *record.Record) error {
			if r.Offset >= next && !b.IsControl() {
				all = append(all, describe(r.Offset, r.Timestamp, r.Key, r.Value))
			}
			return nil
		}))
		next = b.LastOffset() + 1
	}
	return all
}

func readKafka(t *testing.T, dir string) (all []string) {
	t.Helper()
	check(t, new(Bookmark).ReadRecords(t.Context(), dir, 0, func(b record.Batch, r *record.Record) error {
		if !b.IsControl() {
			all = append(all, describe(r.Offset, r.Timestamp, r.Key, r.Value))
		}
		return nil
	}))
	return all
}
