package log

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A log that is seeded at any offset has the producer state that the original had there.
func TestSeededProducersMatchTheOriginal(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(fsys vfs.FS) *Log {
		l, _, err := Open(fsys, "log", Config{SegmentBytes: 700, IndexIntervalBytes: 100}, 0)
		check(err)
		return l
	}
	original := open(vfs.NewMem(nil))
	var states [][]ProducerInfo
	var sizes []int64
	var sequences [3]int32
	for range 60 {
		states, sizes = append(states, original.Producers()), append(sizes, original.Size())
		h := record.PlainHeader()
		h.ProducerID, h.ProducerEpoch, h.Transactional = rng.Int64N(3), 0, true
		b, err := record.AppendMarker(nil, Marker{ProducerID: h.ProducerID, Commit: rng.IntN(2) == 0})
		if rng.IntN(4) > 0 {
			h.BaseSequence = sequences[h.ProducerID]
			sequences[h.ProducerID]++
			b, err = record.NewCodecs(0).Build(nil, h, []record.Record{{Value: []byte("v")}})
		}
		check(err)
		_, err = original.AppendAsLeader(b, 0, 0)
		check(err)
	}
	var scan ProducerScan
	for i, at := 0, id.Offset(0); i < 80; i, at = i+1, (at+id.Offset(58+rng.IntN(8)))%60 { // mostly forwards
		state, err := original.ProducersAt(at, &scan)
		check(err)
		disk := vfs.NewMem(nil)
		seeded := open(disk)
		check(seeded.TruncateFullyAndStartAt(at, 0))
		check(seeded.SeedProducers(at, state, 0))
		for _, l := range []*Log{seeded, open(disk.CrashClone(rng, vfs.Crash{}))} {
			if got := l.Producers(); !slices.Equal(got, states[at]) {
				t.Fatalf("at offset %d: %+v, want %+v", at, got, states[at])
			}
		}
		if got, err := original.SizeFrom(at); err != nil || got != original.Size()-sizes[at] {
			t.Errorf("SizeFrom(%d) = %d, %v; want %d", at, got, err, original.Size()-sizes[at])
		}
	}
}
