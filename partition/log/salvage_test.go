package log

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// The sealed segment has the offsets 0 to 4, and the active one 5.
func TestSalvageReturnsTheValidBatchesOfARange(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*fixture)
		from, to id.Offset
		want     string
	}{
		"at the log end":    {func(*fixture) {}, 6, All, "[]"},
		"before corruption": {func(f *fixture) { f.corruptRecord(0, 2) }, 0, All, "[0 1]"},
		"behind corruption": {func(f *fixture) { f.corruptRecord(0, 2) }, 2, 4, "[3]"},
		"a shortened file":  {func(f *fixture) { f.overwrite(pathOf(0, logSuffix), nil) }, 0, All, "[5]"},
		"a batch has moved into the next segment": {func(f *fixture) {
			must(t, f.compaction.noteCompacted(0, 0))
			f.corruptOffset(0, f.position(4), 5)
		}, 4, All, "[5]"},
	} {
		f := newFixture(t, 5, 1)
		c.change(f)
		batches, err := f.Salvage(c.from, c.to)
		must(t, err)
		wantPrinted(t, name, baseOffsets(t, batches), c.want)
	}
}

func TestSalvageStopsAfterAMegabyte(t *testing.T) {
	f := newFixture(t, 1)
	f.follow(assigned(batch(t, 1, scanChunk, "v", nil), 1, 0), numbered(t, 2, 0))
	f.corruptRecord(0, 0)
	batches, err := f.Salvage(0, All)
	must(t, err)
	wantPrinted(t, "batches", baseOffsets(t, batches), "[1]")
}

func TestBatchBehindCorruptionMustEndBeforeTheNextOne(t *testing.T) {
	for offset, want := range map[id.Offset]bool{1: true, 4: true, 5: false} {
		f := newFixture(t)
		f.follow(numbered(t, 0, 0), numbered(t, 5, 0))
		r := f.reader(f.view.Load(), 0)
		wantEqual(t, fmt.Sprint("offset ", offset, " is confirmed"), r.offsetConfirmed(0, numbered(t, offset, 0)), want)
	}
}
