package log

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestCompactionLagGoesByTimestampOrFileTime(t *testing.T) {
	const limit, none = now, record.NoTimestamp
	for name, c := range map[string]struct {
		timestamp, fileTime int64
		cleaned             bool
		want                string
	}{
		"old records in a new file":    {limit, limit + 1, false, "dirty"},
		"new records in an old file":   {limit + 1, limit, false, "too young"},
		"no timestamps, an old file":   {none, limit, false, "dirty"},
		"no timestamps, a new file":    {none, limit + 1, false, "too young"},
		"a file that compaction wrote": {none, limit + 1, true, "clean"},
	} {
		f := newFixture(t)
		f.lead(batchAt(t, 1, 10, "v", c.timestamp, nil))
		f.roll()
		if c.cleaned {
			must(t, f.compaction.noteCompacted(1, 0))
		}
		must(t, f.disk.SetModTime(pathOf(0, logSuffix), time.UnixMilli(c.fileTime)))
		clean, dirty, since := f.Cleaner().Dirty(All, limit)
		got := "too young"
		switch {
		case clean > 0:
			got = "clean"
		case dirty > 0:
			got = "dirty"
			wantEqual(t, name+": dirty since", since, c.timestamp)
		}
		wantEqual(t, name, got, c.want)
	}
}

func TestCompactionRemovesRecordsWithoutAKey(t *testing.T) {
	f := newFixture(t, 2, 0)
	must(t, f.compactAll(nil))
	wantEqual(t, "records", len(valuesOf(t, f.Log, "")), 0)
}

func TestCompactionEndsWithItsLog(t *testing.T) {
	f := newFixture(t, 1, 1, 0)
	wantError(t, f.compactAll(func(int) error { return f.Close() }), ErrClosed)
	f.disk.before = func(op vfs.Op) error {
		t.Errorf("the compaction of a closed log accesses %s", op.Name)
		return nil
	}
	wantError(t, f.compactAll(nil), nil)
}

func TestRetentionAfterASwapDoesNotUndoTheProgress(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.disk.once(vfs.OpClose, logSuffix, func() { must(t, f.Retention().SetLogStart(2, now)) })
	must(t, f.compactAll(nil))
	wantEqual(t, "log start", f.LogStart(), 2)
	wantEqual(t, "cleaned", f.CleanedTo(), 2)
}

func TestSwapIsAbandonedIfALaterInputWasTruncated(t *testing.T) {
	for _, refilled := range []bool{false, true} {
		f := newFixture(t, 2, 2, 0)
		f.disk.once(vfs.OpSync, ".log.tmp", func() {
			f.truncateTo(3)
			if refilled {
				f.follow(numbered(t, 3, 1))
				f.roll()
			}
		})
		must(t, f.compactAll(nil))
		wantEqual(t, "records", id.Offset(len(valuesOf(t, f.Log, ""))), f.LogEnd())
		wantEqual(t, "cleaned", f.CleanedTo(), 0)
	}
}

func TestSegmentsAreNotMergedAcrossAWideHole(t *testing.T) {
	f := newLooseFixture(t)
	f.roll()
	must(t, f.compactAll(nil))
	wantEqual(t, "segment of the last record", f.BaseOf(farOffset), farOffset)
}

func TestCompactionKeepsEpochsBelowTheLogStart(t *testing.T) {
	f := newFixture(t)
	for epoch := range id.LeaderEpoch(3) {
		_, err := f.AppendAsLeader(idempotentBatch(t, int64(epoch), 0, 0, 1), epoch+1, now)
		must(t, err)
	}
	f.roll()
	must(t, f.Retention().SetLogStart(2, now))
	must(t, f.compactAll(nil))
	wantEqual(t, "epoch of the first batch", record.Batch(f.content(pathOf(0, logSuffix))).LeaderEpoch(), 1)
}

func TestCompactionRefusesABatchThatReachesIntoTheNextSegment(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.corruptOffset(0, f.position(1), 2)
	wantError(t, f.compactAll(nil), record.ErrCorrupt)
}

func TestOnlyExactNamesAreParsed(t *testing.T) {
	for name, want := range map[string]bool{
		"0-9.swap": true, "9.swap": false, "x-9.swap": false, "0-x.swap": false, "0-9": false,
	} {
		_, _, ok := parseSwapName(name)
		wantEqual(t, name, ok, want)
	}
	_, ok := parseSegmentName("-0000000000000000001.log", logSuffix)
	wantEqual(t, "a negative base offset", ok, false)
	_, ok = parseSegmentName("1.log", logSuffix)
	wantEqual(t, "too few digits", ok, false)
	_, ok = parseSegmentName("00000000000000000001", logSuffix)
	wantEqual(t, "no suffix", ok, false)
	_, ok = parseSkippedName("x-00000000000000000002.skipped")
	wantEqual(t, "a skip without its first offset", ok, false)
	_, ok = parseSkippedName("00000000000000000001-00000000000000000002.swap")
	wantEqual(t, "a swap file as a skip", ok, false)
}

