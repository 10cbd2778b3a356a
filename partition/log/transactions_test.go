package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// txnBatch builds a transactional batch.
func txnBatch(t testing.TB, pid int64, epoch int16, seq int32, n int) []byte {
	return batch(t, n, 10, "t", func(h *record.BatchHeader) {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = pid, epoch, seq, true
	})
}

func marker(pid int64, epoch int16, commit bool) Marker {
	return Marker{ProducerID: pid, ProducerEpoch: epoch, Commit: commit, CoordinatorEpoch: 3, Timestamp: now}
}

func TestTransactionsOfALog(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{})
	put := func(b []byte) id.Offset {
		t.Helper()
		a, err := l.AppendAsLeader(b, 0, now)
		must(t, err)
		return a.Base
	}
	end := func(m Marker) id.Offset {
		t.Helper()
		a, err := l.AppendMarker(m, 0, now)
		must(t, err)
		return a.Base
	}
	put(batch(t, 3, 10, "plain", nil)) // 0 to 2
	put(txnBatch(t, 1, 0, 0, 2))       // 3, 4
	put(txnBatch(t, 2, 0, 0, 1))       // 5
	put(txnBatch(t, 1, 0, 2, 1))       // 6
	end(marker(2, 0, false))           // 7
	end(marker(1, 0, true))            // 8
	put(txnBatch(t, 2, 0, 1, 1))       // 9
	end(marker(3, 0, false))           // 10: it has no transaction here
	check := func(when string) {
		t.Helper()
		for hw, want := range []id.Offset{0, 1, 2, 3, 3, 3, 3, 3, 3, 9, 9, 9} {
			if got := l.FirstUnstable(id.Offset(hw)); got != want {
				t.Errorf("%s: with high watermark %d the last stable offset is %d, want %d", when, hw, got, want)
			}
		}
		if epoch, first, open := l.Producers().OpenTransaction(2); epoch != 0 || first != 9 || !open {
			t.Errorf("%s: producer 2 has %d %d %t", when, epoch, first, open)
		}
		if epoch, _, open := l.Producers().OpenTransaction(1); epoch != 0 || open {
			t.Errorf("%s: producer 1 has %d %t", when, epoch, open)
		}
		if epoch, _, open := l.Producers().OpenTransaction(7); epoch != -1 || open {
			t.Errorf("%s: producer 7 has %d %t", when, epoch, open)
		}
		if got := l.Producers().OpenTransactions(); !slices.Equal(got, []OpenTransaction{{2, 0, 9, now}}) {
			t.Errorf("%s: open transactions %v", when, got)
		}
		for _, c := range []struct {
			from, upTo id.Offset
			want       bool
		}{{0, 11, true}, {0, 5, false}, {0, 6, true}, {7, 8, true}, {8, 11, false}} {
			got, err := l.Aborted(c.from, c.upTo)
			if err != nil || c.want != slices.Equal(got, []AbortedTransaction{{2, 5}}) || !c.want && len(got) > 0 {
				t.Errorf("%s: aborted in [%d, %d): %v %v, want %t", when, c.from, c.upTo, got, err, c.want)
			}
		}
		if _, err := l.AppendAsLeader(idempotentBatch(t, 2, 0, 2, 1), 0, now); !errors.Is(err, ErrTransactionState) {
			t.Errorf("%s: records outside of the open transaction: %v", when, err)
		}
		if n := l.Producers().Expire(now); n != 0 {
			t.Errorf("%s: %d producers expired", when, n)
		}
	}
	l, _ = open(t, fsys, Config{})
	check("after a kill")
	must(t, l.Close())
	l, _ = open(t, fsys, Config{})
	l.Producers().Expire(now + 1)
	if len(l.Producers().List()) != 1 {
		t.Errorf("producers %v, want only the one with an open transaction", l.Producers().List())
	}
	if got := l.FirstUnstable(11); got != 9 {
		t.Errorf("last stable offset %d", got)
	}
	end(marker(2, 1, false)) // 11
	if got := l.FirstUnstable(11); got != 9 {
		t.Errorf("last stable offset %d, and the marker is not below the high watermark", got)
	}
	if got := l.FirstUnstable(12); got != 12 {
		t.Errorf("last stable offset %d at the end", got)
	}
	if _, err := l.AppendMarker(marker(2, 0, true), 0, now); !errors.Is(err, ErrProducerFenced) {
		t.Errorf("a marker of an older epoch: %v", err)
	}
	old := marker(2, 1, true)
	old.CoordinatorEpoch--
	if _, err := l.AppendMarker(old, 0, now); !errors.Is(err, ErrCoordinatorFenced) {
		t.Errorf("a marker of an older coordinator: %v", err)
	}
	if _, err := l.AppendAsLeader(txnBatch(t, 2, 1, 2, 1), 0, now); !errors.Is(err, ErrOutOfOrderSequence) {
		t.Errorf("the epoch that a marker brought begins with sequence 2: %v", err)
	}
	put(txnBatch(t, 2, 1, 0, 1))
}

