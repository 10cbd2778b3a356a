package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// kv is a written record. An empty value is a tombstone.
type kv struct{ key, value string }

// keyedLog is a log with a model of the keyed records written to it.
type keyedLog struct {
	t          *testing.T
	rng        *rand.Rand
	fs         *vfs.Mem
	l          *Log
	written    map[id.Offset]kv
	txns       map[id.Offset]int64 // the producer of each record of a transaction
	markers    map[id.Offset]Marker
	seq        map[int64]int32
	epoch      map[int64]int16
	cfg        Config
	codecs     *record.Codecs
	keys       int // number of distinct keys
	maxRecords int // per batch
}

func newKeyedLog(t *testing.T, seed uint64) *keyedLog {
	k := &keyedLog{t: t, rng: newRand(seed), fs: vfs.NewMem(nil), written: map[id.Offset]kv{}, txns: map[id.Offset]int64{},
		markers: map[id.Offset]Marker{}, seq: map[int64]int32{}, epoch: map[int64]int16{}, cfg: Config{SegmentBytes: 2000, IndexIntervalBytes: 200}, codecs: record.NewCodecs(0), keys: 12, maxRecords: 6}
	k.l, _ = open(t, k.fs, k.cfg)
	return k
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

func (k *keyedLog) write(batches int) {
	k.t.Helper()
	for range batches {
		must(k.t, k.put())
	}
}

// Producers 1 to 3 are idempotent, and 4 and 5 are transactional.
const (
	lastProducer     = 5
	firstTxnProducer = 4
)

// end appends a marker, whether there is a transaction or not.
func (k *keyedLog) end(pid int64) error {
	if k.rng.IntN(2) == 0 { // transactions v2 bumps the epoch with each marker
		k.epoch[pid]++
		k.seq[pid] = 0
	}
	m := Marker{ProducerID: pid, ProducerEpoch: k.epoch[pid], Commit: k.rng.IntN(2) == 0, Timestamp: now}
	k.forget(k.l.LogEnd())
	k.markers[k.l.LogEnd()] = m
	_, err := k.l.AppendMarker(m, 0, now)
	return err
}

func (k *keyedLog) endAll() {
	for pid := int64(firstTxnProducer); pid <= lastProducer; pid++ {
		must(k.t, k.end(pid))
	}
}

// forget removes a truncated offset from the model.
func (k *keyedLog) forget(at id.Offset) {
	delete(k.written, at)
	delete(k.txns, at)
	delete(k.markers, at)
}

type txnOutcome int

const (
	committed txnOutcome = iota // or in no transaction
	rolledBack
	undecided
)

// outcomes returns each record's transaction outcome, given the markers below an offset.
func (k *keyedLog) outcomes(below id.Offset) map[id.Offset]txnOutcome {
	out, open := map[id.Offset]txnOutcome{}, map[int64][]id.Offset{}
	for at := range below {
		if pid := k.txns[at]; pid > 0 {
			open[pid] = append(open[pid], at)
			out[at] = undecided
		}
		if m, ok := k.markers[at]; ok {
			for _, at := range open[m.ProducerID] {
				out[at] = rolledBack
				if m.Commit {
					out[at] = committed
				}
			}
			delete(open, m.ProducerID)
		}
	}
	return out
}

// put appends a batch.
func (k *keyedLog) put() error {
	if k.rng.IntN(5) == 0 {
		return k.end(firstTxnProducer + int64(k.rng.IntN(lastProducer-firstTxnProducer+1)))
	}
	h := record.PlainHeader()
	h.Codec = []record.Codec{record.None, record.None, record.LZ4, record.Zstd, record.Snappy, record.Gzip}[k.rng.IntN(6)]
	n := 1 + k.rng.IntN(k.maxRecords)
	if pid := int64(k.rng.IntN(lastProducer + 1)); pid > 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = pid, k.epoch[pid], k.seq[pid], pid >= firstTxnProducer
		k.seq[pid] += int32(n)
	}
	recs := make([]record.Record, n)
	for i := range recs {
		w := kv{fmt.Sprint("key", k.rng.IntN(k.keys)), fmt.Sprint("value", k.rng.IntN(1000))}
		recs[i] = record.Record{Offset: id.Offset(i), Timestamp: now + int64(i), Key: []byte(w.key), Value: []byte(w.value)}
		if k.rng.IntN(6) == 0 {
			w.value, recs[i].Value = "", nil
		}
		at := k.l.LogEnd() + id.Offset(i)
		k.forget(at)
		k.written[at] = w
		if h.Transactional {
			k.txns[at] = h.ProducerID
		}
	}
	b, err := k.codecs.Build(nil, h, recs)
	must(k.t, err)
	_, err = k.l.AppendAsLeader(b, 0, now)
	return err
}