func TestReplacedByFollowsTheLeaderUntilAReset(t *testing.T) {
	f := newFixture(t)
	must(t, f.FilledFrom(0, 9))
	wantEqual(t, "after a fetch", f.ReplacedBy(), 9)
	must(t, f.TruncateFullyAndStartAt(5, now))
	wantEqual(t, "after a reset", f.ReplacedBy(), 5)
}

func TestCorruptCompactionStateClaimsNoProgress(t *testing.T) {
	f := newFixture(t, 3, 0)
	must(t, f.compaction.noteCompacted(1, 0))
	const path = logDir + "/" + compactedFile
	f.overwrite(path, bytes.Replace(f.content(path), []byte("to 1"), []byte("to 3"), 1))
	f.reopen(Config{})
	wantEqual(t, "cleaned", f.CleanedTo(), 0)
	wantEqual(t, "gaps", f.compaction.gaps(), anywhere)
}

// keyed returns a batch with one record of key "k", or a tombstone if value is nil.
func keyed(t *testing.T, offset id.Offset, value []byte) record.Batch {
	b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Key: []byte("k"), Value: value}})
	must(t, err)
	return assigned(b, offset, 0)
}

// The tombstone or marker is at offset 5, and its delete horizon is now.
func TestDeletesAreRemovedOnlyPastBothLimits(t *testing.T) {
	codecs := record.NewCodecs(0)
	for name, c := range map[string]struct {
		now       int64
		deletesTo id.Offset
		removed   bool
	}{
		"at both limits":            {now, 6, true},
		"before the horizon":        {now - 1, 6, false},
		"a follower still lacks it": {now, 5, false},
	} {
		for _, original := range []record.Batch{keyed(t, 5, nil), abortMarker(t, 7, 5)} {
			b, err := codecs.Filter(nil, original, now, func(*record.Record) bool { return true })
			must(t, err)
			f := newFixture(t)
			cleaner := compactor{
				cleaner: f.Log.Cleaner(), v: f.segments.current.Load(), codecs: codecs, keys: newKeyMap(1, 1<<10),
				rules: CompactRules{Now: c.now}, deletesTo: c.deletesTo, done: Compacted{To: 6},
			}
			var kept []byte
			if original.IsControl() {
				kept, err = cleaner.keepMarker(nil, b, &active{})
			} else {
				kept, err = cleaner.keep(nil, b)
			}
			must(t, err)
			what := fmt.Sprint(name, ", marker ", original.IsControl())
			wantEqual(t, what+": removed", len(kept) == 0, c.removed)
			wantEqual(t, what+": raises DeletesFrom", cleaner.deletesRemovedTo == 6, c.removed)
		}
	}
}

// Older values of the key stay as long as the tombstone is not in the key map.
func TestTombstoneGetsItsHorizonOnlyInsideTheKeyMap(t *testing.T) {
	for keyMapEnd, want := range map[id.Offset]bool{5: false, 6: true} {
		f := newFixture(t)
		cleaner := compactor{
			cleaner: f.Log.Cleaner(), v: f.segments.current.Load(), codecs: record.NewCodecs(0), keys: newKeyMap(1, 1<<10),
			rules: CompactRules{Now: now}, done: Compacted{To: keyMapEnd},
		}
		kept, err := cleaner.keep(nil, keyed(t, 5, nil))
		must(t, err)
		_, hasHorizon := record.Batch(kept).DeleteHorizon()
		wantEqual(t, fmt.Sprint("the key map ends at ", keyMapEnd), hasHorizon, want)
	}
}

func TestFirstDirtyRecordSupersedesACleanOne(t *testing.T) {
	f := newFixture(t)
	for _, value := range []string{"old", "new"} {
		f.lead(keyed(t, 0, []byte(value)))
		f.roll()
		must(t, f.compactAll(nil))
	}
	wantPrinted(t, "values", valuesOf(t, f.Log, "k"), "[new]")
	wantError(t, f.compactAll(func(int) error { return errors.New("a clean log was read") }), nil)
}

func TestCompactionContinuesBehindASegmentThatRetentionDeletes(t *testing.T) {
	f := newFixture(t, 1, 1, 0)
	f.disk.once(vfs.OpReadAt, logSuffix, func() { must(t, f.Retention().SetLogStart(1, now)) })
	must(t, f.compactAll(nil))
	wantEqual(t, "cleaned", f.CleanedTo(), 2)
}