// A stale transaction index has a valid checksum, so only a scan of the records detects it.
func TestStaleTransactionIndexIsRebuilt(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{})
	abort := func(pid int64) {
		t.Helper()
		_, err := l.AppendAsLeader(txnBatch(t, pid, 0, 0, 1), 0, now)
		must(t, err)
		_, err = l.AppendMarker(marker(pid, 0, false), 0, now)
		must(t, err)
	}
	file := segmentPath(l.files.dir, 0, txnIndexSuffix)
	abort(1)
	must(t, l.Close())
	older, err := vfs.ReadFile(fsys, file)
	must(t, err)
	l, _ = open(t, fsys, Config{})
	abort(2)
	must(t, l.Roll(now))
	abort(3)
	want, err := l.Aborted(0, All)
	must(t, err)
	if n, err := l.Repairer().RebuildTxnIndexes(func() error { return nil }); n != 0 || err != nil || len(want) != 3 {
		t.Errorf("rebuilt %d indexes of an intact log, %v; aborted %v", n, err, want)
	}
	must(t, l.Close())
	must(t, vfs.WriteFileAtomic(fsys, file, older))
	l, _ = open(t, fsys, Config{})
	if got, err := l.Aborted(0, All); err != nil || len(got) != 2 {
		t.Fatalf("with the stale index: %v, %v", got, err)
	}
	if n, err := l.Repairer().RebuildTxnIndexes(func() error { return nil }); n != 1 || err != nil {
		t.Errorf("rebuilt %d indexes, want 1: %v", n, err)
	}
	for range 2 {
		if got, err := l.Aborted(0, All); err != nil || !slices.Equal(got, want) {
			t.Errorf("aborted transactions %v, %v, want %v", got, err, want)
		}
		must(t, l.Close())
		l, _ = open(t, fsys, Config{})
	}
}

// Truncating a marker reopens its transaction. Truncating the first batch removes it.
func TestTruncationOfTransactions(t *testing.T) {
	for _, segment := range []int64{0, 100} {
		l, _ := open(t, vfs.NewMem(nil), Config{SegmentBytes: segment})
		for _, b := range [][]byte{txnBatch(t, 1, 0, 0, 1), txnBatch(t, 2, 0, 0, 1), txnBatch(t, 1, 0, 1, 1)} {
			_, err := l.AppendAsLeader(b, 0, now)
			must(t, err)
		}
		_, err := l.AppendMarker(marker(1, 0, false), 0, now)
		must(t, err)
		for _, c := range []struct {
			to   id.Offset
			want []OpenTransaction
		}{{4, []OpenTransaction{{2, 0, 1, now}}}, {3, []OpenTransaction{{1, 0, 0, now}, {2, 0, 1, now}}}, {1, []OpenTransaction{{1, 0, 0, now}}}, {0, nil}} {
			_, err := l.TruncateTo(c.to)
			must(t, err)
			if got := l.Producers().OpenTransactions(); !slices.Equal(got, c.want) {
				t.Errorf("segments of %d bytes, truncated to %d: open %v, want %v", segment, c.to, got, c.want)
			}
			got, err := l.Aborted(0, All)
			if want := c.to == 4; err != nil || want != (len(got) == 1) {
				t.Errorf("segments of %d bytes, truncated to %d: aborted %v, %v", segment, c.to, got, err)
			}
		}
	}
}

// DeleteRecords and retention may pass the beginning of an open transaction. What is left of it stays unstable until its marker.
func TestTransactionAcrossTheLogStart(t *testing.T) {
	fsys := vfs.NewMem(nil)
	cfg := Config{SegmentBytes: 100}
	l, _ := open(t, fsys, cfg)
	for seq := range int32(6) {
		_, err := l.AppendAsLeader(txnBatch(t, 1, 0, seq, 1), 0, now)
		must(t, err)
	}
	must(t, l.Retention().SetLogStart(4, now))
	for _, when := range []string{"before", "after a restart", "after a kill"} {
		if got := l.FirstUnstable(6); got != 4 {
			t.Errorf("%s: the last stable offset is %d, want the log start", when, got)
		}
		if when == "before" {
			must(t, l.Close())
		}
		l, _ = open(t, fsys, cfg)
	}
	_, err := l.AppendMarker(marker(1, 0, false), 0, now)
	must(t, err)
	if got := l.FirstUnstable(7); got != 7 {
		t.Errorf("the last stable offset is %d after the marker", got)
	}
	if got, err := l.Aborted(4, 7); err != nil || len(got) != 1 || got[0].First > 4 {
		t.Errorf("aborted from the log start on: %v %v", got, err)
	}
}

