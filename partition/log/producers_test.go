package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func idempotentBatch(t testing.TB, pid int64, epoch int16, seq int32, n int) []byte {
	return batch(t, n, 10, "p", func(h *record.BatchHeader) { h.ProducerID, h.ProducerEpoch, h.BaseSequence = pid, epoch, seq })
}

func TestRetriesReturnTheOriginalOffset(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{})
	send := func(epoch int16, seq int32, n int) (Appended, error) {
		return l.AppendAsLeader(idempotentBatch(t, 7, epoch, seq, n), 0, now)
	}
	for seq := range int32(5) {
		if a, err := send(0, seq, 1); err != nil || a.Base != id.Offset(seq) {
			t.Fatal(a, err)
		}
	}
	check := func(when string) {
		t.Helper()
		for seq := range int32(5) {
			if a, err := send(0, seq, 1); err != nil || !a.Duplicate || a.Base != id.Offset(seq) || a.Last != a.Base {
				t.Fatalf("%s: sequence %d: %+v %v", when, seq, a, err)
			}
		}
		if _, err := send(0, 7, 1); !errors.Is(err, ErrOutOfOrderSequence) {
			t.Fatalf("%s: gap: %v", when, err)
		}
		if _, err := send(0, 3, 4); !errors.Is(err, ErrOutOfOrderSequence) {
			t.Fatalf("%s: half old, half new: %v", when, err)
		}
		if l.LogEnd() != 5 {
			t.Fatalf("%s: log end %d", when, l.LogEnd())
		}
	}
	check("live")
	l, _ = open(t, fsys, Config{})
	check("after a kill")
	must(t, l.Close())
	l, _ = open(t, fsys, Config{})
	check("after a close")
	must(t, l.Retention().SetLogStart(5, now))
	check("after its records were deleted")
	must(t, l.Close())
	l, _ = open(t, fsys, Config{})
	check("after its records were deleted and a close")

	for seq := int32(5); seq < 15; seq++ {
		_, err := send(0, seq, 1)
		must(t, err)
	}
	for seq := range int32(10) { // a client that restarts its sequence must not get false duplicates
		if _, err := send(0, seq, 1); !errors.Is(err, ErrOutOfOrderSequence) || l.LogEnd() != 15 {
			t.Fatalf("sequence %d is older than what is remembered: %v, log end %d", seq, err, l.LogEnd())
		}
	}
	if _, err := send(1, 3, 1); !errors.Is(err, ErrOutOfOrderSequence) {
		t.Fatalf("a new epoch begins with 0: %v", err)
	}
	if a, err := send(1, 0, 2); err != nil || a.Base != 15 {
		t.Fatal(a, err)
	}
	if _, err := send(0, 15, 1); !errors.Is(err, ErrProducerFenced) {
		t.Fatalf("old epoch: %v", err)
	}
}

// An expired producer may continue with any sequence number.
func TestUnknownProducerBeginsAnywhere(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	for seq := range int32(7) {
		_, err := l.AppendAsLeader(idempotentBatch(t, 7, 0, seq, 1), 0, now+int64(seq))
		must(t, err)
	}
	must(t, l.Retention().SetLogStart(7, now))
	if _, err := l.AppendAsLeader(idempotentBatch(t, 7, 0, 7, 1), 0, now+7); err != nil {
		t.Fatalf("its records are gone, not its state: %v", err)
	}
	if n := l.Producers().Expire(now + 7); n != 0 {
		t.Fatalf("%d expired that were just seen", n)
	}
	if n := l.Producers().Expire(now + 8); n != 1 || len(l.Producers().List()) != 0 {
		t.Fatalf("%d expired", n)
	}
	if _, err := l.AppendAsLeader(idempotentBatch(t, 7, 0, 14, 1), 0, now+9); err != nil {
		t.Fatal(err)
	}
	if got := l.Producers().List(); len(got) != 1 || got[0] != (ProducerInfo{ID: 7, Epoch: 0, LastSequence: 14, LastSeen: now + 9, LastTimestamp: now, TransactionStart: -1, CoordinatorEpoch: -1}) {
		t.Fatal(got)
	}
}