// read consumes the log from an offset, and checks what a read_committed consumer would see.
func (k *keyedLog) read(l *Log, from id.Offset) map[id.Offset]kv {
	k.t.Helper()
	got, committedOnly := map[id.Offset]kv{}, map[id.Offset]kv{}
	skip := map[int64]bool{}
	stable, outcomes := l.LogEnd(), k.outcomes(l.LogEnd())
	for at, f := range outcomes {
		if f == undecided {
			stable = min(stable, at)
		}
	}
	for next := from; next < l.LogEnd(); {
		data, err := l.Read(Fetch{Offset: next, MaxBytes: 500, UpTo: All, MinOneBatch: true})
		must(k.t, err)
		if len(data) == 0 { // a consumer would never reach the log end
			k.t.Fatalf("nothing at %d, the log ends at %d", next, l.LogEnd())
		}
		// Filter aborted records per response, as Kafka's CompletedFetch does.
		clear(skip)
		list, err := l.Aborted(next, LastOffset(data)+1)
		must(k.t, err)
		slices.SortFunc(list, func(a, b AbortedTransaction) int { return int(a.First - b.First) })
		for len(data) > 0 {
			var b record.Batch
			b, data, err = record.Next(data)
			must(k.t, err)
			for len(list) > 0 && list[0].First <= b.LastOffset() {
				skip[list[0].ProducerID] = true
				list = list[1:]
			}
			if b.IsControl() {
				if m, ok := b.Marker(); ok && !m.Commit {
					delete(skip, b.ProducerID())
				}
				next = b.LastOffset() + 1
				continue
			}
			records, err := k.codecs.Records(b)
			must(k.t, err)
			var rec record.Record
			for more, err := records.Next(&rec); more; more, err = records.Next(&rec) {
				must(k.t, err)
				if rec.Offset >= from {
					got[rec.Offset] = kv{string(rec.Key), string(rec.Value)}
				}
				if rec.Offset >= from && rec.Offset < stable && !(b.IsTransactional() && skip[b.ProducerID()]) {
					committedOnly[rec.Offset] = got[rec.Offset]
				}
				if want := now + int64(rec.Offset); rec.Timestamp < now || rec.Timestamp > want {
					k.t.Fatalf("offset %d has the timestamp %d", rec.Offset, rec.Timestamp)
				}
			}
			next = b.LastOffset() + 1
		}
	}
	for at := range got {
		_, shown := committedOnly[at]
		if shown != (at < stable && outcomes[at] == committed) {
			k.t.Fatalf("offset %d, outcome %d: visible to read_committed: %t; last stable offset %d", at, outcomes[at], shown, stable)
		}
	}
	return got
}

