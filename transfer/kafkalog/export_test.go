package kafkalog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// These tests write a Kafka log with a fakeBroker, import it (finish), export it again and read the
// result.

// export returns the partition directory that it wrote, after a dry run and a repetition with the
// same result.
func (k *fakeBroker) export(format Format, leader *Position) (string, Exported) {
	t, dir := k.t, filepath.Join(k.t.TempDir(), "kafka")
	defer unchanged(t, k.Source)()
	replicas := []ExportReplica{{Topic: "events", TopicID: eventsID, Path: k.imported(), Format: format, Leader: leader}}
	planned, err := Export(t.Context(), dir, replicas, nil, ExportOptions{DryRun: true})
	check(t, err)
	if _, err := os.Stat(dir); err == nil {
		t.Error("a dry run created the directory")
	}
	for range 2 {
		if done, err := Export(t.Context(), dir, replicas, nil, ExportOptions{}); err != nil || !slices.Equal(done, planned) {
			t.Fatalf("exported %+v, planned %+v: %v", done, planned, err)
		}
	}
	return filepath.Join(dir, "events-0"), planned[0]
}

func TestExportFormats(t *testing.T) {
	k := newBroker(t, 2)
	k.produceTransactions()
	k.header.Codec = record.Zstd
	k.produce(1)
	k.roll()
	k.checkpoint(logStartFile, 1)
	k.finish()
	all, committed := []id.Offset{1, 2, 3, 4, 5, 9, 10, 12, 13, 14, 15}, []id.Offset{1, 4, 5, 14, 15}
	v1 := Losses{Headers: 5, ProducerIDs: 2, AbortedRecords: 4, UndecidedRecords: 2, Recompressed: 2}
	v0 := v1
	v0.Timestamps = 5
	for _, c := range []struct {
		release, messageFormat string
		offsets                []id.Offset
		codec                  record.Codec
		losses                 Losses
	}{
		{"3.9.1", "0.10.0", all, record.Zstd, Losses{}},
		{"1.1.1", "", all, record.Gzip, Losses{Recompressed: 2}},
		{"2.8.2", "0.10.0-IV1", committed, record.Gzip, v1},
		{"0.9.0.1", "", committed, record.Gzip, v0},
		{"0.8.2.2", "", committed, record.None, v0},
	} {
		format, err := FormatFor(c.release, c.messageFormat, true)
		check(t, err)
		dir, result := k.export(format, nil)
		var offsets []id.Offset
		var codec record.Codec
		check(t, new(Bookmark).ReadRecords(t.Context(), dir, 0, func(b record.Batch, r *record.Record) error {
			if !b.IsControl() {
				offsets, codec = append(offsets, r.Offset), b.Codec()
			}
			return nil
		}))
		if !slices.Equal(offsets, c.offsets) || codec != c.codec || result.Losses != c.losses || result.End != 16 || (result.WrittenBytes == 0) != (codec == record.Zstd) {
			t.Errorf("%s: offsets %v, %v, %+v", c.release, offsets, codec, result)
		}
	}
}

func TestExportStopsAtDivergence(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(5)
	k.roll()
	k.header.LeaderEpoch = 6
	k.produce(5)
	k.finish()
	own, err := ReadStoppedLog(k.imported())
	check(t, err)
	for want, leader := range map[int]Position{
		20: own.Position,
		6:  {End: 30, Epochs: []log.EpochStart{{Epoch: 5}, {Epoch: 7, Start: 6}}},
		0:  {End: 30, Epochs: []log.EpochStart{{Epoch: 7}}},
	} {
		dir, _ := k.export(Format{Magic: 2}, &leader)
		sameRecords(t, readKafka(t, dir), k.records()[:want])
	}
}

