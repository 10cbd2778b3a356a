package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// killedPrepare stops after some progress reports and restores the manifest, as a kill would leave it.
func (k *fakeBroker) killedPrepare(reports int) {
	path := filepath.Join(k.Target, ProgressDir, manifestFile)
	before, _ := os.ReadFile(path)
	ctx, cancel := context.WithCancel(k.t.Context())
	defer cancel()
	_, err := Prepare(ctx, []Dir{k.Dir}, Options{Progress: func(_, _ int64) {
		if reports--; reports < 0 {
			cancel()
		}
	}})
	if !errors.Is(err, context.Canceled) {
		check(k.t, err)
	}
	check(k.t, os.WriteFile(path, before, 0o640))
}

// Random appends, rolls, truncations and compactions of a fake Kafka's log are interleaved with
// complete and killed imports. The final import must match that log.
func TestImportFollowsAChangingLog(t *testing.T) {
	for seed := range uint64(28) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng, k := rand.New(rand.NewPCG(seed, 1)), newBroker(t, int8(seed%3))
			killed := false
			for step := range 60 {
				k.LinkOld = seed >= 20 && step >= 20*int(seed%2)
				sealed := len(k.segments) - 1
				switch op := rng.IntN(16); {
				case op < 3:
					k.roll()
				case op == 3:
					k.truncate(max(0, sealed-rng.IntN(2)))
					k.value = fmt.Sprint(step)
					k.header.LeaderEpoch++
				case op == 4 && sealed > 0:
					k.compact(1+rng.IntN(sealed), func(entry) bool { return rng.IntN(2) == 0 })
				case op == 5 && sealed > 1:
					k.expire()
				case op == 6:
					k.magic, k.header.Codec = int8(min(2, rng.IntN(5))), record.Codec(max(0, rng.IntN(7)-3))
				case op == 7 || op == 8:
					killed = false
					k.prepare()
				case op == 11: // the import is usually outdated
					if r := k.rehearse(); len(r.Failures) > 0 && !killed {
						t.Fatal(r.Failures)
					}
				case op == 9:
					killed = true
					k.killedPrepare(rng.IntN(6))
				case op == 10 && step%3 == 0: // an abandoned adoption
					killed = true
					k.finish()
				default:
					k.produce(1 + rng.IntN(20))
				}
			}
			summary, _ := k.finish()
			if summary.Start != k.segments[0].base || summary.End != k.end {
				t.Errorf("offsets %d to %d, want %d to %d", summary.Start, summary.End, k.segments[0].base, k.end)
			}
			_, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: summary})
			check(t, err)
			closed := log.ReadClosed(vfs.OS(), k.Target)
			defer closed.Close()
			l := closed.Open(vfs.OS(), k.imported(), log.Config{TopicID: eventsID}, 0)
			if l == nil {
				t.Fatal("the log does not open as after a clean shutdown")
			}
			sameRecords(t, readLog(t, l), k.records())
			check(t, l.Abandon())
			sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
		})
	}
}

func TestFinishWritesNothingForAnUnchangedReplica(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(50)
	k.prepare()
	defer unchanged(t, k.imported())()
	k.finish()
}

func TestFinishReadsOnlyNewBytes(t *testing.T) {
	for _, magic := range []int8{0, 1, 2} {
		k := newBroker(t, magic)
		k.produce(50)
		k.roll()
		k.produce(50)
		old, size := time.Unix(1_400_000_000, 0), int64(len(k.active().bytes()))
		check(t, os.Chtimes(k.path(k.segments[0]), old, old))
		before, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		prepared := k.prepare()
		if prepared.Replicas != 1 || (prepared.LinkedBytes == size) != (magic == 2) {
			t.Errorf("magic %d: %+v", magic, prepared)
		}
		if extra := before.NeededBytes - prepared.WrittenBytes; extra < 0 || extra > 3*segmentOverhead || !slices.Equal(before.Replicas[0].Formats, []int{int(magic)}) {
			t.Errorf("magic %d: estimated %+v for %+v", magic, before, prepared)
		}
		k.produce(10)
		after, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		if _, stats := k.finish(); stats.ReadBytes != size/5 || after.PendingBytes != size/5 {
			t.Errorf("magic %d: read %d bytes and estimated %d, want %d", magic, stats.ReadBytes, after.PendingBytes, size/5)
		}
		l := openLog(t, k.imported())
		if segments, err := l.Segments(); err != nil || segments[0].ModTime != old.UnixMilli() {
			t.Errorf("magic %d: the file time was not preserved: %+v, %v", magic, segments, err)
		}
		if at, _, err := l.TimeIndex().OffsetForTime(1211); magic > 0 && at.Offset != 211 {
			t.Errorf("magic %d: timestamp 1211 is at %+v, %v", magic, at, err)
		}
	}
}

