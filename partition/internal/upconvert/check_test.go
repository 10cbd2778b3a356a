package upconvert

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// checkedTo checks the fixture in steps, as the scrubber does, and returns the offset at which it stopped.
func (x *fixture) checkedTo(t *testing.T, holes bool) id.Offset {
	source := x.Source
	source.WithCodecs = func(func(*record.Codecs) error) error { return errors.New("a check has converted messages") }
	f := Open(source, x.layout)
	var from id.Offset
	for hint := 0; from < x.layout.End; {
		for hint+2 < len(x.entries) && record.Batch(x.want[x.entries[hint+1].converted:]).LastOffset() < from {
			hint++
		}
		next, _, err := f.Check(from, x.entries[hint].converted, 1, holes)
		check(t, err)
		if next == from {
			break
		}
		from = next
	}
	return from
}

func TestCheckFindsCorruptionWithoutConverting(t *testing.T) {
	x := newFixture(t)
	if end := x.checkedTo(t, false); end != x.layout.End {
		t.Fatalf("an intact file is verified up to offset %d of %d", end, x.layout.End)
	}
	for i, e := range x.entries[:len(x.entries)-1] {
		base := record.Batch(x.want[e.converted:]).BaseOffset()
		for part, at := range map[string]int64{"offset": 5, "length": 11, "magic": magicAt, "content": x.entries[i+1].stored - e.stored - 1} {
			at += e.stored
			_, err := x.Stored.WriteAt([]byte{x.stored[at] ^ 0x40}, at)
			check(t, err)
			if end := x.checkedTo(t, i%2 == 0); end > base {
				t.Errorf("a corrupt %s at offset %d is verified up to %d", part, base, end)
			}
			_, err = x.Stored.WriteAt(x.stored[at:at+1], at)
			check(t, err)
		}
	}
	check(t, x.Stored.Truncate(int64(len(x.stored)-1)))
	if x.checkedTo(t, false) == x.layout.End {
		t.Error("a truncated file is verified")
	}
}

func TestCheckTrustsNoHint(t *testing.T) {
	x := newFixture(t)
	for _, hint := range []int64{-1, x.layout.Size - 1, x.layout.Size} {
		next, _, err := Open(x.Source, x.layout).Check(0, hint, 1, false)
		if next != 0 || err != nil {
			t.Errorf("hint %d skips to offset %d, %v", hint, next, err)
		}
	}
}

func TestCheckAcceptsAGapOnlyAfterCompaction(t *testing.T) {
	x := newFixture(t)
	message := x.stored[:x.entries[1].stored] // uncompressed
	binary.BigEndian.PutUint64(message, 1)
	for _, holes := range []bool{false, true} {
		if c := (checker{holes: holes}); c.checkAll(message) != holes {
			t.Errorf("holes %t: the opposite was decided", holes)
		}
	}
}

func TestReadStoredAllocatesItsResultOnce(t *testing.T) {
	x := newFixture(t)
	f := Open(x.Source, x.layout)
	allocations := func(maxBytes int) float64 {
		return testing.AllocsPerRun(3, func() {
			entries, _, err := f.ReadStored(0, 0, maxBytes)
			if err != nil || len(entries) < min(maxBytes, len(x.stored)) {
				t.Fatalf("read %d bytes: %v", len(entries), err)
			}
		})
	}
	bounds, err := f.boundaries(0, f.layout.Size)
	check(t, err)
	growthOfBounds := float64(bits.Len(uint(len(bounds))))
	if one, all := allocations(1), allocations(len(x.stored)); all > one+growthOfBounds {
		t.Errorf("%v allocations for the whole file, and %v for its first entry", all, one)
	}
}

// Release 0.8.0 imported such wrappers, and made position maps for them.
func TestLinkedSegmentWithADamagedWrapperStaysReadable(t *testing.T) {
	x := newFixture(t)
	stored := slices.Concat(messageset.Damaged(0, 0), messageset.Message(2, 0, 0, nil))
	check(t, x.Stored.Truncate(0))
	_, err := x.Stored.WriteAt(stored, 0)
	check(t, err)
	x.layout, _, err = Rebuild(x.Source, 0, 3, 0)
	check(t, err)
	data, err := x.readAll()
	check(t, err)
	b, _, err := record.Next(data)
	check(t, err)
	check(t, b.Check())
	if b.Count() != 2 || x.layout.End != 3 {
		t.Errorf("the first batch has %d records, and the segment ends at %d", b.Count(), x.layout.End)
	}
}
