package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestIndexWithRepeatedPositionsIsCorrupt(t *testing.T) {
	f := newFixture(t, 3, 0)
	f.overwrite(pathOf(0, indexSuffix), encodeIndex([]indexEntry{{1, 78}, {2, 78}}))
	_, _, err := loadIndexes(f.disk, logDir, 0, f.Size())
	wantError(t, err, errBadIndex)
}

func TestLargeIndexFileIsSearchedLikeOneInMemory(t *testing.T) {
	f := newFixture(t)
	var index []indexEntry
	for i := range uint32(3 * indexWindow) {
		index = append(index, indexEntry{2*i + 1, 100 * (i + 1)})
	}
	f.overwrite(pathOf(0, indexSuffix), encodeIndex(index))
	s := &segment{size: math.MaxInt32}
	for offset := range int64(2 * len(index)) {
		got := lastEntryInFile(f.disk, logDir, s, indexBound{offset, math.MaxInt64})
		wantEqual(t, fmt.Sprint("entry for ", offset), got, floorEntry(index, offset))
	}
	f.disk.fail(vfs.OpReadAt, indexSuffix, syscall.EIO)
	wantEqual(t, "entry after a read error", lastEntryInFile(f.disk, logDir, s, indexBound{99, 9999}), indexEntry{})
}

func TestLargeTimeIndexFileIsSearchedLikeOneInMemory(t *testing.T) {
	f := newFixture(t)
	var times []timeEntry
	for i := range uint32(3 * indexWindow) {
		times = append(times, timeEntry{int64(2*i + 1), i})
	}
	f.overwrite(pathOf(0, timeIndexSuffix), encodeTimes(times))
	for ts := range int64(2*len(times) + 1) {
		got, err := floorTimeInFile(f.disk, logDir, &segment{}, ts)
		must(t, err)
		wantEqual(t, fmt.Sprint("entry for ", ts), got, floorTime(times, ts))
	}
}

// timedSegment returns a log with one sealed segment. Each batch is indexed, and its timestamp is its offset.
func timedSegment(t *testing.T, batches int64) *fixture {
	f := newFixture(t)
	f.reopen(Config{IndexIntervalBytes: 1})
	for timestamp := range batches {
		f.lead(batchAt(t, 1, 10, "v", timestamp, nil))
	}
	f.roll()
	f.sync()
	return f
}

func TestSearchByTimeReadsLittleOfTheIndexes(t *testing.T) {
	const batches = 16 * indexWindow
	f := timedSegment(t, batches)
	read := 0
	f.disk.before = func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && !strings.HasSuffix(op.Name, logSuffix) {
			read += op.Len
		}
		return nil
	}
	got, _, err := f.TimeIndex().OffsetForTime(batches / 3)
	must(t, err)
	wantEqual(t, "offset", got.Offset, batches/3)
	// Each index gets one search, of a few single entries and a window.
	if read == 0 || read > (indexWindow+8)*(indexEntrySize+timeEntrySize) {
		t.Errorf("read %d bytes of indexes with %d entries", read, batches)
	}
}

func TestSearchByTimeNeedsNoTimeIndex(t *testing.T) {
	const batches = 3 * indexWindow
	path := pathOf(0, timeIndexSuffix)
	for name, damage := range map[string]func(*fixture){
		"missing":    func(f *fixture) { must(t, f.disk.Remove(path)) },
		"empty":      func(f *fixture) { f.overwrite(path, nil) },
		"zeros":      func(f *fixture) { f.overwrite(path, make([]byte, batches*timeEntrySize)) },
		"torn":       func(f *fixture) { f.overwrite(path, encodeTimes([]timeEntry{{1, 1}, {2, 2}})[:timeEntrySize+5]) },
		"unreadable": func(f *fixture) { f.disk.fail(vfs.OpReadAt, timeIndexSuffix, syscall.EIO) },
	} {
		f := timedSegment(t, batches)
		damage(f)
		got, _, err := f.TimeIndex().OffsetForTime(batches - 2)
		must(t, err)
		wantEqual(t, name, got.Offset, batches-2)
	}
}

