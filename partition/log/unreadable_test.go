package log

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// severalBlocks is the number of numbered batches that fill about five blocks.
const severalBlocks = 250

func (f *fixture) setUnreadable(path string, position int64, unreadable bool) {
	must(f.t, f.disk.mem.SetUnreadable(path, position, unreadable))
}

// unserved returns the offsets below end for which a read reports corruption. Any other error ends the test.
func (f *fixture) unserved(end id.Offset) (offsets []id.Offset) {
	f.t.Helper()
	for at := range end {
		data, err := f.Read(Fetch{Offset: at, UpTo: All, MaxBytes: 1 << 20})
		if _, corrupt := errors.AsType[*CorruptError](err); corrupt {
			offsets = append(offsets, at)
			continue
		}
		must(f.t, err)
		wantEqual(f.t, "the first offset", record.Batch(data).BaseOffset(), at)
	}
	return offsets
}

// inBlocks returns the offsets of the numbered batches of segment 0 that overlap blocks.
func (f *fixture) inBlocks(blocks ...int64) (offsets []id.Offset) {
	for n := range severalBlocks {
		if slices.Contains(blocks, f.position(n)/vfs.BlockSize) || slices.Contains(blocks, (f.position(n+1)-1)/vfs.BlockSize) {
			offsets = append(offsets, id.Offset(n))
		}
	}
	return offsets
}

func TestEveryReadReportsAnUnreadableBlockAsCorruption(t *testing.T) {
	f := newFixture(t)
	for n := range int64(severalBlocks) {
		f.lead(batchAt(t, 1, 10, "v", now+n, nil))
	}
	f.roll()
	f.setUnreadable(pathOf(0, logSuffix), 2*vfs.BlockSize, true)
	lost := f.inBlocks(2)
	at := lost[len(lost)/2]
	_, _, errByTime := f.TimeIndex().OffsetForTime(now + int64(at))
	inspection, err := Inspect(f.disk, logDir, nil)
	must(t, err)
	for name, err := range map[string]error{
		"Read":          errorOf(f.Read(Fetch{Offset: lost[0], UpTo: All, MinOneBatch: true})),
		"ReadExcerpt":   errorOf(f.ReadExcerpt(Fetch{Offset: at, UpTo: All, MinOneBatch: true})),
		"SizeAt":        errorOf(f.SizeAt(at)),
		"OffsetForTime": errByTime,
		"Compact":       f.compactAll(nil),
		"Inspect":       inspection.Damaged[0],
	} {
		if _, corrupt := errors.AsType[*CorruptError](err); !corrupt || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: %v", name, err)
		}
	}
	must(t, f.Repairer().IndexBehindCorruption(lost[0]))
	wantPrinted(t, "offsets that are not served", f.unserved(severalBlocks), fmt.Sprint(lost))
}

func TestRecoveryOfTheOnlyCopyKeepsUnreadableBlocks(t *testing.T) {
	for name, c := range map[string]struct {
		blocks  []int64
		durable id.Offset
		holes   bool
	}{
		"below the checkpoint": {blocks: []int64{1}, durable: severalBlocks},
		"above the checkpoint": {blocks: []int64{1}, durable: 1},
		"the first":            {blocks: []int64{0}, durable: severalBlocks},
		"two":                  {blocks: []int64{1, 3}, durable: severalBlocks},
		"in a compacted log":   {blocks: []int64{1}, durable: severalBlocks, holes: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, severalBlocks)
			if c.holes {
				must(t, f.compaction.raiseBounds(0, 0))
			}
			for _, block := range c.blocks {
				f.setUnreadable(pathOf(0, logSuffix), block*vfs.BlockSize, true)
			}
			found := f.reopen(Config{DurableTo: c.durable})
			wantEqual(t, "the first corrupt offset", found.Damaged[0].Offset, f.inBlocks(c.blocks...)[0])
			wantPrinted(t, "offsets that are not served", f.unserved(severalBlocks), fmt.Sprint(f.inBlocks(c.blocks...)))
			f.follow(numbered(t, severalBlocks, 0))
			f.sync()
			for _, block := range c.blocks {
				f.setUnreadable(pathOf(0, logSuffix), block*vfs.BlockSize, false)
			}
			wantPrinted(t, "once the error has passed", f.unserved(severalBlocks+1), "[]")
		})
	}
}