// A marker stays while its transaction has batches, and then for delete.retention.ms.
func TestMarkersExpire(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	put := func(pid int64, seq int32, key string) {
		t.Helper()
		h := record.PlainHeader()
		h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = pid, 0, seq, true
		b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Timestamp: now, Key: []byte(key), Value: []byte("v")}})
		must(t, err)
		_, err = l.AppendAsLeader(b, 0, now)
		must(t, err)
	}
	end := func(pid int64, commit bool) {
		t.Helper()
		_, err := l.AppendMarker(marker(pid, 0, commit), 0, now)
		must(t, err)
	}
	put(1, 0, "a") // 0
	put(2, 0, "b") // 1
	end(1, true)   // 2
	end(2, false)  // 3
	put(1, 1, "a") // 4
	put(2, 1, "b") // 5
	end(1, true)   // 6
	end(2, true)   // 7
	at, seq := int64(0), int32(2)
	for _, c := range []struct {
		after   int64
		want    []id.Offset // of the first four
		aborted int
	}{
		{0, []id.Offset{2, 3}, 1},  // the records are removed, but a consumer may have read them
		{0, []id.Offset{2, 3}, 0},  // no batches remain, so the delete horizon is set
		{99, []id.Offset{2, 3}, 0}, // just before the horizon
		{1, nil, 0},
	} {
		put(1, seq, "a")
		put(2, seq, "b")
		end(1, true)
		end(2, true)
		seq++
		must(t, l.Roll(now))
		at += c.after
		_, err := l.Cleaner().Compact(t.Context(), CompactRules{UpTo: l.LogEnd(), Now: now + at, DeletesKept: 100, MemoryBytes: 1 << 20, DeletesTo: All})
		must(t, err)
		var got []id.Offset
		for _, b := range readAll(t, l) {
			if b.BaseOffset() < 4 {
				got = append(got, b.BaseOffset())
			}
		}
		aborted, err := l.Aborted(0, All)
		if err != nil || !slices.Equal(got, c.want) || len(aborted) != c.aborted {
			t.Errorf("after %d ms: batches %v, want %v; aborted %v %v, want %d", at, got, c.want, aborted, err, c.aborted)
		}
	}
}

// A write may fail during a leader change and still reach the log. If librdkafka then aborts, it
// reuses the sequence numbers in its next transaction. Those records must be appended once, and not
// be mistaken for duplicates of the aborted ones.
func TestSequencesOfAbortedTransactionsCanBeReused(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		fsys := vfs.NewMem(nil)
		l, _ := open(t, fsys, Config{SegmentBytes: int64(rng.IntN(2) * 300)})
		next := int32(0) // the client's next sequence number
		var trace []string
		note := func(format string, args ...any) { trace = append(trace, fmt.Sprintf(format, args...)) }
		send := func(seq int32, n int) Appended {
			t.Helper()
			a, err := l.AppendAsLeader(txnBatch(t, 1, 0, seq, n), 0, now)
			if err != nil {
				t.Fatalf("seed %d: %d records from %d: %v\n%s", seed, n, seq, err, strings.Join(trace, "\n"))
			}
			return a
		}
		committed := id.Offset(-1) // last offset acknowledged to the client
		for range 8 {
			seq, acked, aborts := next, []Appended{}, false
			for range 1 + rng.IntN(4) {
				n := 1 + rng.IntN(2)
				switch rng.IntN(5) {
				case 0: // appended but reported as failed; the client aborts
					note("%d records from %d are written, and the client gives up", n, seq)
					send(seq, n)
					if rng.IntN(2) == 0 {
						send(seq+int32(n), 1) // a pipelined batch
					}
					aborts = true
				case 1: // the same, and sent again
					note("%d records from %d are written twice", n, seq)
					first := send(seq, n)
					a := send(seq, n)
					if !a.Duplicate || a.Base != first.Base {
						t.Fatalf("seed %d: a repeat is %+v, the first was %+v\n%s", seed, a, first, strings.Join(trace, "\n"))
					}
					acked = append(acked, a)
				default:
					note("%d records from %d are written", n, seq)
					acked = append(acked, send(seq, n))
				}
				if aborts {
					break
				}
				seq += int32(n)
			}
			next = seq
			aborts = aborts || rng.IntN(4) == 0
			note("aborts: %t", aborts)
			end, err := l.AppendMarker(marker(1, 0, !aborts), 0, now)
			must(t, err)
			for _, a := range acked {
				if aborts {
					break
				}
				gone, err := l.Aborted(a.Base, a.Last+1)
				must(t, err)
				if a.Base <= committed || len(gone) > 0 {
					t.Fatalf("seed %d: committed records were acknowledged at old or aborted offset %d; aborted %v\n%s", seed, a.Base, gone, strings.Join(trace, "\n"))
				}
				committed = a.Last
			}
			committed = max(committed, end.Last)
			if rng.IntN(4) == 0 {
				note("the leader starts again")
				if rng.IntN(2) == 0 {
					must(t, l.Close())
				}
				l, _ = open(t, fsys, Config{SegmentBytes: 300})
			}
		}
	}
}

