package log

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestImpossibleTransactionIndexEntriesAreRefused(t *testing.T) {
	entry := func(producer int64, first, marker id.Offset) []byte {
		return appendAborted(nil, aborted{AbortedTransaction{producer, first}, marker, marker + 1})
	}
	laterVersion := entry(7, 3, 5)
	laterVersion[1] = 1
	const base = 5
	_, err := decodeAllAborted(entry(0, 0, base), base)
	must(t, err)
	for name, data := range map[string][]byte{
		"an unknown version":          laterVersion,
		"no producer":                 entry(-1, 3, 5),
		"a negative offset":           entry(7, -1, 5),
		"no record before the marker": entry(7, 5, 5),
		"a repeated marker":           slices.Concat(entry(7, 3, 5), entry(8, 4, 5)),
		"of an earlier segment":       entry(7, 3, 4),
	} {
		_, err := decodeAllAborted(data, base)
		wantEqual(t, name+" is refused", errors.Is(err, errBadIndex), true)
	}
}

func TestUnreadableTransactionIndexIsReportedAndRebuilt(t *testing.T) {
	path := pathOf(0, txnIndexSuffix)
	for name, c := range map[string]struct {
		change func(*fixture)
		want   error
	}{
		"corrupt":   {func(f *fixture) { flip(t, f.disk, path, 0) }, record.ErrCorrupt},
		"truncated": {func(f *fixture) { f.overwrite(path, nil) }, io.EOF},
		"lost":      {func(f *fixture) { f.remove(path) }, vfs.ErrNotExist},
	} {
		f := newFixture(t)
		f.abortedTransaction(7)
		f.roll()
		c.change(f)
		_, err := f.Aborted(0, All)
		wantError(t, err, c.want)
		wantEqual(t, name+" is corruption", errors.Is(err, record.ErrCorrupt), name != "lost")
		_, err = f.Repairer().RebuildTxnIndexes(func() error { return nil })
		must(t, err)
		found, err := f.Aborted(0, All)
		must(t, err)
		wantPrinted(t, name+", then rebuilt", found, "[{7 0}]")
	}
}

func TestTransactionIndexStaysInMemoryOnAFullDisk(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	f.abortedTransaction(8)
	f.roll()
	f.remove(checkpointPath, pathOf(0, txnIndexSuffix), pathOf(4, producersSuffix))
	f.disk.fail(vfs.OpCreate, txnIndexSuffix+".tmp", syscall.ENOSPC)
	f.reopen(Config{})
	wantAborted := func(from, upTo id.Offset, want string) {
		t.Helper()
		found, err := f.Aborted(from, upTo)
		must(t, err)
		wantPrinted(t, fmt.Sprint("aborted from ", from, " to ", upTo), found, want)
	}
	wantAborted(0, 2, "[{7 0}]")
	wantAborted(2, 4, "[{8 2}]")
	// Either of these would let the next start trust a file that does not exist.
	wantEqual(t, "a snapshot was written", f.has(pathOf(4, producersSuffix)), false)
	wantEqual(t, "descriptions captured", len(capture(f.Log).pending), 0)
	f.truncateTo(2)
	wantAborted(0, 2, "[{7 0}]")
}

func TestTransactionIndexWithAnotherProducerIsRebuilt(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	f.roll()
	must(t, f.Close())
	flip(t, f.disk, pathOf(0, txnIndexSuffix), 9) // only the checksum reveals this
	f.reopen(Config{})
	found, err := f.Aborted(0, All)
	must(t, err)
	wantPrinted(t, "aborted", found, "[{7 0}]")
}

// Builds that know no transactions could not read its snapshots otherwise.
func TestLogWithoutTransactionsGetsNoTransactionIndex(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"recovery":   func(f *fixture) { f.reopen(Config{}) },
		"compaction": func(f *fixture) { must(t, f.compactAll(nil)) },
		"a check":    func(f *fixture) { must(t, errorOf(f.Repairer().RebuildTxnIndexes(func() error { return nil }))) },
	} {
		f := newFixture(t, 1, 1)
		change(f)
		wantEqual(t, name+": has an index", f.has(pathOf(0, txnIndexSuffix)), false)
		wantEqual(t, name+": transactional", f.Producers().Transactional(), false)
	}
}

func TestAbortedTransactionsAreFoundExactlyWhereTheyOverlap(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 7, 0, 0, 1))
	f.abortedTransaction(8)
	f.roll()
	f.abortedTransaction(9)
	f.endTransaction(7, false)
	for _, sealed := range []bool{false, true} {
		if sealed {
			f.roll()
		}
		for offsets, want := range map[[2]id.Offset]string{
			{0, 1}: "[{7 0}]", {0, 2}: "[{8 1} {7 0}]", {2, 3}: "[{8 1} {7 0}]",
			{3, 4}: "[{9 3} {7 0}]", {4, 5}: "[{9 3} {7 0}]", {5, 6}: "[{7 0}]",
		} {
			found, err := f.Aborted(offsets[0], offsets[1])
			must(t, err)
			wantPrinted(t, fmt.Sprint(offsets, ", sealed ", sealed), found, want)
		}
	}
}

func TestTransactionIndexIsNotRepairedOnceItsSegmentIsDeleted(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	f.roll()
	f.disk.once(vfs.OpReadAt, logSuffix, func() { must(t, f.Retention().SetLogStart(2, now)) })
	deleted := f.segments.current.Load().sealed[0]
	rebuilt, err := f.Repairer().RebuildTxnIndexes(func() error { return nil })
	must(t, err)
	wantEqual(t, "rebuilt if deleted during the walk", rebuilt, 0)
	wrote, err := f.Repairer().repairTxnIndex(deleted, []aborted{{AbortedTransaction{7, 0}, 1, 2}})
	must(t, err)
	wantEqual(t, "rebuilt if deleted after the walk", wrote, false)
}