// Wherever the block is, the transactions and sequences are the true ones once the error has passed.
func TestOnlyCopyWithProducersWaitsForAnUnreadableBlock(t *testing.T) {
	f := newFixture(t)
	for producer := range int64(60) {
		f.lead(txnBatch(t, producer, 0, 0, 1))
		if producer%3 != 0 {
			f.endTransaction(producer, producer%3 == 1)
		}
	}
	f.sync()
	state := func(f *fixture) string {
		aborted, err := f.Aborted(0, All)
		return fmt.Sprint(aborted, err, len(f.producers.byID), f.LogEnd())
	}
	path := pathOf(0, logSuffix)
	for at := int64(0); at+vfs.BlockSize < int64(len(f.content(path))); at += vfs.BlockSize {
		after := &fixture{t: t, disk: intercept(f.disk.afterPowerLoss())}
		after.setUnreadable(path, at, true)
		for range 2 {
			_, _, err := Open(after.disk, logDir, Config{DurableTo: f.LogEnd()}, now)
			if !strings.Contains(fmt.Sprint(err), "may hold the only copy") {
				t.Fatalf("byte %d: %v", at, err)
			}
		}
		wantEqual(t, "a replicated log reports it", len(after.reopen(Config{DurableTo: f.LogEnd(), Replicated: true}).Damaged) > 0, true)
		after.setUnreadable(path, at, false)
		wantPrinted(t, "corruption", after.reopen(Config{DurableTo: f.LogEnd()}).Damaged, "[]")
		wantEqual(t, fmt.Sprint("the state after byte ", at), state(after), state(f))
	}
}

func TestUnreadableEndIsTruncatedOnlyIfReplicated(t *testing.T) {
	for _, fromDescription := range []bool{false, true} {
		f := newFixture(t, 10)
		must(t, saveDescription(f.Log))
		for f.LogEnd() < severalBlocks {
			f.follow(numbered(t, f.LogEnd(), 0))
		}
		f.sync()
		path := pathOf(0, logSuffix)
		intact := f.content(path)
		last := int64(len(intact)-1) / vfs.BlockSize
		f.setUnreadable(path, last*vfs.BlockSize, true)
		wantEqual(t, "it resumes", fromDescription && f.resumes(Config{DurableTo: 10}), false)
		_, _, err := Open(f.disk, logDir, Config{DurableTo: 10}, now)
		if !strings.Contains(fmt.Sprint(err), fmt.Sprintf("%s bs=4096 seek=%d ", shell.Word("of="+path), last)) {
			t.Fatalf("the only copy: %v", err)
		}
		f.setUnreadable(path, last*vfs.BlockSize, false)
		wantEqual(t, "the only copy is unchanged", bytes.Equal(f.content(path), intact), true)

		f.setUnreadable(path, last*vfs.BlockSize, true)
		found := f.reopen(Config{DurableTo: 10, Replicated: true})
		wantEqual(t, "the log end", f.LogEnd(), f.inBlocks(last)[0])
		wantEqual(t, "it is reported as corruption", found.Rot, true)
	}
}

// Whenever an outage of all reads begins, and however long it lasts, the next Open has every record.
func TestPassingReadErrorsDuringRecoveryLoseNothing(t *testing.T) {
	f := newFixture(t, 60, 120)
	f.abortedTransaction(7)
	f.sync()
	end := f.LogEnd()
	for _, durable := range []id.Offset{70, end} {
		for _, length := range []int{1, 2, 3, 4, 6, 10, 1000} {
			for first, reads := 1, 1; first <= reads; first++ {
				after := &fixture{t: t, disk: intercept(f.disk.afterPowerLoss())}
				reads = 0
				after.disk.before = func(op vfs.Op) error {
					if op.Kind != vfs.OpReadAt {
						return nil
					}
					reads++
					if first <= reads && reads < first+length {
						return syscall.EIO
					}
					return nil
				}
				l, _, err := Open(after.disk, logDir, Config{DurableTo: durable}, now)
				if err == nil && l.LogEnd() != end {
					t.Fatalf("%d errors from read %d on: the log ends at %d", length, first, l.LogEnd())
				}
				after.disk.before = nil
				found := after.reopen(Config{DurableTo: durable})
				aborted, err := after.Aborted(0, All)
				if after.LogEnd() != end || len(after.unserved(end)) > 0 || len(found.Damaged) > 0 || len(aborted) != 1 {
					t.Fatalf("%d errors from read %d on: end %d, %v, aborted %v, %v", length, first, after.LogEnd(), found.Damaged, aborted, err)
				}
			}
		}
	}
}

