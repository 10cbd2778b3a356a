package log

import (
	"errors"
	"math"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestIdempotentBatchMustBeAloneInItsAppend(t *testing.T) {
	for name, sequence := range map[string]int32{"a retry": 0, "a new batch": 1} {
		f := newFixture(t)
		f.lead(idempotentBatch(t, 7, 0, 0, 1))
		_, err := f.AppendAsLeader(slices.Concat(idempotentBatch(t, 7, 0, sequence, 1), numbered(t, 0, 0)), 0, now)
		wantError(t, err, record.ErrInvalidRecord)
		wantEqual(t, "log end after "+name, f.LogEnd(), 1)
	}
}

func TestEmptyAppendChangesNothing(t *testing.T) {
	f := newFixture(t, 2)
	a, err := f.AppendAsLeader(nil, 0, now)
	must(t, err)
	wantEqual(t, "result", a, Appended{Base: 2, Last: 1, Timestamp: record.NoTimestamp})
}

func TestEpochThatBeginsInAHoleRaisesDeletesFrom(t *testing.T) {
	f := newFixture(t, 1)
	f.follow(numbered(t, 3, 0))
	wantEqual(t, "after a hole within an epoch", f.DeletesFrom(), 0)
	f.follow(numbered(t, 6, 1))
	wantEqual(t, "after a hole between epochs", f.DeletesFrom(), 7)
}

func TestRollOlderNeedsAnOldTimestamp(t *testing.T) {
	for name, c := range map[string]struct {
		timestamp int64
		segments  int
	}{
		"older":        {now - 1, 2},
		"at the limit": {now, 1},
		"no timestamp": {record.NoTimestamp, 1},
	} {
		f := newFixture(t)
		f.lead(batchAt(t, 1, 10, "v", c.timestamp, nil))
		must(t, f.RollOlder(now, now))
		wantEqual(t, name, len(f.SegmentRanges()), c.segments)
	}
}

// The segment still has the timestamp of its former first batch.
func TestRollOlderIgnoresATruncatedSegmentOfAClosedLog(t *testing.T) {
	f := newFixture(t, 1)
	f.truncateTo(0)
	must(t, f.Close())
	wantError(t, f.RollOlder(now+1, now), nil)
}

func TestUnfinishedRollsAreBounded(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	for range maxUnfinishedRolls + 1 {
		f.lead(numbered(t, 0, 0))
	}
	wantEqual(t, "unfinished rolls at the limit", len(f.rolls.queue), maxUnfinishedRolls)
	f.lead(numbered(t, 0, 0))
	wantEqual(t, "unfinished rolls after one more", len(f.rolls.queue), 0)
}

// A background roll would write a checkpoint without removing the mark.
func TestRollRemovesAStartMark(t *testing.T) {
	f := newFixture(t, 1, 1)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	f.lead(numbered(t, 0, 0))
	must(t, f.rolls.finish())
	f.disk.fail(vfs.OpCreate, "", syscall.ENOSPC)
	must(t, f.Retention().SetLogStart(1, now))
	wantEqual(t, "mark on the full disk", f.has(pathOf(1, startSuffix)), true)
	f.disk.before = nil
	f.lead(numbered(t, 0, 0))
	wantEqual(t, "mark after the roll", f.has(pathOf(1, startSuffix)), false)
}

func TestSegmentIsFilledToItsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		offsets []id.Offset
		want    string
	}{
		"segment.bytes":               {[]id.Offset{0, 1, 2}, "[0 2]"},
		"the largest relative offset": {[]id.Offset{0, math.MaxInt32}, "[0]"},
		"one more":                    {[]id.Offset{0, math.MaxInt32 + 1}, "[0 1]"},
	} {
		for _, perAppend := range []int{1, 3} {
			f := newFixture(t)
			must(t, f.SetConfig(Config{SegmentBytes: f.position(2)}))
			for offsets := range slices.Chunk(c.offsets, perAppend) {
				var batches [][]byte
				for _, offset := range offsets {
					batches = append(batches, numbered(t, offset, 0))
				}
				f.follow(batches...)
			}
			bases, err := offsetsOf(f.disk, logDir, logSuffix)
			must(t, err)
			wantPrinted(t, name, bases, c.want)
		}
	}
}