// produceTransactions aborts offsets 2-3 and 9-10, commits 4-5 and leaves 12-13 open.
func (k *fakeBroker) produceTransactions() {
	k.produce(1)
	k.roll()
	k.produceInTransaction(1, 0)
	k.produceInTransaction(2, 0)
	k.roll()
	k.endTransaction(1, false)
	k.endTransaction(2, true)
	k.endTransaction(3, false)
	k.produceInTransaction(2, 2)
	k.prepare()
	k.endTransaction(2, false)
	k.produceInTransaction(4, 0)
}

func TestImportKeepsProducerState(t *testing.T) {
	k := newBroker(t, 2)
	k.produceTransactions()
	summary, _ := k.finish()
	if summary.MaxProducerID != 4 || summary.MaxCoordinatorEpoch != 9 || summary.LastEpoch != 5 || len(summary.Open) != 1 {
		t.Errorf("summary %+v", summary)
	}
	l := openLog(t, k.imported())
	aborted, err := l.Aborted(0, k.end)
	if !slices.Equal(aborted, []log.AbortedTransaction{{ProducerID: 1, First: 2}, {ProducerID: 2, First: 9}}) || l.FirstUnstable(k.end) != 12 {
		t.Errorf("aborted %v, last stable offset %d, %v", aborted, l.FirstUnstable(k.end), err)
	}
	entries := k.active().entries
	if retry, err := l.AppendAsLeader(entries[len(entries)-1].data, 6, 0); !retry.Duplicate || retry.Base != 12 {
		t.Errorf("a retried batch gave %+v, %v", retry, err)
	}
}

func TestImportOfIrregularLogs(t *testing.T) {
	flip := func(k *fakeBroker, s *fakeSegment) {
		data := s.bytes()
		data[len(data)/2+100] ^= 1
		check(k.t, os.WriteFile(k.path(s), data, 0o640))
	}
	for _, c := range []struct {
		name    string
		change  func(*fakeBroker)
		torn    int64
		failure string
	}{
		{name: "torn write", change: func(k *fakeBroker) { k.appendBytes(k.active().bytes()[:70]) }, torn: 70},
		{name: "preallocated", change: func(k *fakeBroker) {
			k.appendBytes(make([]byte, 9000))
			k.roll()
			k.appendBytes(make([]byte, 9000))
		}},
		{name: "offset overflow", change: func(k *fakeBroker) {
			k.end += math.MaxInt32
			k.produce(1)
			k.roll()
		}},
		{name: "gap at the end", change: func(k *fakeBroker) {
			k.roll()
			k.compact(2, func(e entry) bool { return e.base > 4 })
		}},
		{name: "interrupted compaction", change: func(k *fakeBroker) {
			k.roll()
			first, second := k.path(k.segments[0]), k.path(k.segments[1])
			k.compact(2, func(e entry) bool { return e.base%4 == 0 })
			check(k.t, errors.Join(os.Rename(first, first+".swap"), os.Rename(second+".deleted", second)))
		}},
		{name: "no segments", change: func(k *fakeBroker) { k.expire(); k.expire() }},
		{name: "corrupt sealed segment", change: func(k *fakeBroker) { flip(k, k.segments[0]) }, failure: "00.log is corrupt at byte"},
		{name: "corrupt committed record", change: func(k *fakeBroker) { flip(k, k.active()) }, failure: "08.log is corrupt at byte"},
		{name: "another topic", change: func(k *fakeBroker) { check(k.t, log.WriteMetadata(vfs.OS(), k.dir(), id.TopicID{9})) }, failure: "topic ID"},
		{name: "target in use", change: func(k *fakeBroker) {
			k.finish()
			check(k.t, os.RemoveAll(filepath.Join(k.Target, ProgressDir)))
		}, failure: "will not be overwritten"},
	} {
		for _, magic := range []int8{0, 2} {
			t.Run(fmt.Sprint(c.name, " v", magic), func(t *testing.T) {
				t.Parallel()
				k := newBroker(t, magic)
				k.produce(4)
				k.roll()
				k.produce(4)
				k.checkpoint(highWatermarkFile, k.end)
				c.change(k)
				for range 2 {
					summaries, _, err := k.tryFinish()
					if c.failure != "" {
						if err == nil || !strings.Contains(err.Error(), c.failure) {
							t.Fatalf("got %v, want %q", err, c.failure)
						}
						continue
					}
					check(t, err)
					_, err = Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: summaries[0]})
					check(t, err)
					if summaries[0].TornBytes != c.torn {
						t.Errorf("%d torn bytes, want %d", summaries[0].TornBytes, c.torn)
					}
					sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
				}
			})
		}
	}
}

