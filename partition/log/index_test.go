package log

import (
	"errors"
	"fmt"
	"math"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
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

func TestLargeBatchesAreNotReadInVain(t *testing.T) {
	const batches, size = 4, 100_000
	var read int64
	l, _ := open(t, countReads(vfs.NewMem(nil), logSuffix, &read), Config{})
	for offset := range id.Offset(batches) {
		_, err := l.AppendAsFollower(assigned(batch(t, 1, size, "v", nil), offset, 0), now)
		must(t, err)
	}
	read = 0
	wantEqual(t, "has a batch without a timestamp", l.HasUntimed(0), false)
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
	got, _, err := f.OffsetForTime(now)
	must(t, err)
	wantEqual(t, "record", got, TimedOffset{Timestamp: now})
}

func TestLargestTimestampIsFoundFromALogStartInAHole(t *testing.T) {
	f := newLooseFixture(t)
	f.lead(numbered(t, 0, 0))
	must(t, f.SetLogStart(5, now))
	got, _, err := f.OffsetOfMaxTimestamp()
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
		s := f.view.Load().sealed[0]
		change(f)
		f.disk.fail(vfs.OpCreate, "", errors.New(name+", but a file was written"))
		must(t, f.addIndexEntries(s, []indexEntry{{2, uint32(f.position(2))}}))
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
	r := f.reader(f.view.Load(), 0)
	first := batchLocation{size: f.position(1)}
	byOffset, _ := r.rangeFrom(first, 1<<20, 3)
	bySize, _ := r.rangeFrom(first, f.position(3), All)
	wantEqual(t, "up to an offset", byOffset, batchRange{f.position(3), 3})
	wantEqual(t, "up to a size", bySize, batchRange{f.position(3), 3})
}