// The roll's checkpoint would otherwise be written after the segment that it refers to is gone.
func TestWideHoleWaitsForUnfinishedRolls(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{BackgroundRolls: true})
	f.rolls.manual = true
	f.follow(numbered(t, 0, 0), numbered(t, farOffset, 0))
	wantEqual(t, "all rolls have ended", f.rolls.idle(), true)
}

func TestBatchThatLacksOneRecordAllowsHoles(t *testing.T) {
	f := newFixture(t, 1)
	wantEqual(t, "before", f.compaction.gaps(), none)
	f.follow(record.Emptied(nil, numbered(t, 1, 0)))
	wantEqual(t, "after", f.compaction.gaps(), within)
}

// Recovery would trust the indexes of such a segment.
func TestSegmentThatEndsAtTheRecoveryPointIsNotRolledInTheBackground(t *testing.T) {
	f := newFixture(t, 1)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	must(t, f.Checkpoint())
	f.lead(numbered(t, 0, 0))
	wantEqual(t, "all rolls have ended", f.rolls.idle(), true)
}

func TestHoleInTheMiddleOfAFetchIsRecorded(t *testing.T) {
	f := newFixture(t)
	_, err := f.AppendMirrored(slices.Concat(numbered(t, 0, 0), numbered(t, 2, 1), numbered(t, 3, 1)), now)
	must(t, err)
	f.reopen(Config{})
	wantEqual(t, "log end", f.LogEnd(), 4)
	wantEqual(t, "gaps", f.compaction.gaps(), within)
	wantEqual(t, "DeletesFrom of a mirror's leader", f.DeletesFrom(), 0)
}

func TestFollowerRefusesAnEarlierEpochBeforeItWrites(t *testing.T) {
	f := newFixture(t)
	_, err := f.AppendAsFollower(slices.Concat(numbered(t, 0, 2), numbered(t, 1, 1)), now)
	wantError(t, err, ErrStaleEpoch)
	wantError(t, f.Failed(), nil)
	wantEqual(t, "log end", f.LogEnd(), 1)
}

// Its checkpoint would vouch for the files of the failed roll.
func TestNoRollEndsAfterAFailedOne(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	f.lead(numbered(t, 0, 0), numbered(t, 0, 0), numbered(t, 0, 0))
	f.disk.fail(vfs.OpSync, pathOf(0, indexSuffix), syscall.EIO)
	wantError(t, f.rolls.finish(), ErrFailed)
	wantEqual(t, "has a checkpoint", f.has(checkpointPath), false)
}

// Both limits are those of the offset index.
func TestSegmentTakesNoPositionOrOffsetBeyondAnInt32(t *testing.T) {
	accepted := errors.New("the write was attempted")
	size := int64(len(numbered(t, 0, 0)))
	for name, c := range map[string]struct {
		position int64
		offset   id.Offset
		want     error
	}{
		"at both limits":      {math.MaxInt32 - size, math.MaxInt32, accepted},
		"one byte too many":   {math.MaxInt32 - size + 1, 0, record.ErrTooLarge},
		"one offset too many": {0, math.MaxInt32 + 1, ErrNotContiguous},
	} {
		f := newFixture(t)
		f.disk.before = func(vfs.Op) error { return accepted }
		v := *f.segments.current.Load()
		v.active.size = c.position
		f.segments.writer.Lock()
		err := f.write(&v, numbered(t, c.offset, 0), now, false)
		f.segments.writer.Unlock()
		wantEqual(t, name, errors.Is(err, c.want), true)
	}
}

