package log

import (
	"math"
	"slices"
	"testing"
	"unsafe"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func indexMemory(a *active) int {
	return cap(a.index)*int(unsafe.Sizeof(indexEntry{})) + cap(a.times)*int(unsafe.Sizeof(timeEntry{}))
}

func TestIndexesOfAFullSegmentAreSmallAndEven(t *testing.T) {
	for _, batchBytes := range []int64{4200, 16_000, 1_000_000} {
		a := newActive(0, nil, now)
		for offset := uint32(0); a.size+batchBytes <= 1<<30; offset++ {
			a.index = append(a.index, indexEntry{offset, uint32(a.size)})
			a.times = append(a.times, timeEntry{int64(offset), offset})
			a.size += batchBytes
			a.boundIndexes()
			if indexMemory(&a) > 90_000 {
				t.Fatalf("batches of %d bytes: %d bytes of indexes for %d bytes", batchBytes, indexMemory(&a), a.size)
			}
		}
		for i := 1; i < len(a.index); i++ {
			widest := 171<<10 + batchBytes
			if len(a.index)-i < offsetIndexLimit.newest {
				widest = batchBytes
			}
			if gap := int64(a.index[i].position - a.index[i-1].position); gap > widest {
				t.Fatalf("batches of %d bytes: a gap of %d bytes before entry %d of %d", batchBytes, gap, i, len(a.index))
			}
		}
		for i := 1; i < len(a.times); i++ {
			if gap := int64(a.times[i].offset-a.times[i-1].offset) * batchBytes; gap > 683<<10+batchBytes {
				t.Fatalf("batches of %d bytes: a gap of %d bytes before time entry %d", batchBytes, gap, i)
			}
		}
	}
}

// useTinyIndexes makes a few dozen batches fill the indexes. The test must not be parallel.
func useTinyIndexes(t *testing.T) {
	offsets, times := offsetIndexLimit, timeIndexLimit
	t.Cleanup(func() { offsetIndexLimit, timeIndexLimit = offsets, times })
	offsetIndexLimit = indexLimit{cells: 16, newest: 2, capacity: 24}
	timeIndexLimit = indexLimit{cells: 2, newest: 1, capacity: 4}
}

func TestThinnedIndexesFindEveryRecord(t *testing.T) {
	useTinyIndexes(t)
	rng := newRand(1)
	disk := vfs.NewMem(nil)
	cfg := Config{IndexIntervalBytes: 1, SegmentBytes: 20_000}
	l, _ := open(t, disk, cfg)
	var timestamps []int64 // by offset
	for round := range 30 {
		for range 60 {
			ts := now + int64(len(timestamps)) + rng.Int64N(40)
			_, err := l.AppendAsLeader(batchAt(t, 1, 10, "v", ts, nil), 0, now)
			must(t, err)
			timestamps = append(timestamps, ts)
		}
		if round%3 == 0 {
			l, _ = open(t, disk, cfg)
		}
		if a := &l.segments.current.Load().active; len(a.index) > offsetIndexLimit.capacity || len(a.times) > timeIndexLimit.capacity {
			t.Fatalf("round %d: the indexes have %d and %d entries", round, len(a.index), len(a.times))
		}
		timestamps = timestamps[:len(timestamps)-rng.IntN(60)]
		_, err := l.TruncateTo(id.Offset(len(timestamps)))
		must(t, err)
		newest, _, err := l.TimeIndex().OffsetOfMaxTimestamp()
		if err != nil || newest.Timestamp != slices.Max(timestamps) {
			t.Fatalf("round %d: the largest timestamp is %d, want %d: %v", round, newest.Timestamp, slices.Max(timestamps), err)
		}
	}
	for offset, ts := range timestamps {
		data, err := l.Read(Fetch{Offset: id.Offset(offset), UpTo: All, MinOneBatch: true})
		must(t, err)
		found, _, err := l.TimeIndex().OffsetForTime(ts)
		must(t, err)
		want := slices.IndexFunc(timestamps, func(other int64) bool { return other >= ts })
		if got := record.Batch(data).BaseOffset(); got != id.Offset(offset) || found.Offset != id.Offset(want) {
			t.Fatalf("offset %d: read %d, and its timestamp leads to %d, want %d", offset, got, found.Offset, want)
		}
	}
}

func TestThinnedEntriesCountTowardsSegmentIndexBytes(t *testing.T) {
	useTinyIndexes(t)
	disk := vfs.NewMem(nil)
	cfg := Config{IndexIntervalBytes: 1, IndexBytes: 100 * indexEntrySize}
	var l *Log
	for range 2 {
		var err error
		l, _, err = openAgain(disk, "data/t-0", cfg)
		must(t, err)
		commitBatches(t, l, 70, "v")
		closing := CloseAll(disk, "data")
		must(t, closing.Close(l))
		must(t, closing.End())
	}
	if got := l.BaseOf(math.MaxInt32); got != 101 {
		t.Errorf("the active segment begins at %d, want 101", got)
	}
}