func TestBatchLargerThanTheKeyMapIsCompacted(t *testing.T) {
	f := newFixture(t)
	f.lead(batch(t, 500, 1, "v", nil))
	f.roll()
	done, err := f.Cleaner().Compact(t.Context(), CompactRules{UpTo: All, MemoryBytes: 1})
	must(t, err)
	wantEqual(t, "cleaned", done.To, 500)
}

func TestRecordAboveTheHighWatermarkSupersedesNothing(t *testing.T) {
	f := newFixture(t)
	f.lead(keyed(t, 0, []byte("committed")), keyed(t, 0, []byte("uncommitted")))
	f.roll()
	_, err := f.Cleaner().Compact(t.Context(), CompactRules{UpTo: 1, MemoryBytes: 1 << 16})
	must(t, err)
	wantPrinted(t, "values", valuesOf(t, f.Log, "k"), "[committed uncommitted]")
}

func TestAbortedRecordsAndMarkersSupersedeNothing(t *testing.T) {
	const keyOfAbortMarkers = "\x00\x00\x00\x00"
	f := newFixture(t)
	transactional := record.BatchHeader{ProducerID: 7, Transactional: true}
	putKey(t, f.Log, record.PlainHeader(), "k", "committed")
	putKey(t, f.Log, record.PlainHeader(), keyOfAbortMarkers, "committed")
	putKey(t, f.Log, transactional, "k", "aborted")
	f.endTransaction(7, false)
	f.endTransaction(8, false) // it ends no transaction
	f.roll()
	must(t, f.compactAll(nil))
	wantPrinted(t, "values", valuesOf(t, f.Log, "k"), "[committed]")
	wantEqual(t, "first value of the markers' key", valuesOf(t, f.Log, keyOfAbortMarkers)[0], "committed")
}

func TestTruncationAfterASwapUndoesTheProgress(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.disk.once(vfs.OpClose, logSuffix, func() { f.truncateTo(1) })
	must(t, f.compactAll(nil))
	wantEqual(t, "cleaned", f.CleanedTo(), 0)
}

func TestCompactionLeavesACorruptSegmentUnchanged(t *testing.T) {
	f := newLooseFixture(t) // where a segment may end early
	flip(t, f.disk, pathOf(0, logSuffix), record.HeaderSize)
	before := string(f.content(pathOf(0, logSuffix)))
	wantError(t, f.compactAll(nil), record.ErrCorrupt)
	wantEqual(t, "segment", string(f.content(pathOf(0, logSuffix))), before)
}

func TestOnlyANewTombstoneGetsAHorizon(t *testing.T) {
	codecs := record.NewCodecs(0)
	all := func(*record.Record) bool { return true }
	both, err := codecs.Build(nil, record.PlainHeader(),
		[]record.Record{{Key: []byte("deleted")}, {Offset: 1, Key: []byte("k"), Value: []byte("v")}})
	must(t, err)
	withHorizon, err := codecs.Filter(nil, both, now+1, all)
	must(t, err)
	for name, c := range map[string]struct {
		batch record.Batch
		want  int64
	}{
		"no tombstone":              {keyed(t, 0, []byte("v")), 0},
		"a tombstone, then a value": {both, now + 9},
		"an earlier horizon":        {withHorizon, now + 1},
	} {
		f := newFixture(t)
		cleaner := compactor{
			cleaner: f.Log.Cleaner(), v: f.segments.current.Load(), codecs: codecs, keys: newKeyMap(1, 1<<10),
			rules: CompactRules{Now: now, DeletesKept: 9}, done: Compacted{To: 2},
		}
		kept, err := cleaner.keep(nil, c.batch)
		must(t, err)
		horizon, hasHorizon := record.Batch(kept).DeleteHorizon()
		if !hasHorizon {
			horizon = 0
		}
		wantEqual(t, name, horizon, c.want)
	}
}

// A new replica would otherwise not learn the epoch that fences earlier instances of the producer.
func TestExpiredMarkerStaysWhileItHasTheProducersEpoch(t *testing.T) {
	f := newFixture(t)
	for epoch := range int16(2) {
		_, err := f.AppendMarker(marker(7, epoch, true), 0, now)
		must(t, err)
	}
	compactOften(t, f.Log, 0)
	first := readAll(t, f.Log)[0]
	wantPrinted(t, "offset and records of the first batch", fmt.Sprint(first.BaseOffset(), first.Count()), "1 0")
}