// check compares a log with the model. No record may be altered. All records from dirty on must
// exist, and below it the latest of each key, except for tombstones if deletesGone. Pass All if the
// first dirty offset is unknown.
func (k *keyedLog) check(l *Log, dirty id.Offset, deletesGone bool) {
	k.t.Helper()
	got, outcomes := k.read(l, 0), k.outcomes(l.LogEnd())
	newest := map[string]id.Offset{}
	for at, w := range k.written {
		if at < dirty && outcomes[at] == committed {
			newest[w.key] = max(newest[w.key], at)
		}
		if g, ok := got[at]; ok && g != w {
			k.t.Fatalf("offset %d was %v and is %v", at, w, g)
		}
	}
	for at := range got {
		if _, ok := k.written[at]; !ok {
			k.t.Fatalf("offset %d was never written", at)
		}
	}
	for at, w := range k.written {
		_, there := got[at]
		if there && outcomes[at] == rolledBack && at < dirty && dirty != All {
			k.t.Fatalf("offset %d, %v, of an aborted transaction is still there; compacted up to %d", at, w, dirty)
		}
		if !there && (at >= dirty && outcomes[at] != rolledBack || outcomes[at] == undecided || outcomes[at] == committed && newest[w.key] == at && !(w.value == "" && deletesGone)) {
			k.t.Fatalf("offset %d, %v, is gone; compacted up to %d", at, w, dirty)
		}
	}
}

func (k *keyedLog) rules() CompactRules {
	return CompactRules{UpTo: All, Now: now, DeletesKept: 1000, MemoryBytes: 1 << 20, DeletesTo: All}
}

// Compaction keeps only the latest record of each key. Producer state survives restarts, and a
// follower replicates the result.
func TestCompaction(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(24) {
		k := newKeyedLog(t, seed+i)
		slow := k.rng.IntN(2) == 0 // let tombstones and markers expire between rounds
		if k.rng.IntN(2) == 0 {
			k.keys = 300 // most keys are rarely overwritten
		}
		k.epoch[9] = 7
		must(t, k.end(9)) // a producer that has only a marker
		for round := range 5 {
			k.write(20 + k.rng.IntN(40))
			must(t, k.l.Roll(now))
			r := k.rules()
			if slow {
				r.Now += int64(round) * r.DeletesKept
			}
			r.UpTo = id.Offset(k.rng.Int64N(int64(k.l.LogEnd()))) + 1
			if k.rng.IntN(2) == 0 {
				r.UpTo = All
			}
			if k.rng.IntN(3) == 0 {
				r.MemoryBytes = 1 // a few keys at a time
			}
			done, err := k.l.Cleaner().Compact(context.Background(), r)
			must(t, err)
			k.check(k.l, done.To, slow)
			if round == 0 && r.UpTo == All && r.MemoryBytes > 1 {
				if got := len(k.read(k.l, 0)); got > k.keys && len(k.l.Producers().OpenTransactions()) == 0 {
					t.Fatalf("%d records of %d keys are left", got, k.keys)
				}
			}
		}
		before := k.l.Producers().List()
		must(t, k.l.Close())
		for range 2 { // clean, and after a kill
			l, r := open(t, k.fs, k.cfg)
			if len(r.Damaged) > 0 || r.CutBytes > 0 || r.LostBelow > 0 {
				t.Fatalf("%+v", r)
			}
			k.check(l, All, slow)
			after := l.Producers().List()
			same := func(a, b ProducerInfo) bool {
				return a.ID == b.ID && a.Epoch == b.Epoch && a.LastSequence == b.LastSequence && a.TransactionStart == b.TransactionStart
			}
			if !slices.EqualFunc(before, after, same) {
				t.Fatalf("producers %+v, after a restart %+v", before, after)
			}
			k.l = l
			files, err := offsetsOf(k.fs, l.files.dir, producersSuffix)
			must(t, err)
			for _, at := range files {
				must(t, removeFiles(k.fs, l.files.dir, at, producersSuffix))
			}
		}
		follower, _ := open(t, vfs.NewMem(nil), k.cfg)
		for follower.LogEnd() < k.l.LogEnd() {
			data, err := k.l.Read(Fetch{Offset: follower.LogEnd(), MaxBytes: 700, UpTo: All, MinOneBatch: true})
			must(t, err)
			_, err = follower.AppendAsFollower(data, now)
			must(t, err)
		}
		if got, want := k.read(follower, 0), k.read(k.l, 0); len(got) != len(want) {
			t.Fatalf("the follower has %d records, the leader %d", len(got), len(want))
		}
		if got, want := follower.Producers().OpenTransactions(), k.l.Producers().OpenTransactions(); !slices.EqualFunc(got, want, func(a, b OpenTransaction) bool { return a.First == b.First }) {
			t.Fatalf("open transactions: follower %v, leader %v", got, want)
		}
	}
}

