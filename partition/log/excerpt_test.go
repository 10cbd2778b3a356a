package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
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
		states, sizes = append(states, original.Producers().List()), append(sizes, original.Size())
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
		state, err := original.Producers().EncodeAt(at, &scan)
		check(err)
		disk := vfs.NewMem(nil)
		seeded := open(disk)
		check(seeded.TruncateFullyAndStartAt(at, 0))
		check(seeded.Producers().Seed(at, state, 0))
		for _, l := range []*Log{seeded, open(disk.CrashClone(rng, vfs.Crash{}))} {
			if got := l.Producers().List(); !slices.Equal(got, states[at]) {
				t.Fatalf("at offset %d: %+v, want %+v", at, got, states[at])
			}
		}
		if got, err := original.SizeFrom(at); err != nil || got != original.Size()-sizes[at] {
			t.Errorf("SizeFrom(%d) = %d, %v; want %d", at, got, err, original.Size()-sizes[at])
		}
	}
}

func TestExcerptAtTheLogEndIsEmpty(t *testing.T) {
	f := newFixture(t, 2)
	e, err := f.ReadExcerpt(Fetch{Offset: 2, UpTo: All, MinOneBatch: true})
	must(t, err)
	wantEqual(t, "bytes", len(e.Batches), 0)
}

func TestProducersAtKeepsTheOpenTransactionOfAnExpiredProducer(t *testing.T) {
	f := newFixture(t, 2)
	f.abortedTransaction(7)
	must(t, f.Retention().SetLogStart(1, now))
	wantEqual(t, "expired", f.Producers().Expire(now+1), 1)
	for at, want := range map[id.Offset]int{3: 1, 4: 0} {
		state, err := f.Producers().EncodeAt(at, &ProducerScan{})
		must(t, err)
		s, _ := decodeSnapshot(state)
		wantEqual(t, fmt.Sprint("producers at ", at), len(s.producers), want)
	}
	for _, at := range []id.Offset{0, 5} {
		_, err := f.Producers().EncodeAt(at, &ProducerScan{})
		wantError(t, err, ErrOffsetOutOfRange)
	}
}

func TestProducersAtReportsCorruptionAndDistrustsCompactedMarkers(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 7, 0, 0, 1))
	f.roll()
	must(t, f.Retention().SetLogStart(1, now))
	f.follow(numbered(t, 2, 0)) // the leader has compacted the marker at offset 1 away
	must(t, f.FilledFrom(2, 0))
	state, err := f.Producers().EncodeAt(3, &ProducerScan{})
	must(t, err)
	s, _ := decodeSnapshot(state)
	wantEqual(t, "producers", len(s.producers), 0)

	f.overwrite(pathOf(1, logSuffix), make([]byte, f.position(1)))
	_, err = f.Producers().EncodeAt(3, &ProducerScan{})
	_, located := errors.AsType[*CorruptError](err)
	wantEqual(t, "a CorruptError", located, true)
}

func seedOf(pid int64) []byte {
	return producerSnapshot{producers: producers{pid: {coordinator: -1}}}.encode()
}

func TestOnlyAnEmptyLogIsSeeded(t *testing.T) {
	for name, c := range map[string]struct {
		segments []int
		start    id.Offset
		seeded   bool // by an earlier call
		want     int
	}{
		"empty":             {want: 1},
		"seeded before":     {seeded: true},
		"records behind it": {segments: []int{1}},
		"records before it": {segments: []int{1}, start: 1},
		"a sealed segment":  {segments: []int{1, 0}, start: 1},
	} {
		f := newFixture(t, c.segments...)
		if c.seeded {
			must(t, f.Producers().Seed(c.start, seedOf(8), now))
		}
		must(t, f.Producers().Seed(c.start, seedOf(7), now))
		epoch, _, _ := f.Producers().OpenTransaction(7)
		wantEqual(t, name, int(epoch)+1, c.want)
	}
}

func TestSeedingKeepsALogTransactional(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	f.truncateTo(0)
	wantError(t, f.Producers().Seed(0, nil, now), nil)
	wantError(t, f.Producers().Seed(0, []byte("not a snapshot"), now), record.ErrCorrupt)
	must(t, f.Producers().Seed(0, seedOf(8), now))
	wantEqual(t, "transactional", f.Producers().Transactional(), true)
}

func TestSizeFromCountsTheBatchOfAnOffsetAndLaterOnes(t *testing.T) {
	f := newFixture(t, 2, 2)
	for offset := range 5 {
		size, err := f.SizeFrom(id.Offset(offset))
		must(t, err)
		wantEqual(t, fmt.Sprint("from ", offset), size, f.position(4-offset))
	}
	loose := newLooseFixture(t)
	size, err := loose.SizeFrom(1)
	must(t, err)
	wantEqual(t, "from a hole between segments", size, loose.Size()/2)
}

func TestResumedProducerScanAppliesEachBatchOnce(t *testing.T) {
	for _, transactional := range []bool{false, true} {
		f := newFixture(t)
		if transactional {
			f.abortedTransaction(8)
		}
		var scan ProducerScan
		for sequence := range int32(3) {
			f.lead(idempotentBatch(t, 7, 0, sequence, 1))
			state, err := f.Producers().EncodeAt(f.LogEnd(), &scan)
			must(t, err)
			s, ok := decodeSnapshot(state)
			if !ok {
				t.Fatalf("the state is %x", state)
			}
			wantEqual(t, "batches", len(s.producers[7].batches), int(sequence)+1)
			wantEqual(t, "transactional", s.transactional, transactional)
		}
	}
}