func TestBoundsOfCompactionAreDurableBeforeItsSwap(t *testing.T) {
	f := newFixture(t)
	for range 2 {
		f.lead(keyed(t, 0, []byte("v")))
		f.roll()
		checked := false
		f.disk.once(vfs.OpRename, swapSuffix, func() {
			l, _ := open(t, f.disk.afterPowerLoss(), Config{})
			wantEqual(t, "ReplacedBy", l.ReplacedBy(), f.LogEnd())
			checked = true
		})
		must(t, f.compactAll(nil))
		wantEqual(t, "swapped", checked, true)
	}
}

func TestSwapKeepsTheMapsOfOtherSegments(t *testing.T) {
	m := newMappedLog(t, 0, record.None)
	_, err := m.open(m.fs, mappedDir).Cleaner().Compact(t.Context(), CompactRules{UpTo: 10, MemoryBytes: 1 << 16})
	must(t, err)
	m.expectMaps(10, 20)
}

func TestRemovedOffsetsNoLongerCountAsCompacted(t *testing.T) {
	for name, remove := range map[string]func(*fixture){
		"truncated": func(f *fixture) { f.truncateTo(2) },
		"reset":     func(f *fixture) { must(t, f.TruncateFullyAndStartAt(2, now)) },
	} {
		for _, cleaned := range []id.Offset{1, 4} {
			f := newFixture(t, 4, 0)
			must(t, f.compaction.noteCompacted(cleaned, 4))
			remove(f)
			wantEqual(t, name+": cleaned", f.CleanedTo(), min(cleaned, 2))
			wantEqual(t, name+": DeletesFrom", f.DeletesFrom(), 2)
		}
	}
}

func TestSegmentsAreMergedUpToTheLimitsOfSizeAndIndexes(t *testing.T) {
	const segmentBytes = 100
	for name, c := range map[string]struct {
		size int64
		next segment
		want bool
	}{
		"at every limit":      {50, segment{size: math.MaxInt32 - 50, next: math.MaxInt32}, true},
		"more than half full": {51, segment{}, false},
		"too many bytes":      {50, segment{size: math.MaxInt32 - 49}, false},
		"too many offsets":    {50, segment{next: math.MaxInt32 + 1}, false},
	} {
		wantEqual(t, name, mayMerge(&active{size: c.size}, &c.next, segmentBytes), c.want)
	}
}

func TestOnlyTransactionalBatchesWithinAnAbortAreAborted(t *testing.T) {
	cleaner := compactor{aborted: map[int64][]aborted{7: {{AbortedTransaction{7, 3}, 6, 7}}}}
	for name, c := range map[string]struct {
		batch []byte
		want  bool
	}{
		"an earlier transaction": {assigned(txnBatch(t, 7, 0, 0, 1), 2, 0), false},
		"the first batch":        {assigned(txnBatch(t, 7, 0, 0, 1), 3, 0), true},
		"not transactional":      {assigned(idempotentBatch(t, 7, 0, 0, 1), 4, 0), false},
		"the marker":             {abortMarker(t, 7, 6), true},
		"a later transaction":    {assigned(txnBatch(t, 7, 0, 0, 1), 7, 0), false},
	} {
		_, isAborted := cleaner.abortedWith(c.batch)
		wantEqual(t, name, isAborted, c.want)
	}
}

func TestCompactionOfOneBatch(t *testing.T) {
	for name, c := range map[string]struct {
		batch record.Batch
		kept  bool
	}{
		"no key, inside the key map":  {numbered(t, 5, 0), false},
		"no key, behind the key map":  {numbered(t, 6, 0), true},
		"an emptied marker":           {record.Emptied(nil, abortMarker(t, 8, 5)), false},
		"the last of producer 0":      {assigned(idempotentBatch(t, 0, 0, 0, 1), 0, 0), true},
		"its producer has no batches": {assigned(idempotentBatch(t, 7, 0, 0, 1), 5, 0), false},
	} {
		f := newFixture(t)
		f.lead(idempotentBatch(t, 0, 0, 0, 1))
		f.endTransaction(7, true)
		cleaner := compactor{
			cleaner: f.Log.Cleaner(), v: f.segments.current.Load(), codecs: record.NewCodecs(0), keys: newKeyMap(1, 1<<10),
			rules: CompactRules{Now: now}, done: Compacted{To: 6},
		}
		var kept []byte
		var err error
		if c.batch.IsControl() {
			kept, err = cleaner.keepMarker(nil, c.batch, &active{})
		} else {
			kept, err = cleaner.keep(nil, c.batch)
		}
		must(t, err)
		wantEqual(t, name, len(kept) > 0, c.kept)
	}
}