// The throttle is charged for two read passes and the bytes written.
func TestCompactionReportsItsIO(t *testing.T) {
	k := newKeyedLog(t, 1)
	k.write(100)
	must(t, k.l.Roll(now))
	r, reported := k.rules(), int64(0)
	r.Work = func(n int) error { reported += int64(n); return nil }
	done, err := k.l.Cleaner().Compact(context.Background(), r)
	must(t, err)
	if want := 2*done.Before + done.After; done.After == 0 || reported != want {
		t.Errorf("%d bytes reported, want %d: %+v", reported, want, done)
	}
}

// Tombstones stay for delete.retention.ms after their first compaction.
func TestTombstonesExpire(t *testing.T) {
	k := newKeyedLog(t, 1)
	k.write(60)
	deletes := func() (n int) {
		for _, w := range k.read(k.l, 0) {
			if w.value == "" {
				n++
			}
		}
		return n
	}
	compact := func(at int64) {
		k.write(1)
		k.endAll()
		must(t, k.l.Roll(now))
		r := k.rules()
		r.Now = at
		_, err := k.l.Cleaner().Compact(context.Background(), r)
		must(t, err)
	}
	compact(now)
	if deletes() == 0 {
		t.Fatal("no tombstones are left")
	}
	compact(now + 900)
	k.check(k.l, k.l.LogEnd(), false)
	compact(now + 1_000_000)
	k.check(k.l, k.l.LogEnd(), true)
	if n := deletes(); n > 1 { // those of the newest batch
		t.Errorf("%d tombstones are left", n)
	}
}

// A tombstone stays while a follower still needs it, and in the first local compaction that sees
// it. DeletesFrom, below which tombstones may be missing, survives restarts and is lowered by
// truncation.
func TestDeletesFrom(t *testing.T) {
	k := newKeyedLog(t, 1)
	compact := func(at int64, to id.Offset) {
		t.Helper()
		k.write(20)
		k.endAll()
		must(t, k.l.Roll(now))
		r := k.rules()
		r.Now, r.DeletesTo = at, to
		_, err := k.l.Cleaner().Compact(context.Background(), r)
		must(t, err)
	}
	expect := func(when string, ok func(id.Offset) bool) {
		t.Helper()
		if got := k.l.DeletesFrom(); !ok(got) {
			t.Fatalf("%s: DeletesFrom is %d", when, got)
		}
	}
	none := func(from id.Offset) bool { return from == 0 }
	compact(now, All)
	expect("after the first compaction", none)
	follower, _, err := Open(k.fs, "data/f-0", k.cfg, now)
	must(t, err)
	for _, b := range readAll(t, k.l) { // these carry the leader's delete horizons
		_, err := follower.AppendAsFollower(b, now)
		must(t, err)
	}
	must(t, follower.Roll(now))
	r := k.rules()
	r.Now = now + 1_000_000
	_, err = follower.Cleaner().Compact(context.Background(), r)
	must(t, err)
	if from := follower.DeletesFrom(); from != 0 {
		t.Errorf("the first compaction of a follower's log drops deletes below %d", from)
	}
	compact(now+1_000_000, 0)
	expect("while a follower has none", none)
	compact(now+1_000_000, All)
	expect("in the end", func(from id.Offset) bool { return from > 0 && from <= k.l.LogEnd() })
	was := k.l.DeletesFrom()
	same := func(from id.Offset) bool { return from == was }
	must(t, k.l.Close())
	k.l, _ = open(t, k.fs, k.cfg)
	expect("after a start", same)
	closing := CloseAll(k.fs, "data")
	must(t, closing.Close(k.l))
	must(t, closing.End())
	closed := ReadClosed(k.fs, "data")
	defer closed.Close()
	k.l = closed.Open(k.fs, "data/t-0", k.cfg, now)
	if k.l == nil {
		t.Fatal("the log was not opened from its clean shutdown record")
	}
	expect("after a start with the file of closed logs", same)
	must(t, k.l.TruncateFullyAndStartAt(3, now))
	expect("after a reset", func(from id.Offset) bool { return from == 3 })
	must(t, k.l.FilledFrom(100, 0))
	must(t, k.l.BeginEpoch(1000))
	expect("after becoming leader before catching up", func(from id.Offset) bool { return from == 3 })
}

