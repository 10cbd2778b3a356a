package kafkalog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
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

// newOldBroker has three sealed segments of 40 records, and an empty active one.
func newOldBroker(t *testing.T, magic int8, codec record.Codec) *fakeBroker {
	k := newBroker(t, magic)
	k.LinkOld = true
	k.header.Codec = codec
	for range 3 {
		k.produce(20)
		k.roll()
	}
	return k
}

// linkedIn counts the segments in dir that are Kafka's own files.
func (k *fakeBroker) linkedIn(dir string) (n int) {
	for _, s := range k.segments {
		original, err := os.Stat(k.path(s))
		check(k.t, err)
		other, err := os.Stat(filepath.Join(dir, original.Name()))
		if err == nil && os.SameFile(original, other) {
			n++
		}
	}
	return n
}

func (k *fakeBroker) exportBack(format Format) string {
	dir := k.t.TempDir()
	replica := ExportReplica{Topic: "events", Path: k.imported(), Adopted: k.dir(), Format: format}
	_, err := Export(k.t.Context(), dir, []ExportReplica{replica}, nil, ExportOptions{})
	check(k.t, err)
	return filepath.Join(dir, "events-0")
}

// excerpts reads a log as a backup does.
func excerpts(t *testing.T, l *log.Log) (all []byte) {
	for next := l.LogStart(); next < l.LogEnd(); next = log.LastOffset(all) + 1 {
		e, err := l.ReadExcerpt(log.Fetch{Offset: next, UpTo: log.All, MaxBytes: 5000, MinOneBatch: true})
		check(t, err)
		all = append(all, e.Batches...)
	}
	return all
}

func TestLinkedOldSegmentsEqualTheirCopies(t *testing.T) {
	for i := range 8 {
		magic, codec := int8(i/4), record.Codec(i%4)
		t.Run(fmt.Sprint("v", magic, "-", codec), func(t *testing.T) {
			t.Parallel()
			k := newOldBroker(t, magic, codec)
			defer unchanged(t, k.dir())()
			copying := *k
			copying.Dir = Dir{Source: k.Source, Target: t.TempDir()}
			copied, _ := copying.finish()
			k.prepare()
			rehearsal := k.rehearse()
			if len(rehearsal.Failures) > 0 || rehearsal.Records != 120 || k.linkedIn(k.imported()) != 0 {
				t.Errorf("after Prepare: %d links, %+v", k.linkedIn(k.imported()), rehearsal)
			}
			linked, stats := k.finish()
			if stats.ReadBytes+stats.WrittenBytes != 0 || k.linkedIn(k.imported()) != 3 || !slices.Equal(linked.Suffixes, copied.Suffixes) {
				t.Errorf("Finish: %+v, suffixes %v, want %v", stats, linked.Suffixes, copied.Suffixes)
			}
			l := openLog(t, k.imported())
			if !bytes.Equal(excerpts(t, l), excerpts(t, openLog(t, copying.imported()))) {
				t.Error("the link and the copy read differently")
			}
			for _, broker := range []*fakeBroker{k, &copying} {
				back := broker.exportBack(Format{Magic: magic})
				sameRecords(t, readKafka(t, back), k.records())
				if k.linkedIn(back) != 3 {
					t.Errorf("LinkOld %t: %d segments were linked back", broker.LinkOld, k.linkedIn(back))
				}
			}
		})
	}
}

func TestMixedFormatsAreLinkedBothWays(t *testing.T) {
	k := newBroker(t, 0)
	k.LinkOld = true
	for _, formats := range [][]int8{{0, 1}, {1, 2}, {2}, {2, 1, 2}} {
		for _, k.magic = range formats {
			k.header.LeaderEpoch++
			k.produce(10)
		}
		k.roll()
	}
	k.finish()
	sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
	for magic, want := range map[int8]int{2: 4, 1: 1} {
		back := k.exportBack(Format{Magic: magic})
		sameRecords(t, readKafka(t, back), k.records())
		if k.linkedIn(back) != want {
			t.Errorf("format v%d: %d links, want %d", magic, k.linkedIn(back), want)
		}
	}
}

func TestLinkedSegmentWithSeveralParts(t *testing.T) {
	k := newBroker(t, 1)
	k.LinkOld = true
	k.produce(3)
	k.end += math.MaxInt32
	k.produce(3)
	k.roll()
	k.prepare()
	_, stats := k.finish()
	l := openLog(t, k.imported())
	sameRecords(t, readLog(t, l), k.records())
	if len(l.SegmentRanges()) != 3 || l.Size() != stats.LinkedBytes {
		t.Errorf("segments %v of %d bytes, %+v", l.SegmentRanges(), l.Size(), stats)
	}
	sameRecords(t, readKafka(t, k.exportBack(Format{Magic: 1})), k.records())
}

