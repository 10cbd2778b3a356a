package mirror

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func batch(value string, offsets ...id.Offset) record.Batch {
	var records []record.Record
	for _, o := range offsets {
		records = append(records, record.Record{Offset: o, Timestamp: 1000, Value: fmt.Append(nil, value, o)})
	}
	b, err := record.NewCodecs(1<<20).Build(nil, record.PlainHeader(), records)
	if err != nil {
		panic(err)
	}
	return b
}

func TestDecodeStopsAtAPartialOrInvalidBatch(t *testing.T) {
	first, second := batch("a", 0, 1), batch("a", 2)
	both := slices.Concat(first, second)
	for size := record.HeaderSize; size < len(both); size++ {
		want, wantNeed := first, 0
		if size < len(first) {
			want, wantNeed = nil, len(first)
		}
		if got, need, err := decode(both[:size]); !bytes.Equal(got, want) || int(need) != wantNeed || err != nil {
			t.Fatalf("%d bytes: got %d, need %d, %v", size, len(got), need, err)
		}
	}
	both[len(both)-2] ^= 1
	if got, _, err := decode(both); !bytes.Equal(got, first) || err == nil {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
}

func TestEpochsAreKeptUnlessMissingOrFalling(t *testing.T) {
	var run []byte
	for i, epoch := range []id.LeaderEpoch{-1, 4, 3, -1, 70000} {
		b := batch("a", 0)
		b.Assign(id.Offset(i), epoch)
		run = append(run, b...)
	}
	highest := normalize(run, -1)
	var got []id.LeaderEpoch
	for b := range each(run) {
		got = append(got, b.LeaderEpoch())
	}
	if !slices.Equal(got, []id.LeaderEpoch{0, 4, 4, 4, 70000}) || highest.leaderEpoch != 70000 {
		t.Error(got, highest)
	}
}

func TestCompare(t *testing.T) {
	for name, c := range map[string]struct {
		theirs  []byte
		matched id.Offset
		differs bool
	}{
		"equal":            {batch("a", 5, 6, 7), 8, false},
		"partly compacted": {batch("a", 6), 8, false},
		"wholly compacted": {batch("a", 8), 0, false},
		"other values":     {batch("b", 5, 6, 7), 0, true},
		"longer batch":     {batch("a", 7, 8), 0, true},
	} {
		if matched, differs := compare(batch("a", 5, 6, 7), c.theirs); matched != c.matched || differs != c.differs {
			t.Errorf("%s: matched %d, differs %v", name, matched, differs)
		}
	}
}

// The result is exact for logs without gaps, and never includes a diverged record.
func TestCommonEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		grow := func(log []record.Batch, end id.Offset, value string) ([]record.Batch, id.Offset) {
			for _, n := range rapid.SliceOfN(rapid.IntRange(1, 3), 0, 40).Draw(t, value) {
				log, end = append(slices.Clip(log), batch(value, []id.Offset{end, end + 1, end + 2}[:n]...)), end+id.Offset(n)
			}
			return log, end
		}
		compacted := rapid.Bool().Draw(t, "compacted")
		read := func(log []record.Batch) reader {
			log = slices.DeleteFunc(slices.Clone(log), func(record.Batch) bool { return compacted && rapid.Bool().Draw(t, "dropped") })
			return func(at id.Offset) (out []byte, _ error) {
				for _, b := range log {
					if b.LastOffset() >= at && len(out) < 150 {
						out = append(out, b...)
					}
				}
				return out, nil
			}
		}
		common, want := grow(nil, 0, "common")
		ours, ourEnd := grow(common, want, "ours")
		theirs, theirEnd := grow(common, want, "theirs")
		if got, err := commonEnd(read(ours), read(theirs), 0, min(ourEnd, theirEnd)); err != nil || got > want || !compacted && got != want {
			t.Fatalf("got %d, want %d: %v", got, want, err)
		}
	})
}

func TestCopyStopsAtADamagedWrapper(t *testing.T) {
	for _, magic := range []int8{0, 1} {
		batches, _, err := decode(append(messageset.Message(0, magic, 0, nil), messageset.Damaged(1, magic)...))
		if !errors.Is(err, record.ErrInvalidRecord) || record.Batch(batches).LastOffset() != 0 || record.Batch(batches).Check() != nil {
			t.Fatalf("format %d: got %x, %v", magic, batches, err)
		}
		s := &sink{mirror: "m", replica: &replica.Replica{}}
		if got := s.corrupt(1, err).Error(); !strings.Contains(got, "offset 1") || !strings.Contains(got, "--resync") {
			t.Errorf("the fault is %q", got)
		}
	}
}