// Reads succeed while segments are slowly replaced and files are evicted and reopened.
func TestReadsDuringCompaction(t *testing.T) {
	k := newKeyedLog(t, testtool.Seed(t))
	must(t, k.l.Close())
	k.l, _ = open(t, vfs.Bounded(slowToReplace(k.fs), 3), k.cfg)
	k.write(50)
	var readers sync.WaitGroup
	var done atomic.Bool
	for range 3 {
		readers.Go(func() {
			for !done.Load() && !t.Failed() {
				at := id.Offset(rand.Int64N(int64(k.l.LogEnd())))
				data, err := k.l.Read(Fetch{Offset: at, MaxBytes: 700, UpTo: All, MinOneBatch: true})
				if err != nil || len(data) == 0 || LastOffset(data) < at {
					t.Errorf("Read at %d: %d bytes, %v", at, len(data), err)
				}
				if size, err := k.l.SizeAt(at); err != nil || size == 0 {
					t.Errorf("SizeAt %d: %d, %v", at, size, err)
				}
				if _, found, err := k.l.TimeIndex().OffsetForTime(now); err != nil || !found {
					t.Errorf("OffsetForTime: %t, %v", found, err)
				}
			}
		})
	}
	for range 12 {
		k.write(30)
		must(t, k.l.Roll(now))
		_, err := k.l.Cleaner().Compact(context.Background(), k.rules())
		must(t, err)
	}
	done.Store(true)
	readers.Wait()
}

// slowToReplace delays removals and renames.
func slowToReplace(fs vfs.FS) vfs.FS {
	return vfs.WithFaults(fs, func(op vfs.Op) error {
		if op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename {
			time.Sleep(time.Millisecond)
		}
		return nil
	})
}

// With cleanup.policy=compact,delete, segments may be deleted during a compaction.
func TestCompactionDuringRetention(t *testing.T) {
	k := newKeyedLog(t, testtool.Seed(t))
	must(t, k.l.Close())
	k.l, _ = open(t, vfs.Bounded(slowToReplace(k.fs), 3), k.cfg)
	for range 30 {
		k.write(60)
		must(t, k.l.Roll(now))
		var deleting sync.WaitGroup
		start, end := k.l.LogStart(), k.l.LogEnd()
		deleting.Go(func() {
			for i := range id.Offset(4) {
				must(t, k.l.Retention().SetLogStart(start+(end-start)*(i+1)/5, now))
			}
		})
		_, err := k.l.Cleaner().Compact(context.Background(), k.rules())
		deleting.Wait()
		must(t, err)
	}
}