func TestLastOffsetThatAnIndexCanHoldNeedsNoNewSegment(t *testing.T) {
	for offset, want := range map[id.Offset]id.Offset{math.MaxInt32: 0, math.MaxInt32 + 1: 1} {
		f := newFixture(t)
		f.follow(numbered(t, 0, 0), numbered(t, offset, 0))
		wantEqual(t, "base of its segment", f.BaseOf(offset), want)
	}
	f := newFixture(t)
	f.follow(numbered(t, math.MaxInt32, 0))
	wantEqual(t, "log start", f.LogStart(), 0)
}

func TestSegmentAgeGoesByTimestampsOnlyIfBothBatchesHaveOne(t *testing.T) {
	const limit, none = 100, record.NoTimestamp
	for name, c := range map[string]struct {
		first, second, elapsed int64
		rolls                  bool
	}{
		"timestamps at the limit":      {0, limit, limit + 1, false},
		"timestamps beyond the limit":  {0, limit + 1, 0, true},
		"both are 0":                   {0, 0, limit + 1, false},
		"the first has none":           {none, now, limit, false},
		"the second has none, and old": {now, none, limit + 1, true},
	} {
		f := newFixture(t)
		f.reopen(Config{SegmentMs: limit})
		f.lead(batchAt(t, 1, 10, "v", c.first, nil))
		must(t, errorOf(f.AppendAsLeader(batchAt(t, 1, 10, "v", c.second, nil), 0, now+c.elapsed)))
		wantEqual(t, name, f.BaseOf(1) == 1, c.rolls)
	}
}

func TestFollowerFillsEachSegmentToItsSize(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{SegmentBytes: f.position(2)})
	f.follow(numbered(t, 0, 0), numbered(t, 1, 0), numbered(t, 2, 0), numbered(t, 3, 0), numbered(t, 4, 0))
	bases, err := offsetsOf(f.disk, logDir, logSuffix)
	must(t, err)
	wantPrinted(t, "segments", bases, "[0 2 4]")
}

func TestChangeWaitsForTheRollThatAnotherCallerIsFinishing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
		f.rolls.manual = true
		f.lead(numbered(t, 0, 0), numbered(t, 0, 0))
		done := make(chan error, 1)
		f.disk.once(vfs.OpSync, indexSuffix, func() {
			go func() { done <- f.rolls.finish() }()
			synctest.Wait()
			wantEqual(t, "callers that have returned", len(done), 0)
		})
		must(t, errors.Join(f.rolls.finish(), <-done))
	})
}

func TestRetryOfProducerZeroIsADuplicate(t *testing.T) {
	f := newFixture(t)
	f.lead(idempotentBatch(t, 0, 0, 0, 1), idempotentBatch(t, 0, 0, 0, 1))
	wantEqual(t, "log end", f.LogEnd(), 1)
}

func TestLeaderAppendsNothingIfABatchIsIncomplete(t *testing.T) {
	f := newFixture(t)
	_, err := f.AppendAsLeader(slices.Concat(numbered(t, 0, 0), numbered(t, 0, 0)[:record.HeaderSize]), 0, now)
	wantError(t, err, record.ErrCorrupt)
	wantEqual(t, "size", f.Size(), 0)
}

// Recovery takes each segment but the newest for durable.
func TestBackgroundRollCreatesNoSegmentAfterAFailedSync(t *testing.T) {
	f := newFixture(t)
	f.reopen(Config{SegmentBytes: 14, BackgroundRolls: true})
	f.rolls.manual = true
	f.lead(numbered(t, 0, 0))
	f.disk.fail(vfs.OpSync, logSuffix, syscall.EIO)
	wantError(t, errorOf(f.AppendAsLeader(numbered(t, 0, 0), 0, now)), ErrFailed)
	wantEqual(t, "the new segment exists", f.has(pathOf(1, logSuffix)), false)
}
