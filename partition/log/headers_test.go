package log

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A sealed segment has a batch at each offset from 0 to 4, of which 2 is a marker, and an index entry for all but the first.
func TestHeaderWalkVisitsOrSkipsEachBatch(t *testing.T) {
	const offsetLowByte, deltaLowByte, markerTypeByte = 7, 26, 69
	type files struct {
		log, index []byte
		at         []int // the position of each batch
	}
	for name, c := range map[string]struct {
		holes    bool
		from, to id.Offset
		change   func(*files)
		want     string
	}{
		"intact":                           {false, 1, 4, func(*files) {}, "1 2 3"},
		"a marker's outcome":               {false, 0, All, func(f *files) { f.log[f.at[2]+markerTypeByte] ^= 1 }, "0 1 skip@2 3 4"},
		"a base offset":                    {false, 0, All, func(f *files) { f.log[f.at[3]+offsetLowByte] = 1 }, "0 1 2 skip@3 4"},
		"an offset in the next segment":    {true, 0, All, func(f *files) { f.log[f.at[4]+offsetLowByte] = 9 }, "0 1 2 3 skip@4"},
		"a count that ends the segment":    {true, 0, 4, func(f *files) { f.log[f.at[3]+deltaLowByte] = 9 }, "0 1 2 skip@3"},
		"a truncated file":                 {false, 0, All, func(f *files) { f.log = f.log[:f.at[4]] }, "0 1 2 3 skip@4"},
		"trailing garbage":                 {false, 0, All, func(f *files) { f.log = append(f.log, make([]byte, 70)...) }, "0 1 2 3 4"},
		"corruption before the range":      {false, 2, All, func(f *files) { clear(f.log[f.at[1]:f.at[2]]); f.index = nil }, "2 3 4"},
		"corruption behind the range":      {false, 0, 3, func(f *files) { clear(f.log[f.at[3]:f.at[4]]) }, "0 1 2"},
		"an index entry of a later batch":  {false, 1, All, func(f *files) { binary.BigEndian.PutUint32(f.index[4:], uint32(f.at[3])) }, "1 2 3 4"},
		"an index entry inside of a batch": {false, 1, All, func(f *files) { f.index[7]++ }, "1 2 3 4"},
	} {
		disk := vfs.NewMem(nil)
		l, _ := open(t, disk, Config{IndexIntervalBytes: 1})
		var f files
		for i := range 5 {
			f.at = append(f.at, int(l.Size()))
			if i == 2 {
				_, err := l.AppendMarker(marker(7, 0, true), 0, now)
				must(t, err)
			} else {
				appendN(t, l, 1, 0)
			}
		}
		must(t, l.Roll(now))
		l.compaction.holes.Store(c.holes)
		l.compaction.setLoose(c.holes)
		var err error
		logPath, indexPath := segmentPath(l.Dir(), 0, logSuffix), segmentPath(l.Dir(), 0, indexSuffix)
		f.log, err = vfs.ReadFile(disk, logPath)
		must(t, err)
		f.index, err = vfs.ReadFile(disk, indexPath)
		must(t, err)
		c.change(&f)
		writeAt(t, disk, logPath, 0, f.log)
		must(t, vfs.WriteFileAtomic(disk, indexPath, f.index))
		v := l.segments.current.Load()
		v.sealed[0].size = int64(len(f.log))

		var got []string
		visit := func(b record.Batch) { got = append(got, fmt.Sprint(b.BaseOffset())) }
		skip := func(c *CorruptError) error {
			got = append(got, fmt.Sprint("skip@", c.Offset))
			return nil
		}
		must(t, l.reader.headers(v, c.from, c.to, visit, skip))
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestHeaderWalkSkipsABatchAtTheBaseOfTheNextSegment(t *testing.T) {
	f := newFixture(t, 3, 1)
	must(t, f.compaction.noteCompacted(0, 0))
	f.corruptOffset(0, f.position(2), 3)
	var visited, skipped []id.Offset
	visit := func(b record.Batch) { visited = append(visited, b.BaseOffset()) }
	must(t, f.reader.headers(f.segments.current.Load(), 0, All, visit, func(c *CorruptError) error {
		skipped = append(skipped, c.Offset)
		return nil
	}))
	wantPrinted(t, "visited", visited, "[0 1 3]")
	wantPrinted(t, "skipped", skipped, "[2]")
}