// Retention during a compaction never resurrects an older value of a deleted key.
func TestDeletedKeysStayDeleted(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(40) {
		k := newKeyedLog(t, seed+i)
		k.cfg.SegmentBytes, k.keys = 500, 60
		must(t, k.l.SetConfig(k.cfg))
		k.write(50)
		for round := range int64(4) {
			k.write(2) // most keys are not written again
			k.endAll()
			must(t, k.l.Roll(now))
			r, bytes := k.rules(), 0
			r.Now += round * 2 * r.DeletesKept
			moment, to := k.rng.IntN(20_000), k.l.LogStart()+id.Offset(k.rng.Int64N(int64(k.l.LogEnd()-k.l.LogStart())))
			r.Work = func(n int) error {
				bytes += n
				if bytes-n < moment && bytes >= moment && round == 0 {
					return k.l.Retention().SetLogStart(to, now)
				}
				return nil
			}
			_, err := k.l.Cleaner().Compact(context.Background(), r)
			must(t, err)
		}
		got, newest, outcomes := k.read(k.l, k.l.LogStart()), map[string]id.Offset{}, k.outcomes(k.l.LogEnd())
		for at, w := range k.written {
			if outcomes[at] == committed {
				newest[w.key] = max(newest[w.key], at)
			}
		}
		for at, w := range got {
			if last := newest[w.key]; at < last && k.written[last].value == "" {
				t.Fatalf("%v at %d was deleted at %d, and is back", w, at, last)
			}
		}
	}
}

// A range truncated during compaction does not count as clean, since its offsets are reused.
func TestTruncationDuringCompaction(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(40) {
		k := newKeyedLog(t, seed+i)
		k.write(50)
		k.endAll()
		must(t, k.l.Roll(now))
		r, bytes, moment, cut := k.rules(), 0, k.rng.IntN(10_000), false
		r.Work = func(n int) (err error) {
			bytes += n
			if bytes >= moment && !cut {
				cut = true
				_, err = k.l.TruncateTo(id.Offset(k.rng.Int64N(int64(k.l.LogEnd()))))
			}
			return err
		}
		done, err := k.l.Cleaner().Compact(context.Background(), r)
		must(t, err)
		if end := k.l.LogEnd(); cut && done.To > done.From || k.l.compaction.cleaned() > end {
			t.Fatalf("%+v, and compacted up to %d of %d", done, k.l.compaction.cleaned(), end)
		}
	}
}

// A follower accepts an offset gap wider than a segment can span.
func TestWideHole(t *testing.T) {
	for _, before := range []int{0, 3} {
		fsys := vfs.NewMem(nil)
		l, _ := open(t, fsys, Config{})
		for range before {
			appendN(t, l, 1, 0)
		}
		b := record.Batch(batch(t, 1, 10, "far", nil))
		const far = 5 * math.MaxInt32
		b.Assign(far, 0)
		if _, err := l.AppendAsFollower(b, now); err != nil {
			t.Fatal(err)
		}
		must(t, l.Close())
		l, r := open(t, fsys, Config{})
		if l.LogEnd() != far+1 || len(r.Damaged) > 0 || len(readAll(t, l)) != before+1 {
			t.Errorf("after %d records: log end %d, %+v", before, l.LogEnd(), r)
		}
	}
}

// Compaction reports a corrupt segment and leaves it unchanged. Base offsets in logs with gaps are
// excluded: the CRC does not cover them, so a batch can shift into a gap undetected.
func TestCompactionReportsCorruption(t *testing.T) {
	seed := testtool.Seed(t)
	for _, holes := range []bool{false, true} {
		found := 0
		for at := int64(0); at < 700; at += 7 {
			k := newKeyedLog(t, seed)
			k.write(25)
			k.endAll()
			must(t, k.l.Roll(now))
			if holes {
				_, err := k.l.Cleaner().Compact(context.Background(), k.rules())
				must(t, err)
				k.write(25)
				k.endAll()
				must(t, k.l.Roll(now))
			}
			name := segmentPath(k.l.files.dir, 0, logSuffix)
			data, err := vfs.ReadFile(k.fs, name)
			must(t, err)
			moves := false
			for rest, pos := data, at; holes && len(rest) > 0 && pos >= 0; {
				var b record.Batch
				b, rest, err = record.Next(rest)
				must(t, err)
				moves, pos = pos < 8, pos-int64(len(b))
			}
			if int64(len(data)) <= at || moves {
				continue
			}
			flip(t, k.fs, name, at)
			done, err := k.l.Cleaner().Compact(context.Background(), k.rules())
			if corrupt, ok := errors.AsType[*CorruptError](err); ok {
				if corrupt.Offset >= k.l.LogEnd() {
					t.Fatalf("byte %d: truncating at %d would not remove the corruption", at, corrupt.Offset)
				}
				found++
				continue
			}
			must(t, err)
			k.check(k.l, done.To, false)
		}
		if found < 40 {
			t.Errorf("holes %v: corruption was found only %d times", holes, found)
		}
	}
}