func TestUnreadableDerivedFilesAreRebuilt(t *testing.T) {
	for _, path := range []string{
		pathOf(0, indexSuffix), pathOf(0, timeIndexSuffix), pathOf(0, txnIndexSuffix), pathOf(102, producersSuffix),
		logDir + "/" + epochsFile, logDir + "/" + checkpointFile, logDir + "/" + compactedFile,
	} {
		f := newFixture(t, 100)
		f.abortedTransaction(7)
		f.roll()
		must(t, errors.Join(f.compaction.raiseBounds(0, 0), f.Close()))
		f.setUnreadable(path, 0, true)
		wantPrinted(t, path, f.reopen(Config{DurableTo: 102}).Damaged, "[]")
		wantPrinted(t, path, f.unserved(102), "[]")
		aborted, err := f.Aborted(0, All)
		must(t, err)
		wantPrinted(t, path, aborted, "[{7 100}]")
	}
}

func TestUnreadableBatchesKeepTheirAge(t *testing.T) {
	f := newFixture(t)
	f.lead(batchAt(t, 1, 5000, "v", now, nil), batchAt(t, 1, 10, "v", now+9, nil))
	f.follow(assigned(batchAt(t, 1, 9000, "v", now+99, nil), 2, f.LatestEpoch()))
	f.roll()
	must(t, f.Close())
	f.setUnreadable(pathOf(0, logSuffix), vfs.BlockSize, true)
	f.reopen(Config{})
	wantEqual(t, "the largest timestamp", f.segments.current.Load().sealed[0].maxTS, now+99)
}

func TestRewriteKeepsASegmentWithAnUnreadableBlock(t *testing.T) {
	f := newFixture(t, severalBlocks, 1)
	intact := f.content(pathOf(0, logSuffix))
	f.setUnreadable(pathOf(0, logSuffix), vfs.BlockSize, true)
	plan, err := f.Repairer().PlanRewrite(0, func(_, _ id.Offset) [][]byte { return nil })
	must(t, err)
	lost := f.inBlocks(1)
	wantPrinted(t, "dropped", []id.Offset{plan.Drop[0].First, plan.Drop[0].Last}, fmt.Sprint([]id.Offset{lost[0], lost[len(lost)-1]}))
	aside, err := plan.Apply("x", func(int64) error { return nil })
	must(t, err)
	original := segmentPath(aside, 0, ".log.original.damaged")
	f.setUnreadable(original, vfs.BlockSize, false)
	wantEqual(t, "the original is kept", bytes.Equal(f.content(original), intact), true)
}

func TestPatchOverwritesAnUnreadableBlock(t *testing.T) {
	for _, hardLinked := range []bool{false, true} {
		f := newFixture(t, severalBlocks, 1)
		f.disk.editStat = func(info *vfs.Info) { info.HardLinked = hardLinked }
		first := f.inBlocks(1)[0]
		theirs, err := f.Read(Fetch{Offset: first, UpTo: All, MaxBytes: 1 << 20})
		must(t, err)
		f.setUnreadable(pathOf(0, logSuffix), vfs.BlockSize, true)
		must(t, errorOf(f.Repairer().Patch(first, theirs)))
		wantPrinted(t, "offsets that are not served", f.unserved(severalBlocks), "[]")
	}
}

func TestUnreadableBlockOfAMappedSegmentIsCorruption(t *testing.T) {
	m := newMappedLog(t, 1, record.None)
	must(t, m.fs.SetUnreadable(segmentPath(mappedDir, 10, logSuffix), 2*vfs.BlockSize, true)) // offsets 14 to 16
	must(t, m.fs.SetUnreadable(segmentPath(mappedDir, 20, positionMapSuffix), 0, true))
	l := m.open(m.fs, mappedDir)
	entries, _, err := ReadMapped(l, 15, 1<<20)
	must(t, err)
	next, _, err := CheckMapped(l, 15, 1<<20)
	must(t, err)
	wantPrinted(t, "both leave it to Read", []int{len(entries), int(next)}, "[0 15]")
	wantError(t, errorOf(l.Read(Fetch{Offset: 15, UpTo: All, MinOneBatch: true})), record.ErrCorrupt)
	must(t, l.Repairer().IndexBehindCorruption(14))
	m.expect(l, 0, 14)
	m.expect(l, 17, 30)
	end, err := l.TruncateTo(14)
	must(t, err)
	wantEqual(t, "the log end", end, 14)
	m.expect(l, 0, 14)
}