func TestDeleteHorizonDoesNotOverflow(t *testing.T) {
	for kept, want := range map[int64]int64{math.MaxInt64 - now: math.MaxInt64, math.MaxInt64 - now + 1: 0} {
		rules := CompactRules{Now: now, DeletesKept: kept}
		wantEqual(t, "horizon", rules.horizon(), want)
	}
}

func TestRetentionBeforeASwapDoesNotEndTheCompaction(t *testing.T) {
	for _, start := range []id.Offset{1, 2} {
		f := newFixture(t, 1, 1, 0)
		f.disk.once(vfs.OpSync, ".log.tmp", func() { must(t, f.Retention().SetLogStart(start, now)) })
		must(t, f.compactAll(nil))
		wantEqual(t, "first segment", f.FirstBase(), start)
		wantEqual(t, "cleaned", f.CleanedTo(), 2)
	}
}

func TestCompactionRefusesASegmentThatEndsEarly(t *testing.T) {
	f := newFixture(t, 2, 0)
	must(t, truncateFile(f.disk.mem, pathOf(0, logSuffix), f.position(1)))
	f.reopen(Config{})
	wantError(t, f.compactAll(nil), record.ErrCorrupt)
}

func TestCompactionStateSurvivesEachKindOfRestart(t *testing.T) {
	for name, stop := range map[string]func(*fixture){"a kill": func(*fixture) {}, "a shutdown": (*fixture).shutDown} {
		f := newFixture(t, 5, 0)
		must(t, f.compaction.noteReplaced(2, 1, 3))
		stop(f)
		l, _, err := openAgain(f.disk, logDir, Config{})
		must(t, err)
		wantPrinted(t, name, fmt.Sprint(l.CleanedTo(), l.DeletesFrom(), l.ReplacedBy()), "2 1 3")
		wantEqual(t, name+": gaps", l.compaction.gaps(), within)
	}
}

func TestRecoveryDurablyLowersTheCleanedOffsetToTheLogEnd(t *testing.T) {
	f := newFixture(t, 2)
	must(t, f.compaction.noteCompacted(3, 0))
	f.reopen(Config{})
	f.lead(numbered(t, 0, 0))
	f.reopen(Config{})
	wantEqual(t, "cleaned", f.CleanedTo(), 2)
}

// Both answers keep its records from being removed too early.
func TestUnreadableSegmentCountsAsYoungAndUntimed(t *testing.T) {
	f := newFixture(t)
	f.lead(batchAt(t, 1, 10, "v", record.NoTimestamp, nil))
	f.roll()
	f.disk.before = func(vfs.Op) error { return syscall.EIO }
	_, dirty, _ := f.Cleaner().Dirty(All, math.MaxInt64)
	wantEqual(t, "compactable bytes", dirty, 0)
	wantEqual(t, "untimed", f.TimeIndex().HasUntimed(0), true)
}

func TestCompactionStopsWhenItsCallerDoes(t *testing.T) {
	f := newFixture(t, 2, 0)
	refused := errors.New("refused")
	calls := 0
	wantError(t, f.compactAll(func(int) error {
		calls++
		return refused
	}), refused)
	wantEqual(t, "calls of Work", calls, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, errorOf(f.Cleaner().Compact(ctx, CompactRules{UpTo: All, MemoryBytes: 1 << 16})), context.Canceled)
}

func TestCompactionDoesNotDropABatchThatItCannotDecode(t *testing.T) {
	const checksumAt, attributesAt = 17, 21
	undecodable := keyed(t, 0, []byte("v"))
	undecodable[attributesAt+1] |= byte(record.Gzip)
	binary.BigEndian.PutUint32(undecodable[checksumAt:], crc32.Checksum(undecodable[attributesAt:], castagnoli))
	for cleaned := range id.Offset(2) { // only a dirty batch is read for the key map
		f := newFixture(t)
		f.follow(undecodable)
		f.roll()
		f.follow(numbered(t, 1, 0))
		f.roll()
		must(t, f.compaction.noteCompacted(cleaned, 0))
		wantEqual(t, "compaction fails", f.compactAll(nil) != nil, true)
		wantEqual(t, "segment", string(f.content(pathOf(0, logSuffix))), string(undecodable))
	}
}

func TestClosedLogTakesNoCompactedSegment(t *testing.T) {
	f := newFixture(t, 2, 0)
	f.disk.once(vfs.OpSync, ".log.tmp", func() { must(t, f.Close()) })
	wantError(t, f.compactAll(nil), ErrClosed)
	wantEqual(t, "bytes of the segment", int64(len(f.content(pathOf(0, logSuffix)))), f.position(2))
}