// A pass indexes only as many keys as fit log.cleaner.dedupe.buffer.size. The next pass continues
// from there.
func TestCompactionKeepsToItsMemory(t *testing.T) {
	const keys, capacity = 500, 100
	l, _ := open(t, vfs.NewMem(nil), Config{})
	for key := range keys {
		b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: now, Key: fmt.Append(nil, key), Value: []byte("v")}})
		must(t, err)
		_, err = l.AppendAsLeader(b, 0, now)
		must(t, err)
	}
	must(t, l.Roll(now))
	for at := id.Offset(0); at < keys; {
		done, err := l.Cleaner().Compact(t.Context(), CompactRules{UpTo: All, Now: now, MemoryBytes: capacity * keyEntrySize})
		if err != nil || done.To <= at || done.To > at+capacity {
			t.Fatalf("from %d on: %+v, %v", at, done, err)
		}
		at = done.To
	}
}

// putKey appends one record. An empty value is a tombstone.
func putKey(t *testing.T, l *Log, h record.BatchHeader, key, value string) {
	t.Helper()
	rec := record.Record{Timestamp: now, Key: []byte(key)}
	if value != "" {
		rec.Value = []byte(value)
	}
	b, err := record.NewCodecs(0).Build(nil, h, []record.Record{rec})
	must(t, err)
	_, err = l.AppendAsLeader(b, 0, now)
	must(t, err)
}

// compactOften runs compactions a day apart until everything removable is gone.
func compactOften(t *testing.T, l *Log, deletesKept int64) {
	t.Helper()
	for day := range int64(4) {
		putKey(t, l, record.PlainHeader(), "another", "v")
		must(t, l.Roll(now))
		_, err := l.Cleaner().Compact(t.Context(), CompactRules{UpTo: All, Now: now + day*24*3600_000, DeletesKept: deletesKept, MemoryBytes: 1 << 20, DeletesTo: All})
		must(t, err)
	}
}

// valuesOf lists the values that a log has of a key, the oldest first.
func valuesOf(t *testing.T, l *Log, key string) (values []string) {
	t.Helper()
	for _, b := range readAll(t, l) {
		records, err := record.NewCodecs(0).Records(b)
		must(t, err)
		var rec record.Record
		for more, _ := records.Next(&rec); more; more, _ = records.Next(&rec) {
			if string(rec.Key) == key {
				values = append(values, string(rec.Value))
			}
		}
	}
	return values
}

// The maximum delete.retention.ms keeps tombstones forever. Lowering it later takes effect.
func TestDeletesKeptForEver(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	putKey(t, l, record.PlainHeader(), "k", "")
	_, err := l.AppendMarker(marker(1, 0, false), 0, now)
	must(t, err)
	compactOften(t, l, math.MaxInt64)
	if got := valuesOf(t, l, "k"); len(got) != 1 || l.DeletesFrom() != 0 {
		t.Errorf("the key has %q, and deletes and markers have gone below %d", got, l.DeletesFrom())
	}
	compactOften(t, l, 1000)
	if got := valuesOf(t, l, "k"); len(got) != 0 || l.DeletesFrom() != 2 {
		t.Errorf("with a shorter time the key has %q, and deletes and markers have gone below %d", got, l.DeletesFrom())
	}
}

