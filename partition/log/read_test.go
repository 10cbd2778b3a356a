package log

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestQueriesReportEachKindOfCorruption(t *testing.T) {
	for name, corrupt := range map[string]func(*fixture){
		"a wrong offset":    func(f *fixture) { f.corruptOffset(0, f.position(1), 0) },
		"a wrong record":    func(f *fixture) { f.corruptRecord(0, 1) },
		"a shortened batch": func(f *fixture) { must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.Size()-1)) },
	} {
		f := newFixture(t, 1)
		f.follow(assigned(batchAt(t, 1, 2*headerWindow, "v", now+1, nil), 1, 0))
		f.roll()
		corrupt(f)
		_, errRead := f.Read(Fetch{Offset: 1, UpTo: All, MinOneBatch: true})
		_, _, errSearch := f.TimeIndex().OffsetForTime(now + 1)
		for _, err := range []error{errRead, errSearch} {
			_, isCorrupt := errors.AsType[*CorruptError](err)
			wantEqual(t, fmt.Sprint(name, " gives ", err), isCorrupt, true)
		}
	}
}

func TestReadDoesNotPassOffsetsThatASegmentHasLost(t *testing.T) {
	f := newFixture(t, 2, 1)
	must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.position(1)))
	f.reopen(Config{})
	wantError(t, errorOf(f.Read(Fetch{Offset: 1, UpTo: All, MinOneBatch: true})), record.ErrCorrupt)
}

func TestSizeAtIsThatOfTheFirstBatch(t *testing.T) {
	f := newFixture(t, 2, 1)
	for offset, batches := range []int{1, 1, 1, 0} {
		size, err := f.SizeAt(id.Offset(offset))
		must(t, err)
		wantEqual(t, fmt.Sprint("at ", offset), int64(size), f.position(batches))
	}
	f.corruptOffset(0, 0, 9)
	wantError(t, errorOf(f.SizeAt(0)), record.ErrCorrupt)
}

func TestSoundFromFindsTheEndOfCorruption(t *testing.T) {
	for _, corrupt := range []int{1, 3, 5} {
		f := newFixture(t, 6)
		for n := range corrupt {
			f.corruptRecord(0, 1+n)
		}
		wantEqual(t, "first readable offset", f.Repairer().NextReadable(1), id.Offset(1+corrupt))
	}
}

func TestCompactedSegmentDoesNotAgeByItsFile(t *testing.T) {
	for cleaned, want := range map[id.Offset]bool{0: true, 1: false} {
		f := newFixture(t)
		f.lead(batchAt(t, 1, 10, "v", record.NoTimestamp, nil))
		f.roll()
		must(t, f.compaction.noteCompacted(cleaned, 0))
		wantEqual(t, fmt.Sprint("cleaned up to ", cleaned), f.TimeIndex().HasUntimed(0), want)
	}
}

func TestCachedReadLeavesNoBatchOut(t *testing.T) {
	ensureFreeCache(t)
	f := newFixture(t)
	f.lead(numbered(t, 0, 0), batch(t, 1, 100, "v", nil), numbered(t, 0, 0), numbered(t, 0, 0), numbered(t, 0, 0))
	for name, c := range map[string]struct {
		fetch Fetch
		want  string
	}{
		"the second is too large": {Fetch{MaxBytes: int(f.position(2))}, "[0]"},
		"the first is too large":  {Fetch{MaxBytes: 1}, "[]"},
		"only the first may be":   {Fetch{MaxBytes: 1, MinOneBatch: true}, "[0]"},
		"all fit":                 {Fetch{MaxBytes: int(f.Size())}, "[0 1 2 3 4]"},
	} {
		c.fetch.UpTo = All
		data, err := f.Read(c.fetch)
		must(t, err)
		wantPrinted(t, name, baseOffsets(t, data), c.want)
	}
	wantEqual(t, "cached", f.Cached(0), true)
	must(t, f.Close())
	wantError(t, errorOf(f.Read(Fetch{UpTo: All, MinOneBatch: true})), ErrClosed)
}

func TestCacheSkipsNoBatchThatWasTooLargeForIt(t *testing.T) {
	ensureFreeCache(t)
	f := newFixture(t)
	f.lead(numbered(t, 0, 0), batch(t, 1, recentChunk, "v", nil), numbered(t, 0, 0))
	data, err := f.Read(Fetch{UpTo: All, MaxBytes: int(f.Size())})
	must(t, err)
	wantPrinted(t, "batches", baseOffsets(t, data), "[0 1 2]")
	wantEqual(t, "the large batch is cached", f.Cached(1), false)
}

func TestShiftedBatchIsCorruptOnlyIfItWouldFitAtTheExpectedOffset(t *testing.T) {
	const expected = 3
	shifted := assigned(batch(t, 2, 10, "v", nil), 8, 0)
	for following, want := range map[id.Offset]error{4: nil, 5: record.ErrCorrupt, 9: record.ErrCorrupt, 10: nil} {
		wantError(t, checkShifted(shifted, expected, numbered(t, following, 0)), want)
	}
}

