package log

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The sealed segment has the offsets 0 to 4, and the active one 5.
func TestSalvageReturnsTheValidBatchesOfARange(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*fixture)
		from, to id.Offset
		want     string
	}{
		"at the log end":      {func(*fixture) {}, 6, All, "[]"},
		"before corruption":   {func(f *fixture) { f.corruptRecord(0, 2) }, 0, All, "[0 1]"},
		"behind corruption":   {func(f *fixture) { f.corruptRecord(0, 2) }, 2, 4, "[3]"},
		"below the log start": {func(f *fixture) { must(t, f.Retention().SetLogStart(2, now)) }, 1, 3, "[1 2]"},
		"a shortened file":    {func(f *fixture) { f.overwrite(pathOf(0, logSuffix), nil) }, 0, All, "[5]"},
		"a batch has moved into the next segment": {func(f *fixture) {
			must(t, f.compaction.noteCompacted(0, 0))
			f.corruptOffset(0, f.position(4), 5)
		}, 4, All, "[5]"},
	} {
		f := newFixture(t, 5, 1)
		c.change(f)
		batches, err := f.Repairer().Salvage(c.from, c.to)
		must(t, err)
		wantPrinted(t, name, baseOffsets(t, batches), c.want)
	}
}

func TestSalvageStopsAfterAMegabyte(t *testing.T) {
	f := newFixture(t, 1)
	f.follow(assigned(batch(t, 1, scanChunk, "v", nil), 1, 0), numbered(t, 2, 0))
	f.corruptRecord(0, 0)
	batches, err := f.Repairer().Salvage(0, All)
	must(t, err)
	wantPrinted(t, "batches", baseOffsets(t, batches), "[1]")
}

func TestBatchBehindCorruptionMustEndBeforeTheNextOne(t *testing.T) {
	for offset, want := range map[id.Offset]bool{1: true, 4: true, 5: false} {
		f := newFixture(t)
		f.follow(numbered(t, 0, 0), numbered(t, 5, 0))
		r := f.reader.segment(f.segments.current.Load(), 0)
		wantEqual(t, fmt.Sprint("offset ", offset, " is confirmed"), r.offsetConfirmed(0, numbered(t, offset, 0)), want)
	}
}

// The segment has the offsets 0 to 5. Each result lists the offsets of the valid batches, and the lost ranges.
func TestSalvageResumesAtTheFirstBatchThatFitsItsNeighbors(t *testing.T) {
	path := pathOf(0, logSuffix)
	erase := func(f *fixture, n int) { writeAt(t, f.disk, path, f.position(n), make([]byte, record.HeaderSize)) }
	setSize := func(f *fixture, n int, size int64) {
		length := binary.BigEndian.AppendUint32(nil, uint32(size-record.PrefixSize))
		writeAt(t, f.disk, path, f.position(n)+record.PrefixSize-4, length)
	}
	for name, c := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"a header is erased":              {func(f *fixture) { erase(f, 2) }, "0 1 [2,3) 3 4 5"},
		"a length leads to a later batch": {func(f *fixture) { setSize(f, 2, f.position(2)) }, "0 1 [2,3) 3 4 5"},
		"a length leads to the end":       {func(f *fixture) { setSize(f, 2, f.position(4)) }, "0 1 [2,3) 3 4 5"},
		"the last length is too small":    {func(f *fixture) { setSize(f, 5, f.position(1)-1) }, "0 1 2 3 4 [5,6)"},
		"the next batch is corrupt too": {func(f *fixture) {
			erase(f, 2)
			f.corruptRecord(0, 3)
		}, "0 1 [2,4) 4 5"},
		"the next offset is too high": {func(f *fixture) {
			erase(f, 2)
			f.corruptOffset(0, f.position(3), 4)
		}, "0 1 [2,4) 4 5"},
		"the next offset is too low": {func(f *fixture) {
			erase(f, 1)
			erase(f, 2)
			f.corruptOffset(0, f.position(3), 2)
		}, "0 [1,4) 4 5"},
		"the next offsets go back": {func(f *fixture) {
			erase(f, 2)
			f.corruptOffset(0, f.position(3), 2)
			f.corruptOffset(0, f.position(4), 3)
		}, "0 1 [2,5) 5"},
		"the next offsets are in another segment": {func(f *fixture) {
			erase(f, 2)
			f.corruptOffset(0, f.position(3), 6)
			f.corruptOffset(0, f.position(4), 7)
		}, "0 1 [2,5) 5"},
		"the next epoch is wrong": {func(f *fixture) {
			erase(f, 2)
			writeAt(t, f.disk, path, f.position(3), numbered(t, 3, 9))
		}, "0 1 [2,4) 4 5"},
		"only an epoch is wrong": {func(f *fixture) { writeAt(t, f.disk, path, 0, numbered(t, 0, 9)) }, "0 1 2 3 4 5"},
	} {
		f := newFixture(t, 6, 0)
		c.change(f)
		wantEqual(t, name, f.salvageFirstSegment(), c.want)
	}
}

// salvageFirstSegment describes what a salvage visits. It requires epoch 0, and that the parts fill the file.
func (f *fixture) salvageFirstSegment() string {
	var parts []string
	var size int64
	r := f.reader.segment(f.segments.current.Load(), 0)
	err := r.salvage(func(b record.Batch) error {
		wantEqual(f.t, "epoch", b.LeaderEpoch(), 0)
		parts = append(parts, fmt.Sprint(b.BaseOffset()))
		size += int64(len(b))
		return nil
	}, func(d damage) error {
		parts = append(parts, fmt.Sprintf("[%d,%d)", d.from, d.to))
		size += d.end - d.position
		return nil
	})
	must(f.t, err)
	wantEqual(f.t, "bytes visited", size, r.size)
	return strings.Join(parts, " ")
}

func TestSalvageDoesNotTakeBatchesFromTheValueOfARecord(t *testing.T) {
	const checksumByte = 18
	value := slices.Concat(numbered(t, 1, 0), numbered(t, 2, 0))
	outer, err := record.NewCodecs(0).Build(nil, record.PlainHeader(),
		[]record.Record{{Value: value}, {Offset: 1}, {Offset: 2}})
	must(t, err)
	for want, following := range map[string][]byte{"[0,3)": nil, "[0,3) 3": numbered(t, 3, 0)} {
		f := newFixture(t)
		f.follow(assigned(outer, 0, 0), following)
		flip(t, f.disk, pathOf(0, logSuffix), checksumByte)
		wantEqual(t, "visited", f.salvageFirstSegment(), want)
	}
}

func TestSalvageOmitsABatchThatBeginsBeforeItsRange(t *testing.T) {
	f := newFixture(t)
	f.lead(batch(t, 2, 10, "v", nil), numbered(t, 0, 0))
	batches, err := f.Repairer().Salvage(1, All)
	must(t, err)
	wantPrinted(t, "batches", baseOffsets(t, batches), "[2]")
}

func TestSalvageRefusesALogThatWasTruncatedMeanwhile(t *testing.T) {
	f := newFixture(t, 3)
	must(t, f.Retention().SetLogStart(1, now)) // so that the first attempt, a Read, needs no disk
	f.disk.once(vfs.OpReadAt, logSuffix, func() { f.truncateTo(2) })
	wantError(t, errorOf(f.Repairer().Salvage(0, All)), errLogChanged)
}
