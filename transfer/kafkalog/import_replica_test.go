package kafkalog

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// twoSegments returns a broker with a sealed and an active segment, whose values begin with a letter.
func twoSegments(t *testing.T, magic int8, letter string) *fakeBroker {
	k := newBroker(t, magic)
	k.value = letter
	k.produce(2)
	k.roll()
	k.produce(2)
	return k
}

// replace puts a new file in the place of a segment. The old one survives, so that its inode is not reused.
func (k *fakeBroker) replace(s *fakeSegment, content []byte) {
	check(k.t, os.Rename(k.path(s), filepath.Join(k.t.TempDir(), "replaced")))
	check(k.t, os.WriteFile(k.path(s), content, 0o640))
}

// prepareWith calls during with a rising count whenever Prepare reads or reuses a small segment.
func (k *fakeBroker) prepareWith(during func(count int)) error {
	count := 0
	_, err := Prepare(k.t.Context(), []Dir{k.Dir}, Options{Progress: func(_, _ int64) {
		count++
		during(count)
	}})
	return err
}

func TestPrepareRetriesAChangedLogAndLeavesARestlessOneToFinish(t *testing.T) {
	for changes, complete := range map[int]bool{1: true, 2 * maxAttempts: false} {
		k := twoSegments(t, 1, "a")
		check(t, k.prepareWith(func(count int) {
			if count <= changes {
				k.replace(k.active(), k.active().bytes())
			}
		}))
		_, stats := k.finish()
		if (stats.ReadBytes == 0) != complete {
			t.Errorf("after %d changes, Finish has read %d bytes", changes, stats.ReadBytes)
		}
		sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
	}
}

func TestPrepareFailsAtTheSecondSightOfCorruption(t *testing.T) {
	// Each pass reports the sealed segment, and then the corrupt one unless that has just been replaced.
	for replaceAt, want := range map[int]int{0: 4, 3: 5} {
		k := twoSegments(t, 1, "a")
		k.checkpoint(recoveryPointFile, k.end)
		corrupt := k.active().bytes()
		corrupt[len(corrupt)-1] ^= 1
		k.replace(k.active(), corrupt)
		reports := 0
		err := k.prepareWith(func(count int) {
			reports = count
			if count == replaceAt {
				k.replace(k.active(), corrupt)
			}
		})
		if !isCorrupt(err) || reports != want {
			t.Errorf("got %v after %d reports, want %d", err, reports, want)
		}
	}
}

func TestImportGivesUpIfItsOwnFilesKeepVanishing(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(40) // enough for a digest file
	err := k.prepareWith(func(count int) {
		if count <= 2*maxAttempts {
			_ = os.RemoveAll(filepath.Join(k.Target, ProgressDir, "events-0")) // otherwise Prepare succeeds
		}
	})
	if !errors.Is(err, log.ErrImportState) {
		t.Errorf("got %v", err)
	}
}

func TestOnlyIncludedReplicasOfOrdinaryTopicsStayImported(t *testing.T) {
	k := twoSegments(t, 2, "a")
	check(t, os.Mkdir(filepath.Join(k.Source, "__consumer_offsets-0"), 0o750))
	for _, want := range []int{1, 0} {
		_, err := Prepare(t.Context(), []Dir{k.Dir}, Options{Include: func(id.TopicPartition) bool { return want > 0 }})
		check(t, err)
		replicas, err := ListReplicas(k.Target)
		if err != nil || len(replicas) != want {
			t.Errorf("got %v, %v; want %d replicas", replicas, err, want)
		}
	}
}

// Retention uses the time of a file whose records have no timestamps.
func TestKafkasFirstSegmentReplacesASyntheticOne(t *testing.T) {
	k := newBroker(t, 0)
	k.expire()
	k.prepare()
	k.finish()
	k.roll()
	k.produce(1)
	old := time.Unix(1_400_000_000, 0)
	check(t, os.Chtimes(k.path(k.active()), old, old))
	k.finish()
	info, err := os.Stat(filepath.Join(k.imported(), segmentName(0, ".log")))
	check(t, err)
	if !info.ModTime().Equal(old) {
		t.Errorf("the import has the time %v", info.ModTime())
	}
}

func TestCopyThatIsLinkedElsewhereIsNotExtended(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(1)
	k.prepare()
	elsewhere := t.TempDir()
	check(t, os.Link(filepath.Join(k.imported(), segmentName(0, ".log")), filepath.Join(elsewhere, "link")))
	defer unchanged(t, elsewhere)()
	k.produce(1)
	k.finish()
}