// Refetched segments may be uncompacted. If they counted as clean, their tombstones would be
// removed while the deleted values stayed.
func TestRefetchedSegmentsAreCompactedAgain(t *testing.T) {
	fsys := vfs.NewMem(nil)
	cfg := Config{SegmentBytes: 300}
	l, _ := open(t, fsys, cfg)
	putKey(t, l, record.PlainHeader(), "first", strings.Repeat("v", 200))
	write := func() {
		putKey(t, l, record.PlainHeader(), "k", "deleted")
		putKey(t, l, record.PlainHeader(), "k", "")
	}
	write()
	compactOften(t, l, 1000)
	segments, err := l.Segments()
	must(t, err)
	must(t, l.Close())
	for _, s := range segments[1:] {
		must(t, fsys.Remove(segmentPath(l.files.dir, s.Base, logSuffix)))
	}
	l, _ = open(t, fsys, cfg)
	write()
	putKey(t, l, record.PlainHeader(), "another", "v")
	must(t, l.Close())
	l, _ = open(t, fsys, cfg)
	for range 3 {
		compactOften(t, l, 1000)
	}
	if got := valuesOf(t, l, "k"); len(got) != 0 {
		t.Errorf("the deleted key has %q", got)
	}
}

// A producer snapshot lists an open transaction whose marker was since compacted away. Restoring
// that snapshot must not reopen it, which would block compaction and read_committed consumers.
func TestDroppedMarkerLeavesNothingOpen(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{SegmentBytes: 600})
	h := record.PlainHeader()
	h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = 1, 0, 0, true
	putKey(t, l, h, "k", "replaced")
	putKey(t, l, record.PlainHeader(), "large", strings.Repeat("v", 300)) // keeps this segment from being merged
	must(t, l.Roll(now))
	_, err := l.AppendMarker(marker(1, 1, true), 0, now)
	must(t, err)
	putKey(t, l, record.PlainHeader(), "k", "v")
	putKey(t, l, record.PlainHeader(), "damaged", "v")
	compactOften(t, l, 1000)
	if l.DeletesFrom() != 3 {
		t.Fatalf("markers have gone below %d", l.DeletesFrom())
	}
	end, err := l.TruncateTo(4) // as a repair does
	must(t, err)
	if open := l.Producers().OpenTransactions(); len(open) > 0 || l.FirstUnstable(end) != end {
		t.Errorf("open transactions %v, last stable offset %d, log end %d", open, l.FirstUnstable(end), end)
	}
}

// After a kill at any step of a compaction, Inspect reports no corruption and sees the same batches
// as Open.
func TestInspectionOfAnInterruptedCompaction(t *testing.T) {
	k := newKeyedLog(t, 1)
	var kills []*vfs.Mem
	k.write(60)
	k.endAll()
	must(t, k.l.Roll(now))
	must(t, k.l.Close())
	k.l, _ = open(t, vfs.WithFaults(k.fs, func(op vfs.Op) error {
		if op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename {
			kills = append(kills, k.fs.CrashClone(newRand(1), vfs.Crash{Keep: 1}))
		}
		return nil
	}), k.cfg)
	_, err := k.l.Cleaner().Compact(t.Context(), k.rules())
	must(t, err)
	for i, fsys := range kills {
		got, err := Inspect(fsys, k.l.files.dir, nil)
		must(t, err)
		l, _ := open(t, fsys, k.cfg)
		if want := len(readAll(t, l)); len(got.Damaged) > 0 || got.Batches != int64(want) {
			t.Fatalf("kill %d of %d: %d batches of %d, damaged: %v", i, len(kills), got.Batches, want, got.Damaged)
		}
	}
}