func TestReusedSequencesMustBeInOrder(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	_, err := l.AppendAsLeader(txnBatch(t, 1, 0, 0, 2), 0, now)
	must(t, err)
	_, err = l.AppendMarker(marker(1, 0, false), 0, now)
	must(t, err)
	_, err = l.AppendAsLeader(txnBatch(t, 1, 0, 2, 2), 0, now) // indistinguishable from the next batch
	must(t, err)
	if a, err := l.AppendAsLeader(txnBatch(t, 1, 0, 0, 2), 0, now); !errors.Is(err, ErrOutOfOrderSequence) {
		t.Errorf("%+v %v", a, err)
	}
}

func TestNewProducerEpochCannotReuseAnAbortedSequence(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 7, 0, 0, 1), txnBatch(t, 7, 0, 1, 1))
	f.endTransaction(7, false)
	_, err := f.AppendAsLeader(txnBatch(t, 7, 1, 1, 1), 0, now)
	wantError(t, err, ErrOutOfOrderSequence)
}

func TestRetryInsideAnotherProducersAbortIsADuplicate(t *testing.T) {
	f := newFixture(t)
	f.lead(txnBatch(t, 8, 0, 0, 1), txnBatch(t, 7, 0, 0, 1))
	f.endTransaction(8, false)
	a, err := f.AppendAsLeader(txnBatch(t, 7, 0, 0, 1), 0, now)
	must(t, err)
	wantEqual(t, "duplicate", a.Duplicate, true)
}

// A replica that never asks for the last stable offset merges old transactions.
func TestMergedTransactionsNeverAdvanceTheLastStableOffset(t *testing.T) {
	var u unstable
	const transactions = maxEnded + 1
	for i := range id.Offset(transactions) {
		u.addEnded(endedTransaction{2 * i, 2*i + 1})
	}
	wantEqual(t, "entries", len(u.ended), maxEnded/2+1)
	for i := range id.Offset(transactions) {
		first := u.first(2*i + 1)
		if first > 2*i {
			t.Fatalf("offset %d is stable before the marker at %d is replicated", first, 2*i+1)
		}
	}
}

// The sequences 0 to 2 were aborted.
func TestOnlyTheNextTransactionMayReuseAbortedSequences(t *testing.T) {
	inTransaction := func(sequence int32) []byte { return txnBatch(t, 7, 0, sequence, 1) }
	for name, c := range map[string]struct {
		earlier   [][]byte
		sent      []byte
		duplicate bool
		err       error
	}{
		"it begins with one":       {sent: inTransaction(1)},
		"it continues with one":    {earlier: [][]byte{inTransaction(0)}, sent: inTransaction(1)},
		"it leaves one out":        {[][]byte{inTransaction(0)}, inTransaction(2), false, ErrOutOfOrderSequence},
		"it retries its own batch": {earlier: [][]byte{inTransaction(0)}, sent: inTransaction(0), duplicate: true},
		"outside of a transaction": {sent: idempotentBatch(t, 7, 0, 1, 1), duplicate: true},
	} {
		f := newFixture(t)
		f.lead(inTransaction(0), inTransaction(1), inTransaction(2))
		f.endTransaction(7, false)
		f.lead(c.earlier...)
		appended, err := f.AppendAsLeader(c.sent, 0, now)
		wantError(t, err, c.err)
		wantEqual(t, name+": duplicate", appended.Duplicate, c.duplicate)
	}
}
