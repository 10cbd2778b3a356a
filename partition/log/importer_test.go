package log

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// importSegment imports batches as the segment that follows previous, which may be nil.
func importSegment(t *testing.T, disk vfs.FS, previous *ImportedSegment, batches ...[]byte) ImportedSegment {
	t.Helper()
	base := record.Batch(batches[0]).BaseOffset()
	must(t, vfs.EnsureDir(disk, logDir))
	must(t, vfs.WriteFileAtomic(disk, pathOf(base, logSuffix), slices.Concat(batches...)))
	im, err := BeginImport(disk, logDir, base, previous)
	must(t, err)
	for _, b := range batches {
		im.Add(b)
	}
	s, err := im.Close()
	must(t, err)
	return s
}

// completeImport returns the log as a start opens it.
func completeImport(t *testing.T, disk vfs.FS, il ImportedLog) *Log {
	t.Helper()
	closing := CloseAll(disk, "data")
	_, err := closing.CompleteImport(logDir, il)
	must(t, errors.Join(err, closing.End()))
	l, r, err := openAgain(disk, logDir, Config{TopicID: il.TopicID})
	must(t, err)
	wantEqual(t, "opened without a scan", r.Clean, true)
	return l
}

func abortMarker(t *testing.T, producer int64, offset id.Offset) []byte {
	b, err := record.AppendMarker(nil, marker(producer, 0, false))
	must(t, err)
	return assigned(b, offset, 0)
}

func TestImportFindsEpochsAndSignsOfCompaction(t *testing.T) {
	disk := vfs.NewMem(nil)
	hole := importSegment(t, disk, nil, numbered(t, 0, 1), numbered(t, 2, 2), numbered(t, 3, 2))
	emptied := importSegment(t, disk, &hole, record.Emptied(nil, numbered(t, 4, 2)), numbered(t, 5, 3))
	wantEqual(t, "compacted before a hole", hole.CompactedTo, 3)
	wantEqual(t, "compacted in a batch", emptied.CompactedTo, 5)
	l := completeImport(t, disk, ImportedLog{Segments: []ImportedSegment{hole, emptied}})
	wantPrinted(t, "epochs", l.Epochs(), "[{1 0} {2 2} {3 5}]")
	wantEqual(t, "DeletesFrom", l.DeletesFrom(), 5)
}

func TestImportedBatchMustFitTheIndexes(t *testing.T) {
	im, err := BeginImport(vfs.NewMem(nil), logDir, 0, nil)
	must(t, err)
	last := numbered(t, math.MaxInt32, 0)
	im.active.size = math.MaxInt32 - int64(len(last))
	wantEqual(t, "at both limits", im.Fits(last), true)
	wantEqual(t, "beyond the last offset", im.Fits(numbered(t, math.MaxInt32+1, 0)), false)
	im.active.size++
	wantEqual(t, "beyond the last position", im.Fits(last), false)
}

func TestImportStartsAgainOnlyIfItsFilesAreLost(t *testing.T) {
	disk := newTestDisk()
	s := importSegment(t, disk, nil, assigned(txnBatch(t, 7, 0, 0, 1), 0, 0), abortMarker(t, 7, 1))
	for _, suffix := range []string{txnIndexSuffix, producersSuffix} {
		disk.fail(vfs.OpOpen, suffix, vfs.ErrNotExist)
		_, err := ResumeImport(disk, logDir, s)
		wantError(t, err, ErrImportState)
	}
	disk.fail(vfs.OpOpen, producersSuffix, syscall.EIO)
	_, err := ResumeImport(disk, logDir, s)
	wantError(t, err, syscall.EIO)
}

func TestImportExpiresOnlySelectedProducersWithoutATransaction(t *testing.T) {
	im, err := BeginImport(vfs.NewMem(nil), logDir, 0, nil)
	must(t, err)
	im.Add(assigned(idempotentBatch(t, 1, 0, 0, 1), 0, 0))
	im.Add(assigned(idempotentBatch(t, 2, 0, 0, 1), 1, 0))
	im.Add(assigned(txnBatch(t, 3, 0, 0, 1), 2, 0))
	im.ExpireProducers(func(producer, _ int64, _ id.Offset) bool { return producer != 2 })
	wantPrinted(t, "producers", slices.Sorted(maps.Keys(im.producers.byID)), "[2 3]")
}