// A partial answer could hide records, or expose aborted ones.
func TestQueriesGiveTheTruthOrAnErrorAfterEachFailedRead(t *testing.T) {
	f := newFixture(t, 2)
	f.abortedTransaction(7)
	f.lead(batchAt(t, 1, 10, "v", now+9, nil))
	f.roll()
	f.lead(idempotentBatch(t, 8, 0, 0, 1))
	must(t, errors.Join(f.Retention().SetLogStart(1, now), f.Close()))
	f.reopen(Config{})
	all := Fetch{Offset: 1, UpTo: All, MaxBytes: 1 << 20}
	found := func(first TimedOffset, _ bool, err error) (any, error) { return first, err }
	kinds := []vfs.OpKind{vfs.OpOpen, vfs.OpReadAt, vfs.OpReadDir, vfs.OpSize, vfs.OpStat}
	for name, query := range map[string]func() (any, error){
		"Read":                 func() (any, error) { return f.Read(all) },
		"ReadExcerpt":          func() (any, error) { return f.ReadExcerpt(all) },
		"Salvage":              func() (any, error) { return f.Repairer().Salvage(0, 5) },
		"SizeAt":               func() (any, error) { return f.SizeAt(1) },
		"SizeFrom":             func() (any, error) { return f.SizeFrom(1) },
		"Segments":             func() (any, error) { return f.Segments() },
		"Aborted":              func() (any, error) { return f.Aborted(1, All) },
		"EncodeAt":             func() (any, error) { return f.Producers().EncodeAt(4, &ProducerScan{}) },
		"OffsetForTime":        func() (any, error) { return found(f.TimeIndex().OffsetForTime(now + 1)) },
		"OffsetOfMaxTimestamp": func() (any, error) { return found(f.TimeIndex().OffsetOfMaxTimestamp()) },
		"PlanRewrite": func() (any, error) {
			plan, err := f.Repairer().PlanRewrite(1, func(_, _ id.Offset) [][]byte { return nil })
			if err != nil {
				return nil, err
			}
			return fmt.Sprint(plan.Drop, plan.standIns.aborted), nil
		},
		"Inspect":    func() (any, error) { return Inspect(f.disk, logDir, nil) },
		"ReadExtent": func() (any, error) { return ReadExtent(f.disk, logDir) },
	} {
		f.disk.before = nil
		want, err := query()
		must(t, err)
		for moment := 1; ; moment++ {
			failed := f.disk.failAt(moment, kinds)
			got, err := query()
			if *failed == "" {
				break
			}
			isTrue := err == nil && fmt.Sprint(got) == fmt.Sprint(want)
			if !isTrue && !errors.Is(err, errInjected) {
				t.Errorf("%s: %s failed, and the result is %v, %v", name, *failed, got, err)
			}
		}
	}
}

func TestSearchByTimeRepeatsIfTheIndexLeadsPastTheRecord(t *testing.T) {
	f := newFixture(t)
	f.lead(batchAt(t, 1, 10, "v", 30, nil), batchAt(t, 1, 10, "v", 10, nil))
	f.roll()
	f.overwrite(pathOf(0, indexSuffix), encodeIndex([]indexEntry{{0, uint32(f.position(1))}}))
	first, found, err := f.TimeIndex().OffsetForTime(20)
	must(t, err)
	wantPrinted(t, "offset and found", fmt.Sprint(first.Offset, found), "0 true")
}

func TestReadEndsBeforeAPartOfABatch(t *testing.T) {
	f := newFixture(t, 2, 0)
	for _, part := range []int{1, record.HeaderSize - 1, record.HeaderSize} {
		r := f.reader.segment(f.segments.current.Load(), 0)
		n, err := r.check(f.content(pathOf(0, logSuffix))[:int(f.position(1))+part], 0, 0, All)
		wantError(t, err, nil)
		wantEqual(t, "valid bytes", int64(n), f.position(1))
	}
}

func TestFirstOfEqualLargestTimestampsIsFoundBehindTheLogStart(t *testing.T) {
	f := newFixture(t, 3)
	must(t, f.Retention().SetLogStart(1, now))
	first, _, err := f.TimeIndex().OffsetOfMaxTimestamp()
	must(t, err)
	wantEqual(t, "offset", first.Offset, 1)
}

// Each batch of one read gets the epoch of its own offset, whatever the previous batch has.
func TestEveryEpochOfAReadIsCorrected(t *testing.T) {
	want := []id.LeaderEpoch{1, 1, 2, 2}
	for _, stored := range [][]id.LeaderEpoch{{1, 7, 2, 2}, {1, 1, 1, 1}, {7, 7, 2, 1}} {
		f := newFixture(t)
		var file []byte
		for i := range want {
			f.follow(numbered(t, id.Offset(i), want[i]))
			file = append(file, numbered(t, id.Offset(i), stored[i])...)
		}
		f.overwrite(pathOf(0, logSuffix), file)
		var got []id.LeaderEpoch
		for _, b := range readAll(t, f.Log) {
			got = append(got, b.LeaderEpoch())
		}
		wantEqual(t, fmt.Sprint("epochs served for ", stored), fmt.Sprint(got), fmt.Sprint(want))
	}
}