func TestSequencesWrap(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	for _, b := range [][]byte{idempotentBatch(t, 1, 0, math.MaxInt32-1, 2), idempotentBatch(t, 1, 0, 0, 2)} {
		_, err := l.AppendAsLeader(b, 0, now)
		must(t, err)
	}
	if _, err := l.AppendAsLeader(idempotentBatch(t, 1, 0, math.MaxInt32-5, 2), 0, now); !errors.Is(err, ErrOutOfOrderSequence) {
		t.Fatal(err)
	}
	l, _ = open(t, vfs.NewMem(nil), Config{})
	for _, b := range [][]byte{idempotentBatch(t, 1, 0, math.MaxInt32-1, 4), idempotentBatch(t, 1, 0, 2, 2)} {
		_, err := l.AppendAsLeader(b, 0, now)
		must(t, err)
	}
}

// A follower builds producer state, and detects duplicates once it leads.
func TestFollowerKnowsTheProducers(t *testing.T) {
	leader, _ := open(t, vfs.NewMem(nil), Config{})
	for seq := range int32(3) {
		_, err := leader.AppendAsLeader(idempotentBatch(t, 7, 0, seq, 1), 4, now)
		must(t, err)
	}
	data, err := leader.Read(Fetch{MaxBytes: 1 << 20, UpTo: All})
	must(t, err)
	follower, _ := open(t, vfs.NewMem(nil), Config{})
	a, err := follower.AppendAsFollower(data, now)
	if err != nil || a.Base != 0 || a.Last != 2 {
		t.Fatal(a, err)
	}
	if a, err := follower.AppendAsLeader(idempotentBatch(t, 7, 0, 1, 1), 5, now); err != nil || !a.Duplicate || a.Base != 1 {
		t.Fatal(a, err)
	}
}

func FuzzDecodeProducers(f *testing.F) {
	ps := producers{}
	ps.update(record.Batch(idempotentBatch(f, 7, 0, 3, 2)), now)
	f.Add(producerSnapshot{producers: ps}.encode())
	ps.update(record.Batch(txnBatch(f, 8, 0, 3, 2)), now)
	f.Add(producerSnapshot{ps, true, []endedTransaction{{3, 5}}}.encode())
	f.Add([]byte(producersMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, ok := decodeSnapshot(data); ok && string(s.encode()) != string(data) {
			t.Fatal("decoded what encode does not write")
		}
	})
}

// Producer state is bounded. Eviction spares recent producers and open transactions.
func TestTooManyProducers(t *testing.T) {
	ps := producers{}
	for pid := range int64(maxProducers) {
		ps[pid] = &producer{lastSeen: pid, coordinator: -1}
	}
	ps[0].open = &openTransaction{}
	ps.update(record.Batch(idempotentBatch(t, maxProducers, 0, 0, 1)), maxProducers)
	if n := len(ps); n > maxProducers*3/4+2 {
		t.Fatalf("%d producers are remembered", n)
	}
	for _, pid := range []int64{0, maxProducers / 2, maxProducers - 1, maxProducers} {
		if ps[pid] == nil {
			t.Errorf("producer %d is forgotten", pid)
		}
	}
	if ps[1] != nil {
		t.Error("the least recently used producer was not evicted")
	}
}

func producerIDs(l *Log) (ids []int64) {
	for _, p := range l.Producers().List() {
		ids = append(ids, p.ID)
	}
	return ids
}

func TestMalformedSnapshotWithAValidChecksumIsRefused(t *testing.T) {
	encode := func(batches int) []byte {
		p := &producer{batches: make([]producerBatch, batches)}
		return producerSnapshot{producers{7: p}, true, []endedTransaction{{1, 2}}}.encode()
	}
	intact := encode(rememberedBatches)
	for size := producersHeader; size <= len(intact); size++ {
		data := slices.Clone(intact[:size])
		binary.BigEndian.PutUint32(data[producersCRCOffset:], crc32.Checksum(data[producersCRCOffset+4:], castagnoli))
		_, ok := decodeSnapshot(data)
		wantEqual(t, fmt.Sprint(size, " bytes are valid"), ok, size == len(intact))
	}
	_, ok := decodeSnapshot(encode(rememberedBatches + 1))
	wantEqual(t, "too many batches are valid", ok, false)
}