func TestExportLinksOnlyWhatIsUnchanged(t *testing.T) {
	k := newOldBroker(t, 1, record.Gzip)
	k.checkpoint(logStartFile, 1)
	k.finish()
	n := k.linkedIn(k.exportBack(Format{Magic: 1, Uncompressed: true}))
	if n != 0 {
		t.Errorf("%d compressed segments were linked for a cleaner that cannot read them", n)
	}
	// Other records replace the last two, at the same offsets.
	l := openLog(t, k.imported())
	_, err := l.TruncateTo(118)
	check(t, err)
	b, err := k.codecs.Build(nil, k.header, []record.Record{{Offset: 118}, {Offset: 119}})
	check(t, err)
	_, err = l.AppendMirrored(b, 0)
	check(t, err)
	want := readLog(t, l)
	check(t, l.Close())
	back := k.exportBack(Format{Magic: 1})
	sameRecords(t, readKafka(t, back), want)
	if k.linkedIn(back) != 1 {
		t.Errorf("%d links, want only the middle segment", k.linkedIn(back))
	}
}

func TestExportRefusesCorruptLinkedSegment(t *testing.T) {
	k := newOldBroker(t, 0, record.None)
	k.finish()
	data := k.segments[1].bytes()
	data[100]++
	check(t, os.WriteFile(k.path(k.segments[1]), data, 0o640))
	_, err := Export(t.Context(), t.TempDir(), []ExportReplica{{Topic: "events", Path: k.imported()}}, nil, ExportOptions{})
	if !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("export returned %v", err)
	}
}

func TestLinkingReplacesEarlierCopies(t *testing.T) {
	k := newOldBroker(t, 0, record.None)
	k.LinkOld = false
	k.prepare()
	k.LinkOld = true
	k.prepare()
	_, stats := k.finish()
	if k.linkedIn(k.imported()) != 3 || stats.ReadBytes != 0 {
		t.Errorf("%d links, %+v", k.linkedIn(k.imported()), stats)
	}
}

func TestMappedSegmentIsNotSentFromItsFile(t *testing.T) {
	k := newOldBroker(t, 0, record.None)
	k.produce(200)
	k.roll()
	k.finish()
	l := openLog(t, k.imported())
	excerpts(t, l) // only verified bytes are sent
	stretch := l.Stretch(log.Fetch{Offset: 120, UpTo: log.All, MaxBytes: 100_000})
	if stretch != nil {
		t.Errorf("sendfile would send old messages: %+v", stretch)
	}
	found, err := log.Inspect(vfs.OS(), k.imported(), nil)
	if err != nil || found.Batches != 520 || len(found.Damaged) > 0 {
		t.Errorf("inspected %+v, %v", found, err)
	}
}

func TestSurveyPredictsTheSpace(t *testing.T) {
	for _, linkOld := range []bool{false, true} {
		k := newOldBroker(t, 1, record.None)
		k.LinkOld = linkOld
		k.produce(2000)
		k.roll()
		k.produce(50)
		survey, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		if linkOld {
			survey.NeededBytes -= survey.LinkingSaves
		}
		k.prepare()
		var used int64
		check(t, filepath.Walk(k.Target, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				used += wholeBlocks(info.Size())
			}
			return err
		}))
		if survey.NeededBytes < used*9/10 || survey.NeededBytes > used*11/10 {
			t.Errorf("LinkOld %t: predicted %d bytes, used %d", linkOld, survey.NeededBytes, used)
		}
	}
}

func TestLinkedReplicaIsAlignedWithCopiedLeader(t *testing.T) {
	leader := newBroker(t, 0)
	leader.produce(45)
	summary, _ := leader.finish()
	k := newOldBroker(t, 0, record.None)
	defer unchanged(t, k.dir())()
	k.finish()
	aligned, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: summary})
	if err != nil || !aligned[0].Complete {
		t.Fatalf("aligned %+v, %v", aligned, err)
	}
	sameRecords(t, readLog(t, openLog(t, k.imported())), leader.records())
}

func TestSurveyPredictsTheSizeOfANewReplica(t *testing.T) {
	for _, magic := range []int8{0, 2} {
		k := newOldBroker(t, magic, record.None)
		before, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		k.prepare()
		after, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		k.finish()
		l := openLog(t, k.imported())
		fetched := int64(len(excerpts(t, l)))
		growth := fetched - l.Size()
		if log.GrowthOf(l) != growth || (growth > 0) != (magic == 0) {
			t.Errorf("format v%d: the log reports a growth of %d, want %d", magic, log.GrowthOf(l), growth)
		}
		for _, r := range slices.Concat(before.Replicas, after.Replicas) {
			if r.RebuiltBytes < fetched || r.RebuiltBytes > fetched*102/100 || r.GrowthBytes < growth*98/100 || r.GrowthBytes > growth*102/100 {
				t.Errorf("format v%d: predicted %+v for %d bytes, of which %d are growth", magic, r, fetched, growth)
			}
		}
	}
}