func TestExportGeneratedLog(t *testing.T) {
	k := newBroker(t, 2)
	records := slices.Repeat([]record.Record{{Key: []byte("k"), Value: make([]byte, 40<<10)}}, 5)
	batches := []GeneratedBatch{{Records: records}, {Records: records[:1], Transactional: true, ProducerID: 3, ProducerEpoch: 2}}
	_, err := Export(t.Context(), k.Source, nil, []GeneratedLog{{Topic: "events", Format: Format{Magic: 2}, Batches: batches}}, ExportOptions{})
	check(t, err)
	if s, _ := k.finish(); s.End != 6 || s.HighWatermark != 6 || !slices.Equal(s.Open, []log.OpenTransaction{{ProducerID: 3, Epoch: 2, First: 5}}) {
		t.Errorf("summary %+v", s)
	}
}

func TestDryRunDuringRetention(t *testing.T) {
	k := newBroker(t, 2)
	for range 3 {
		k.produce(1)
		k.roll()
	}
	k.finish()
	l := openLog(t, k.imported())
	options := ExportOptions{DryRun: true, Progress: func(_, _ int64) {
		if err := l.Retention().SetLogStart(4, 0); err != nil {
			t.Error(err)
		}
	}}
	results, err := Export(t.Context(), t.TempDir(), []ExportReplica{{Path: k.imported(), Format: Format{Magic: 2}}}, nil, options)
	if err != nil || results[0].Start != 4 {
		t.Errorf("got %+v, %v", results, err)
	}
}

// A follower that is empty, behind or diverged must export the same records as its leader.
func TestExportCompletesAFollower(t *testing.T) {
	steps := []func(*fakeBroker){
		func(k *fakeBroker) { k.produce(2) },
		func(k *fakeBroker) { k.roll(); k.produceInTransaction(1, 0); k.produceInTransaction(2, 0) },
		func(k *fakeBroker) { k.endTransaction(1, false); k.roll(); k.endTransaction(2, true) },
		func(k *fakeBroker) { k.header.LeaderEpoch = 9; k.produceInTransaction(3, 0); k.produce(1) },
	}
	for _, start := range []id.Offset{0, 5} {
		build := func(n int, last func(*fakeBroker)) *fakeBroker {
			k := newBroker(t, 2)
			for _, step := range steps[:n] {
				step(k)
			}
			last(k)
			k.finish()
			return k
		}
		leader := build(len(steps), func(k *fakeBroker) { k.checkpoint(logStartFile, start) })
		paths := []string{""}
		for n := range len(steps) + 1 {
			diverge := func(k *fakeBroker) { k.header.LeaderEpoch++; k.value = "diverged"; k.produce(9) }
			paths = append(paths, build(n, func(*fakeBroker) {}).imported(), build(n, diverge).imported())
		}
		leader.expectEqualExports(paths, Format{Magic: 0})
		leader.expectEqualExports(paths, Format{Magic: 2})
	}
	large := newBroker(t, 2)
	large.value = strings.Repeat("x", chunkBytes/4)
	large.produce(3)
	large.finish()
	large.expectEqualExports([]string{""}, Format{Magic: 2})
}

// expectEqualExports exports the logs at paths as followers of k.
func (k *fakeBroker) expectEqualExports(paths []string, format Format) {
	t := k.t
	wantDir, want := k.export(format, nil)
	leader, err := ReadStoppedLog(k.imported())
	check(t, err)
	for i, path := range paths {
		dir := t.TempDir()
		got, err := Export(t.Context(), dir, []ExportReplica{{Topic: "events", Path: path, Format: format, Leader: &leader.Position,
			Fetch: func(_ context.Context, from Place) (Chunk, error) { return leader.Chunk(from) }}}, nil, ExportOptions{})
		if err != nil || got[0].Start != want.Start || got[0].End != want.End {
			t.Fatalf("follower %d: got %+v, want %+v: %v", i, got, want, err)
		}
		sameRecords(t, readKafka(t, filepath.Join(dir, "events-0")), readKafka(t, wantDir))
	}
}