func TestImportKeepsAbortedTransactions(t *testing.T) {
	disk := vfs.NewMem(nil)
	plain := importSegment(t, disk, nil, numbered(t, 0, 0))
	withAbort := importSegment(t, disk, &plain, assigned(txnBatch(t, 7, 0, 0, 1), 1, 0), abortMarker(t, 7, 2))
	last := importSegment(t, disk, &withAbort, numbered(t, 3, 0))
	wantEqual(t, "lists its index", slices.Contains(withAbort.Files(), segmentPath("", 1, txnIndexSuffix)), true)
	l := completeImport(t, disk, ImportedLog{Segments: []ImportedSegment{plain, withAbort, last}})
	found, err := l.Aborted(0, All)
	must(t, err)
	wantPrinted(t, "aborted", found, "[{7 1}]")
}

func TestRepeatedImportReplacesWhatTheFirstHasLeft(t *testing.T) {
	disk := vfs.NewMem(nil)
	s := importSegment(t, disk, nil, numbered(t, 0, 0), numbered(t, 1, 0))
	s.Growth = 10
	completeImport(t, disk, ImportedLog{TopicID: id.TopicID{1}, Segments: []ImportedSegment{s}})
	names, err := disk.ReadDir(logDir)
	must(t, err)
	for _, name := range names {
		wantEqual(t, name+" completes the import", CompletesImport(name), !slices.Contains(s.Files(), name))
	}
	completeImport(t, disk, ImportedLog{TopicID: id.TopicID{2}, Start: 1, Segments: []ImportedSegment{s}})
	l, _ := open(t, disk, Config{TopicID: id.TopicID{2}})
	wantEqual(t, "log start", l.LogStart(), 1)
}

func TestOnlyPlausibleGrowthIsDiscounted(t *testing.T) {
	f := newFixture(t)
	for line, want := range map[string]int64{
		"0 100 30\n":  70,
		"0 200 60\n":  70, // the segment has shrunk since
		"0 100 100\n": 100,
		"0 100 -5\n":  100,
	} {
		f.overwrite(logDir+"/"+growthFile, []byte(line))
		segments := []SegmentInfo{{Size: 100}}
		must(t, DiscountConversion(f.Log, segments))
		wantEqual(t, line, segments[0].Size, want)
	}
}

func TestResumedImportWritesTheFilesOfAnUninterruptedOne(t *testing.T) {
	var batches [][]byte
	for offset := range id.Offset(5) {
		batches = append(batches, assigned(batchAt(t, 1, defaultIndexInterval, "v", now+int64(offset), nil), offset, 0))
	}
	whole, resumed := vfs.NewMem(nil), vfs.NewMem(nil)
	importSegment(t, whole, nil, batches...)
	im, err := ResumeImport(resumed, logDir, importSegment(t, resumed, nil, batches[:3]...))
	must(t, err)
	im.Add(batches[3])
	im.Add(batches[4])
	must(t, errorOf(im.Close()))
	for _, path := range []string{pathOf(0, indexSuffix), pathOf(0, timeIndexSuffix), pathOf(5, producersSuffix)} {
		wantEqual(t, path, filesOf(t, resumed, logDir)[path], filesOf(t, whole, logDir)[path])
	}
}

func TestOnlyAHoleBetweenImportedSegmentsMakesTheLogLoose(t *testing.T) {
	for base, want := range map[id.Offset]gaps{1: none, 2: anywhere} {
		disk := vfs.NewMem(nil)
		first := importSegment(t, disk, nil, numbered(t, 0, 0))
		second := importSegment(t, disk, &first, numbered(t, base, 0))
		l := completeImport(t, disk, ImportedLog{Segments: []ImportedSegment{first, second}})
		wantEqual(t, fmt.Sprint("the second begins at ", base), l.compaction.gaps(), want)
	}
}

func TestImportedProducerIsAsOldAsItsLastBatch(t *testing.T) {
	im, err := BeginImport(vfs.NewMem(nil), logDir, 0, nil)
	must(t, err)
	im.Add(assigned(idempotentBatch(t, 1, 0, 0, 1), 0, 0))
	im.Add(abortMarker(t, 2, 1))
	im.Add(assigned(batchAt(t, 1, 10, "v", now+1, nil), 2, 0))
	im.ExpireProducers(func(_, timestamp int64, _ id.Offset) bool { return timestamp == now })
	wantPrinted(t, "producers", slices.Sorted(maps.Keys(im.producers.byID)), "[2]")
}

func TestImportedSegmentListsAMapOnlyIfItHasOne(t *testing.T) {
	for header, want := range map[string]bool{"": false, "header": true} {
		s := ImportedSegment{MapHeader: []byte(header)}
		wantEqual(t, "lists a map", slices.Contains(s.Files(), segmentPath("", 0, positionMapSuffix)), want)
	}
}