func TestFinishRepairsWhatAKilledImportHasLeft(t *testing.T) {
	for _, file := range []string{"events-0/" + segmentName(4, ".log"), ProgressDir + "/" + manifestFile} {
		k := twoSegments(t, 2, "a")
		check(t, log.WriteMetadata(vfs.OS(), k.dir(), eventsID))
		k.prepare()
		path := filepath.Join(k.Target, file)
		data, err := os.ReadFile(path)
		check(t, err)
		if filepath.Ext(file) == ".log" {
			data = append(data, "torn"...)
		} else {
			clear(data[:len(data)/2])
		}
		check(t, os.WriteFile(path, data, 0o640))
		k.finish()
		sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
	}
}

func TestSealedSegmentOfTheSameSizeIsImportedAgainIfItsTimeOrInodeDiffers(t *testing.T) {
	old := time.Unix(1_400_000_000, 0)
	// A copy is recognized by the time of its source, and a link also by its inode.
	for magic, rewrittenAt := range map[int8]time.Time{1: old.Add(time.Second), 2: old} {
		k, other := twoSegments(t, magic, "a"), twoSegments(t, magic, "b")
		check(t, os.Chtimes(k.path(k.segments[0]), old, old))
		k.prepare()
		for i, s := range k.segments {
			k.replace(s, other.segments[i].bytes())
		}
		check(t, os.Chtimes(k.path(k.segments[0]), rewrittenAt, rewrittenAt))
		got, _ := k.finish()
		want, _ := other.finish()
		if got.Digest != want.Digest {
			t.Errorf("format %d: the import still describes the old segment", magic)
		}
	}
}

func TestOldSegmentWhoseFirstOffsetExceedsItsIndexRangeIsCopied(t *testing.T) {
	k := newBroker(t, 1)
	k.LinkOld = true
	k.end = 1 << 32 // compaction has removed the earlier records
	k.produce(2)
	k.roll()
	_, stats := k.finish()
	if stats.LinkedBytes != 0 {
		t.Errorf("got %+v", stats)
	}
	sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
}

func TestOnlyAnIncompleteEntryCountsAsATornWrite(t *testing.T) {
	for cause, torn := range map[error]bool{
		record.ErrCorrupt: true, record.ErrTooLarge: false, record.ErrInvalidRecord: false,
	} {
		r := &reader{segment: sourceSegment{next: -1}}
		err := r.invalidEntry(cause)
		if (err == nil) != torn {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}

func TestSegmentThatFinishCannotLinkIsImportedAgain(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.roll()
	k.produce(1)
	k.prepare()
	obstacle := filepath.Join(k.imported(), segmentName(4, ".log"))
	var once sync.Once
	options := Options{Progress: func(_, _ int64) { // after the first segment, and before the second
		once.Do(func() { _ = os.WriteFile(obstacle, []byte("obstacle"), 0o640) })
	}}
	_, stats, err := Finish(t.Context(), []Dir{k.Dir}, map[string]id.TopicID{"events": eventsID}, options)
	if err != nil || stats.ReadBytes == 0 {
		t.Fatalf("got %+v, %v", stats, err)
	}
	sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
}

// Prepare may leave such a replica for later, but nothing follows Finish.
func TestFinishFailsIfItsSourceChanges(t *testing.T) {
	for name, change := range map[string]func(*fakeBroker){
		"replaced": func(k *fakeBroker) { k.replace(k.active(), k.active().bytes()) },
		"deleted":  func(k *fakeBroker) { _ = os.RemoveAll(k.dir()) }, // otherwise Finish succeeds
	} {
		k := twoSegments(t, 1, "a")
		var once sync.Once
		options := Options{Progress: func(_, _ int64) { once.Do(func() { change(k) }) }}
		_, _, err := Finish(t.Context(), []Dir{k.Dir}, map[string]id.TopicID{"events": eventsID}, options)
		if !errors.Is(err, errChanged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestBatchWithoutALeaderEpochIsCopiedWithThatOfThePreviousSegment(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(1)
	k.roll()
	k.header.LeaderEpoch = -1
	k.produce(1)
	k.roll()
	k.finish()
	copied, err := os.ReadFile(filepath.Join(k.imported(), segmentName(2, ".log")))
	check(t, err)
	if epoch := record.Batch(copied).LeaderEpoch(); epoch != 5 {
		t.Errorf("the batch has the leader epoch %d", epoch)
	}
}

// The first start must see that such a replica has lost records, and so prefer another.
func TestLogThatEndsBelowItsHighWatermarkIsNotPadded(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.checkpoint(highWatermarkFile, 20)
	k.checkpoint(cleanerFile, 4)
	summary, _ := k.finish()
	if summary.End != k.end || summary.CompactedTo != 4 {
		t.Errorf("got %+v", summary)
	}
}