// The leader verifies a Chunk when it reads it, so only the follower can notice a later change.
func TestExportRejectsAFetchedBatchThatIsCorrupt(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.finish()
	leader, err := ReadStoppedLog(k.imported())
	check(t, err)
	fetch := func(_ context.Context, from Place) (Chunk, error) {
		c, err := leader.Chunk(from)
		if len(c.Batches) > 0 {
			c.Batches[len(c.Batches)-2] ^= 1 // in the value of the last record
		}
		return c, err
	}
	for _, format := range []Format{{Magic: 0}, {Magic: 2}} {
		follower := ExportReplica{Topic: "events", Format: format, Leader: &leader.Position, Fetch: fetch}
		_, err := Export(t.Context(), t.TempDir(), []ExportReplica{follower}, nil, ExportOptions{})
		if !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("format v%d: got %v, want %v", format.Magic, err, record.ErrCorrupt)
		}
	}
}

func TestExportLeavesOutATornTailButFailsAtCorruption(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.finish()
	path := filepath.Join(k.imported(), segmentName(k.active().base, ".log"))
	check(t, os.WriteFile(path, append(k.active().bytes(), "torn"...), 0o640))
	dir, _ := k.export(Format{Magic: 2}, nil)
	sameRecords(t, readKafka(t, dir), k.records())

	sealed := k.segments[0].bytes()
	sealed[len(sealed)-1] ^= 1
	check(t, os.WriteFile(k.path(k.segments[0]), sealed, 0o640)) // the import links this file
	batches := 0
	options := ExportOptions{DryRun: true, Progress: func(_, _ int64) { batches++ }}
	_, err := Export(t.Context(), dir, []ExportReplica{{Path: k.imported(), Format: Format{Magic: 2}}}, nil, options)
	if err == nil || batches != 3 { // no file has changed, so there is one attempt
		t.Errorf("got %v after %d batches", err, batches)
	}
}

func TestReplicaThatStaysKeepsItsCheckpoints(t *testing.T) {
	k := newBroker(t, 2)
	k.checkpoint(logStartFile, 7)
	dir := t.TempDir()
	staying := []string{k.dir(), filepath.Join(k.Source, "notes")}
	_, err := Export(t.Context(), dir, nil, nil, ExportOptions{Staying: staying})
	check(t, err)
	starts, err := readOffsets(filepath.Join(dir, logStartFile))
	if err != nil || len(starts) != 1 || starts[events] != 7 {
		t.Errorf("got %v, %v", starts, err)
	}
}

// Such a log seems to be empty, and its followers would be truncated to match it.
func TestExportFailsIfCorruptionHidesAllRecords(t *testing.T) {
	for name, c := range map[string]struct {
		batches  int // of two records each
		start    id.Offset
		position int64
		crashed  bool // so the log does not show how far it was synced
		want     error
	}{
		"the only batch":                        {1, 0, 100, false, record.ErrCorrupt},
		"the first batch":                       {3, 0, 100, false, record.ErrCorrupt},
		"the first batch, after a crash":        {3, 0, 100, true, record.ErrCorrupt},
		"a partly deleted batch":                {1, 1, 100, false, record.ErrCorrupt},
		"a deleted batch before others":         {3, 4, 100, false, record.ErrCorrupt},
		"a deleted header before other batches": {3, 4, 6, false, record.ErrCorrupt},
		"a deleted batch of an empty log":       {3, 6, 100, false, nil},
		"a deleted header of an empty log":      {3, 6, 6, false, nil},
	} {
		l := newLiveLog(t, 2)
		l.produce(c.batches + 1) // the extra batch keeps the segment from being deleted
		check(t, l.Retention().SetLogStart(c.start, l.now))
		l.truncate(id.Offset(2 * c.batches))
		if c.crashed {
			check(t, l.Abandon())
		} else {
			check(t, l.Close())
		}
		f, err := os.OpenFile(filepath.Join(l.replica.Path, segmentName(0, ".log")), os.O_WRONLY, 0)
		check(t, err)
		_, err = f.WriteAt([]byte("damage"), c.position)
		check(t, errors.Join(err, f.Close()))
		results, err := Export(t.Context(), t.TempDir(), []ExportReplica{l.replica}, nil, ExportOptions{})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %+v, %v", name, results, err)
		}
	}
}