// Both entries match their batches, so only their order shows that the second would skip a record.
func TestSearchByTimeIgnoresTimeEntriesOutOfOrder(t *testing.T) {
	f := newFixture(t)
	for _, timestamp := range []int64{30, 10, 40} {
		f.lead(batchAt(t, 1, 10, "v", timestamp, nil))
	}
	f.roll()
	f.overwrite(pathOf(0, timeIndexSuffix), encodeTimes([]timeEntry{{30, 0}, {10, 1}}))
	first, _, err := f.TimeIndex().OffsetForTime(20)
	must(t, err)
	wantEqual(t, "offset", first.Offset, 0)
}

func TestSearchByTimeReportsErrorsOtherThanCorruption(t *testing.T) {
	for _, batches := range []int64{3, 3 * indexWindow} {
		for _, kind := range []vfs.OpKind{vfs.OpOpen, vfs.OpSize, vfs.OpReadAt} {
			f := timedSegment(t, batches)
			f.disk.fail(kind, timeIndexSuffix, syscall.ENOMEM)
			_, _, err := f.TimeIndex().OffsetForTime(1)
			wantError(t, err, syscall.ENOMEM)
		}
	}
}

func TestLargeBatchesAreNotReadInVain(t *testing.T) {
	const batches, size = 4, 100_000
	var read int64
	l, _ := open(t, countReads(vfs.NewMem(nil), logSuffix, &read), Config{})
	for offset := range id.Offset(batches) {
		_, err := l.AppendAsFollower(assigned(batch(t, 1, size, "v", nil), offset, 0), now)
		must(t, err)
	}
	read = 0
	wantEqual(t, "has a batch without a timestamp", l.TimeIndex().HasUntimed(0), false)
	wantEqual(t, "bytes read for the headers", read, batches*headerWindow)

	read = 0
	data, err := l.Read(Fetch{UpTo: All, MaxBytes: 2 * size})
	must(t, err)
	if read > int64(len(data))+maxWastedRead {
		t.Errorf("read %d bytes to return %d", read, len(data))
	}

	read = 0
	atEnd, err := l.SizeAt(batches)
	must(t, err)
	wantEqual(t, "size and bytes read at the log end", int64(atEnd)+read, 0)
}

func TestSearchByTimePassesAMisplacedIndexEntry(t *testing.T) {
	f := newFixture(t, 3, 0)
	f.overwrite(pathOf(0, indexSuffix), encodeIndex([]indexEntry{{0, 7}}))
	got, _, err := f.TimeIndex().OffsetForTime(now)
	must(t, err)
	wantEqual(t, "record", got, TimedOffset{Timestamp: now})
}

func TestLargestTimestampIsFoundFromALogStartInAHole(t *testing.T) {
	f := newLooseFixture(t)
	f.lead(numbered(t, 0, 0))
	must(t, f.Retention().SetLogStart(5, now))
	got, _, err := f.TimeIndex().OffsetOfMaxTimestamp()
	must(t, err)
	wantEqual(t, "offset", got.Offset, farOffset+1)
}

func TestIndexEntriesAreAddedOnlyToTheIntactIndexOfTheSameSegment(t *testing.T) {
	index := pathOf(0, indexSuffix)
	for name, change := range map[string]func(*fixture){
		"the index is lost":    func(f *fixture) { f.remove(index) },
		"the index is corrupt": func(f *fixture) { f.overwrite(index, []byte{1}) },
		"the segment was replaced": func(f *fixture) {
			f.truncateTo(1)
			f.roll()
		},
	} {
		f := newFixture(t, 3, 0)
		s := f.segments.current.Load().sealed[0]
		change(f)
		f.disk.fail(vfs.OpCreate, "", errors.New(name+", but a file was written"))
		must(t, f.Repairer().addIndexEntries(s, []indexEntry{{2, uint32(f.position(2))}}))
	}
}

// After a clean start, the time index may end with an entry behind the last one of the offset index.
func TestTimeEntriesBehindTheOffsetIndexAreThinned(t *testing.T) {
	a := active{index: []indexEntry{{1, 100}}, times: []timeEntry{{10, 1}, {20, 2}, {30, 3}}}
	a.thinTimes(indexLimit{cells: 4, newest: 1}, 1024)
	wantPrinted(t, "entries", a.times, "[{10 1} {30 3}]")
}