func TestDeletedReplicaIsRemoved(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(1)
	k.prepare()
	check(t, os.Rename(k.dir(), k.dir()+".0123-delete"))
	_, err := Prepare(t.Context(), []Dir{k.Dir}, Options{})
	check(t, err)
	if replicas, err := ListReplicas(k.Target); err != nil || len(replicas) > 0 {
		t.Errorf("the target has %v, %v", replicas, err)
	}
}

func TestPrepareLimitsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newBroker(t, 2)
		k.produce(10)
		start := time.Now()
		_, err := Prepare(t.Context(), []Dir{k.Dir}, Options{BytesPerSecond: int64(len(k.active().bytes()) / 10)})
		if took := time.Since(start); err != nil || took.Round(time.Second) != 10*time.Second {
			t.Errorf("took %v, want 10s: %v", took, err)
		}
	})
}

func TestPrepareLetsKafkaFreeItsSegments(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(5)
	k.roll()
	expectLinked := func(step string, want bool) {
		t.Helper()
		if info, err := os.Stat(k.path(k.segments[0])); err != nil || platform.HardLinked(info) != want {
			t.Errorf("after %s, want linked=%v: %v", step, want, err)
		}
	}
	for range 2 {
		k.prepare()
		expectLinked("Prepare", false)
		k.rehearse()
		expectLinked("Rehearse", false)
		k.finish()
		expectLinked("Finish", true)
	}
}

func TestSurveyCountsSegmentsThatCannotBeLinked(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(200)
	k.roll()
	for device, copied := range map[uint64]bool{Device(k.Target): false, Device(k.Target) + 1: true} {
		s, err := (&surveyor{reader: newReader(), device: device}).replica(events, k.dir())
		if err != nil || s.Elsewhere != copied || s.NeededBytes > s.Bytes != copied {
			t.Errorf("copied=%v: %+v, %v", copied, s, err)
		}
	}
}

func TestOnlyInvalidBatchesAreExcluded(t *testing.T) {
	for _, magic := range []int8{0, 2} {
		for victim := range 6 {
			for _, at := range []int{9, 11, 40} { // in the length, and under the checksum
				k := newBroker(t, magic)
				k.header.Codec = record.Gzip
				k.produce(3)
				k.roll()
				k.produce(3)
				k.checkpoint(highWatermarkFile, k.end)
				s := k.segments[victim/3]
				e := &s.entries[victim%3]
				e.data[at] ^= 4
				e.records = nil
				check(t, os.WriteFile(k.path(s), s.bytes(), 0o640))
				k.Corrupt = []string{SegmentKey(k.path(s))}
				k.prepare()
				if r := k.rehearse(); r.Records != 10 || r.Failures != nil {
					t.Fatalf("magic %d, batch %d, byte %d: %+v", magic, victim, at, r)
				}
				if summary, stats := k.finish(); summary.End != k.end || stats.ExcludedOffsets != 2 {
					t.Fatalf("magic %d, batch %d, byte %d: ends at %d, %+v", magic, victim, at, summary.End, stats)
				}
				sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
				k.Corrupt = nil
				if _, _, err := k.tryFinish(); !isCorrupt(err) {
					t.Fatalf("after the exclusion was withdrawn: %v", err)
				}
			}
		}
	}
}

func TestSurveyFindsTheCodecs(t *testing.T) {
	for _, magic := range []int8{0, 1, 2} {
		k := newBroker(t, magic)
		for _, codec := range []record.Codec{record.Snappy, record.None, record.Gzip, record.Snappy} {
			k.header.Codec = codec
			k.produce(5)
			k.roll()
		}
		survey, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		if got := survey.Replicas[0].Codecs; !slices.Equal(got, []string{"gzip", "snappy"}) {
			t.Errorf("magic %d: %v", magic, got)
		}
	}
}