func TestForgettingEarlierEpochsKeepsWhatIsStillNeeded(t *testing.T) {
	f := newFixture(t)
	f.lead(idempotentBatch(t, 1, 0, 0, 1), idempotentBatch(t, 2, 0, 0, 1), txnBatch(t, 3, 0, 0, 1))
	f.endTransaction(4, true)
	_, err := f.AppendAsLeader(idempotentBatch(t, 2, 0, 1, 1), 1, now)
	must(t, err)
	f.Producers().ForgetBefore(1, func(int64) bool { return false })
	// Producer 2 has a later batch, 3 has an open transaction, and 4 never had a batch.
	wantPrinted(t, "producers", producerIDs(f.Log), "[2 3 4]")
}

func TestForgottenProducersStayForgottenAfterClose(t *testing.T) {
	const others = 100
	for name, forget := range map[string]func(*Log){
		"of an earlier epoch": func(l *Log) { l.Producers().ForgetBefore(1, func(int64) bool { return false }) },
		"trimmed":             func(l *Log) { l.Producers().Trim(others, now) },
	} {
		f := newFixture(t)
		for pid := range int64(others + 1) {
			_, err := f.AppendAsLeader(idempotentBatch(t, pid, 0, 0, 1), id.LeaderEpoch(min(pid, 1)), now)
			must(t, err)
		}
		must(t, f.Close())
		f.reopen(Config{})
		forget(f.Log)
		must(t, f.Close())
		f.reopen(Config{})
		wantEqual(t, name, f.Producers().Count(), others)
	}
}

func TestRemovalOfSnapshotsIsDurableWithoutAnEpochFile(t *testing.T) {
	f := newFixture(t)
	must(t, f.Producers().Seed(0, seedOf(7), now))
	must(t, f.producers.clearHistory())
	left, err := offsetsOf(f.disk.afterPowerLoss(), logDir, producersSuffix)
	must(t, err)
	wantPrinted(t, "snapshots", left, "[]")
}

func TestOnlyAnExactRetryIsADuplicate(t *testing.T) {
	f := newFixture(t)
	f.lead(idempotentBatch(t, 7, 0, 0, 3))
	wantError(t, errorOf(f.AppendAsLeader(idempotentBatch(t, 7, 0, 1, 2), 0, now)), ErrOutOfOrderSequence)
	wantError(t, errorOf(f.AppendAsLeader(idempotentBatch(t, 7, 0, 0, 2), 0, now)), ErrOutOfOrderSequence)
}

// A coordinator writes such batches for a producer.
func TestBatchWithoutASequenceKeepsTheProducersSequence(t *testing.T) {
	f := newFixture(t, 1)
	f.lead(txnBatch(t, 7, 0, 0, 2), txnBatch(t, 7, 0, -1, 1))
	p := f.Producers().List()[0]
	wantEqual(t, "last sequence", p.LastSequence, 1)
	wantEqual(t, "start of the transaction", p.TransactionStart, 1)
}

func TestExpiredProducersStayForgottenAfterClose(t *testing.T) {
	f := newFixture(t)
	f.lead(idempotentBatch(t, 7, 0, 0, 1))
	must(t, f.Close())
	f.reopen(Config{})
	f.Producers().Expire(now + 1)
	must(t, f.Close())
	f.reopen(Config{})
	wantEqual(t, "producers", f.Producers().Count(), 0)
}

func TestSnapshotWithAnyChangedByteIsRefused(t *testing.T) {
	intact := seedOf(7)
	for at := range intact {
		changed := slices.Clone(intact)
		changed[at]++
		_, ok := decodeSnapshot(changed)
		wantEqual(t, fmt.Sprint("valid with byte ", at, " changed"), ok, false)
	}
}

func TestSnapshotKeepsATransactionAtOffsetZero(t *testing.T) {
	s, _ := decodeSnapshot(producerSnapshot{producers: producers{7: {open: &openTransaction{}}}, transactional: true}.encode())
	wantEqual(t, "open", s.producers[7].open != nil, true)
}

func TestResetDurablyRemovesEpochsWithoutASnapshot(t *testing.T) {
	f := newFixture(t, 1)
	must(t, errors.Join(f.Checkpoint(), f.TruncateFullyAndStartAt(5, now)))
	l, _ := open(t, f.disk.afterPowerLoss(), Config{})
	wantPrinted(t, "epochs", l.Epochs(), "[]")
}