func TestRangeOfBatchesEndsExactlyAtItsLimits(t *testing.T) {
	f := newFixture(t, 5)
	r := f.reader.segment(f.segments.current.Load(), 0)
	first := batchLocation{size: f.position(1)}
	byOffset, _ := r.rangeFrom(first, 1<<20, 3)
	bySize, _ := r.rangeFrom(first, f.position(3), All)
	wantEqual(t, "up to an offset", byOffset, batchRange{f.position(3), 3})
	wantEqual(t, "up to a size", bySize, batchRange{f.position(3), 3})
}

func TestIndexesMustBeInOrderAndWithinTheSegment(t *testing.T) {
	const size = 100
	for name, c := range map[string]struct {
		index, times []byte
		want         error
	}{
		"valid":               {encodeIndex([]indexEntry{{1, 9}, {2, size - 1}}), nil, nil},
		"valid times":         {nil, encodeTimes([]timeEntry{{5, 1}, {6, 1}}), nil},
		"a repeated offset":   {encodeIndex([]indexEntry{{1, 9}, {1, 20}}), nil, errBadIndex},
		"at the end":          {encodeIndex([]indexEntry{{1, size}}), nil, errBadIndex},
		"a repeated time":     {nil, encodeTimes([]timeEntry{{5, 1}, {5, 2}}), errBadIndex},
		"an earlier offset":   {nil, encodeTimes([]timeEntry{{5, 2}, {6, 1}}), errBadIndex},
		"a part of an entry":  {make([]byte, indexEntrySize-1), nil, errBadIndex},
		"one of a time entry": {nil, make([]byte, timeEntrySize-1), errBadIndex},
	} {
		f := newFixture(t)
		f.overwrite(pathOf(0, indexSuffix), c.index)
		f.overwrite(pathOf(0, timeIndexSuffix), c.times)
		_, _, err := loadIndexes(f.disk, logDir, 0, size)
		wantEqual(t, name, errors.Is(err, c.want), true)
	}
}

func TestReadPassesAWrongIndexEntry(t *testing.T) {
	for name, batches := range map[string]int{"at a later batch": 2, "at the end of the file": 3} {
		for _, holes := range []bool{false, true} {
			f := newFixture(t, 3, 0)
			if holes {
				must(t, f.compaction.noteCompacted(0, 0))
			}
			f.overwrite(pathOf(0, indexSuffix), encodeIndex([]indexEntry{{1, uint32(f.position(batches))}}))
			data, err := f.Read(Fetch{Offset: 1, UpTo: All, MinOneBatch: true})
			must(t, err)
			wantPrinted(t, fmt.Sprint(name, ", holes ", holes), baseOffsets(t, data), "[1]")
		}
	}
}

func TestSearchByTimePassesAWrongTimeEntry(t *testing.T) {
	for name, entry := range map[string]timeEntry{"an earlier time": {15, 2}, "a later offset": {10, 9}} {
		f := newFixture(t)
		for _, timestamp := range []int64{10, 20, 30, 10} {
			f.lead(batchAt(t, 1, 10, "v", timestamp, nil))
		}
		f.roll()
		f.overwrite(pathOf(0, timeIndexSuffix), encodeTimes([]timeEntry{entry}))
		first, _, err := f.TimeIndex().OffsetForTime(20)
		must(t, err)
		wantEqual(t, name, first.Offset, 1)
	}
}

func TestHeaderWalkRefusesAnImpossibleBatch(t *testing.T) {
	intact := numbered(t, 0, 0)
	tooShort := slices.Clone(intact)
	binary.BigEndian.PutUint32(tooShort[record.PrefixSize-4:], record.HeaderSize-record.PrefixSize-1)
	for name, data := range map[string][]byte{
		"a part of a header":    intact[:record.HeaderSize-1],
		"shorter than a header": tooShort,
		"longer than the file":  intact[:len(intact)-1],
	} {
		f := newFixture(t)
		f.overwrite(pathOf(0, logSuffix), data)
		_, _, _, err := seek(f.segments.current.Load().active.log, 0, int64(len(data)), func(record.Batch) bool { return true })
		wantEqual(t, name+" is corrupt", errors.Is(err, record.ErrCorrupt), true)
	}
}
