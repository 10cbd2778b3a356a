package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// One block of a segment is zeroed or unreadable. After any mix of appends, truncations, compactions, restarts and lost
// auxiliary files, a read_committed consumer gets the truth or an error, wherever it begins.
func TestOneBadBlockGivesTheTruthOrAnError(t *testing.T) {
	seed := testtool.Seed(t)
	var skipped, decided int
	for i := range uint64(450) {
		k := newKeyedLog(t, seed+i)
		k.cfg.SegmentBytes = []int64{2000, 1 << 20}[k.rng.IntN(2)]
		must(t, k.l.SetConfig(k.cfg))
		var history string
		if i >= 400 {
			k.write(20 + k.rng.IntN(200))
			history = k.loseBlock()
		} else {
			k.write(20 + k.rng.IntN(40))
			history = k.zeroBlock()
		}
		for range 8 {
			history += ", " + k.disturb()
			n, err := k.checkReadCommitted()
			if err != nil {
				t.Fatalf("history %d (%s): %v", i, history, err)
			}
			if k.l.Skipped() != nil {
				skipped++
				decided += n
			}
		}
	}
	if skipped < 100 || decided < 10*skipped {
		t.Errorf("only %d states had skipped corruption, and %d transactional batches were served in them", skipped, decided)
	}
}

func (k *keyedLog) zeroBlock() string {
	const blockSize = 256
	_, err := k.l.Sync()
	must(k.t, err)
	segments := slices.DeleteFunc(k.l.SegmentRanges(), func(s SegmentRange) bool { return s.Bytes == 0 })
	s := segments[k.rng.IntN(len(segments))]
	at := k.rng.Int64N(s.Bytes) / blockSize * blockSize
	writeAt(k.t, k.fs, segmentPath(k.l.Dir(), s.Base, logSuffix), at, make([]byte, min(blockSize, s.Bytes-at)))
	return fmt.Sprintf("zeros at byte %d of segment %d", at, s.Base)
}

// loseBlock makes a block unreadable. It rolls as a replica does when an append to that block fails.
func (k *keyedLog) loseBlock() string {
	k.cfg.Replicated = true
	_, err := k.l.Sync()
	must(k.t, err)
	segments := slices.DeleteFunc(k.l.SegmentRanges(), func(s SegmentRange) bool { return s.Bytes == 0 })
	s := segments[k.rng.IntN(len(segments))]
	at := k.rng.Int64N(s.Bytes)
	if at/vfs.BlockSize == s.Bytes/vfs.BlockSize {
		must(k.t, k.l.Roll(now))
	}
	must(k.t, k.fs.SetUnreadable(segmentPath(k.l.Dir(), s.Base, logSuffix), at, true))
	return fmt.Sprintf("byte %d of segment %d is unreadable", at, s.Base)
}

// disturb takes one random step, and lets the producers continue from the state that the log has then.
func (k *keyedLog) disturb() (step string) {
	t := k.t
	switch k.rng.IntN(6) {
	case 0, 1:
		step = "append"
		for range 1 + k.rng.IntN(10) {
			err := k.put()
			if errors.Is(err, record.ErrCorrupt) {
				break
			}
			must(t, err)
		}
	case 2:
		to := max(k.l.CleanedTo(), k.l.LogEnd()-id.Offset(1+k.rng.IntN(20)))
		step = fmt.Sprint("truncate to ", to)
		_, err := k.l.TruncateTo(to)
		must(t, err)
	case 3:
		step = "compact"
		must(t, k.l.Roll(now))
		if _, err := k.l.Cleaner().Compact(t.Context(), k.rules()); !errors.Is(err, record.ErrCorrupt) {
			must(t, err)
		}
	default:
		step = k.restart()
	}
	for pid := range int64(lastProducer + 1) {
		k.seq[pid] = 0
	}
	for _, p := range k.l.Producers().List() {
		if p.Epoch >= k.epoch[p.ID] {
			k.epoch[p.ID], k.seq[p.ID] = p.Epoch, p.LastSequence+1
		}
	}
	return step
}

func (k *keyedLog) restart() (how string) {
	t, cfg := k.t, k.cfg
	var err error
	cfg.DurableTo, err = k.l.Sync()
	must(t, err)
	how = []string{"crash", "crash after a saved description", "stop"}[k.rng.IntN(3)]
	switch how {
	case "crash after a saved description":
		must(t, saveDescription(k.l))
	case "stop":
		closing := CloseAll(k.fs, "data")
		must(t, errors.Join(closing.Close(k.l), closing.End()))
	default:
		k.fs = k.fs.CrashClone(k.rng, vfs.Crash{})
	}
	if k.rng.IntN(4) == 0 {
		lost := []string{txnIndexSuffix, producersSuffix, indexSuffix, epochsFile}[k.rng.IntN(4)]
		how += " without " + lost
		names, err := k.fs.ReadDir(k.l.Dir())
		must(t, err)
		for _, name := range names {
			if (name == lost || filepath.Ext(name) == lost) && k.rng.IntN(2) == 0 {
				must(t, k.fs.Remove(filepath.Join(k.l.Dir(), name)))
			}
		}
	}
	var found Recovery
	k.l, found, err = openAgain(k.fs, k.l.Dir(), cfg)
	must(t, err)
	if k.l.Skipped() != nil && len(found.Damaged) == 0 {
		t.Fatalf("%s: the start did not report %v", how, k.l.Skipped())
	}
	return how
}

// checkReadCommitted reads one batch at each offset, and returns the number of transactional ones that it could.
func (k *keyedLog) checkReadCommitted() (decided int, err error) {
	l := k.l
	outcomes, stable := k.outcomes(l.LogEnd()), l.FirstUnstable(l.LogEnd())
	trulyStable := l.LogEnd()
	for at, outcome := range outcomes {
		if outcome == undecided {
			trulyStable = min(trulyStable, at)
		}
	}
	if stable < trulyStable && l.Skipped() == nil {
		return 0, fmt.Errorf("the last stable offset is %d without a report, want %d", stable, trulyStable)
	}
	for at := range stable {
		data, err := l.Read(Fetch{Offset: at, UpTo: stable, MinOneBatch: true})
		var aborted []AbortedTransaction
		if err == nil && len(data) > 0 {
			aborted, err = l.Aborted(at, LastOffset(data)+1)
		}
		if errors.Is(err, record.ErrCorrupt) {
			continue
		}
		must(k.t, err)
		b := record.Batch(data)
		if len(b) == 0 || b.BaseOffset() > at || !b.IsTransactional() || b.IsControl() || b.Count() == 0 {
			continue
		}
		got := committed
		if slices.ContainsFunc(aborted, func(a AbortedTransaction) bool { return a.ProducerID == b.ProducerID() && a.First <= b.LastOffset() }) {
			got = rolledBack
		}
		decided++
		if got != outcomes[at] {
			return 0, fmt.Errorf("offset %d is served with outcome %d, want %d; skipped: %v", at, got, outcomes[at], l.Skipped())
		}
	}
	return decided, nil
}

// lostMarker is a log whose abort marker at offset 2 is corrupt:
//
//	0 plain, 1 producer 7, 2 abort, 3 producer 7, 4 commit, 5 producer 8 (open), 6 plain
type lostMarker struct {
	*Log
	t        *testing.T
	disk     *vfs.Mem
	intact   []byte // the segment before the corruption
	markerAt int64
}

func newLostMarker(t *testing.T) *lostMarker {
	m := &lostMarker{t: t, disk: vfs.NewMem(nil)}
	m.Log, _ = open(t, m.disk, Config{IndexIntervalBytes: 1})
	abort, errAbort := record.AppendMarker(nil, marker(7, 0, false))
	commit, errCommit := record.AppendMarker(nil, marker(7, 0, true))
	must(t, errors.Join(errAbort, errCommit))
	for i, b := range [][]byte{batch(t, 1, 10, "v", nil), txnBatch(t, 7, 0, 0, 1), abort, txnBatch(t, 7, 0, 1, 1), commit, txnBatch(t, 8, 0, 0, 1), batch(t, 1, 10, "v", nil)} {
		if i == 2 {
			m.markerAt = m.Size()
		}
		_, err := m.AppendAsLeader(b, id.LeaderEpoch(i), now)
		must(t, err)
	}
	_, err := m.Sync()
	must(t, err)
	m.intact, err = vfs.ReadFile(m.disk, m.segment())
	must(t, err)
	writeAt(t, m.disk, m.segment(), m.markerAt, make([]byte, len(abort)))
	return m
}

func (m *lostMarker) segment() string { return segmentPath(m.Dir(), 0, logSuffix) }

func (m *lostMarker) truncate(to id.Offset) {
	_, err := m.TruncateTo(to)
	must(m.t, err)
}

// restart stops the log as a broker does, removes some of its files, and returns the corruption that the start reports.
func (m *lostMarker) restart(lost ...string) []*CorruptError {
	closing := CloseAll(m.disk, "data")
	must(m.t, errors.Join(closing.Close(m.Log), closing.End()))
	for _, name := range lost {
		must(m.t, m.disk.Remove(filepath.Join(m.Dir(), name)))
	}
	l, found, err := openAgain(m.disk, m.Dir(), Config{IndexIntervalBytes: 1, DurableTo: m.LogEnd()})
	must(m.t, err)
	m.Log = l
	return found.Damaged
}

// want compares the first skipped offset, the open transactions, and what Aborted says of offsets 0, 1 and 3.
func (m *lostMarker) want(want string) {
	m.t.Helper()
	got := "complete"
	if s := m.Skipped(); s != nil {
		got = fmt.Sprint("skipped ", s.Offset)
	}
	for _, open := range m.Producers().OpenTransactions() {
		got += fmt.Sprint(", open ", open.First)
	}
	for _, at := range []id.Offset{0, 1, 3} {
		aborted, err := m.Aborted(at, at+1)
		if errors.Is(err, record.ErrCorrupt) {
			got += fmt.Sprint(", unknown ", at)
			continue
		}
		must(m.t, err)
		if len(aborted) > 0 {
			got += fmt.Sprint(", aborted ", at)
		}
	}
	if got != want {
		m.t.Errorf("%s, want %s", got, want)
	}
}

func TestSkippedCorruptionIsReportedUntilItIsGone(t *testing.T) {
	const incomplete = "skipped 2, open 5, unknown 1"
	rewrite := func(m *lostMarker, copies ...[]byte) *Rewrite {
		plan, err := m.Repairer().PlanRewrite(2, func(id.Offset, id.Offset) [][]byte { return copies })
		must(t, err)
		_, err = plan.Apply("repair", func(int64) error { return nil })
		must(t, err)
		if len(copies) > 0 && len(plan.Undecided) > 0 {
			t.Errorf("a repair that drops nothing names %v", plan.Undecided)
		}
		return plan
	}
	for name, c := range map[string]struct {
		change func(*lostMarker)
		want   string
	}{
		"nothing":              {func(*lostMarker) {}, incomplete},
		"truncation behind it": {func(m *lostMarker) { m.truncate(5) }, "skipped 2, unknown 1"},
		"truncation at it":     {func(m *lostMarker) { m.truncate(2) }, "complete, open 1"},
		"deletion up to it":    {func(m *lostMarker) { must(t, m.Retention().SetLogStart(2, now)) }, incomplete},
		"deletion past it":     {func(m *lostMarker) { must(t, m.Retention().SetLogStart(3, now)); m.truncate(5) }, "complete, aborted 1"},
		"repair from a copy":   {func(m *lostMarker) { rewrite(m, m.intact[m.markerAt:]) }, "complete, open 5, aborted 1"},
		"repair without one":   {func(m *lostMarker) { rewrite(m) }, "complete, open 5, aborted 1"},
		"repair from a copy, without the index": {func(m *lostMarker) {
			m.restart(segmentPath("", 0, txnIndexSuffix))
			rewrite(m, m.intact[m.markerAt:])
		}, "complete, open 5, aborted 1"},
		"repair without the index or a copy": {func(m *lostMarker) {
			m.restart(segmentPath("", 0, txnIndexSuffix))
			if plan := rewrite(m); fmt.Sprint(plan.Undecided) != fmt.Sprint([]adminapi.OffsetRange{{First: 1, Last: 1}}) {
				t.Errorf("the repair names %v", plan.Undecided)
			}
		}, "complete, open 5, aborted 1"},
		"a restored file": {func(m *lostMarker) {
			writeAt(t, m.disk, m.segment(), 0, m.intact[:m.markerAt+100])
			m.restart()
		}, "complete, open 5, aborted 1"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newLostMarker(t)
			m.truncate(6)
			m.want(incomplete)
			must(t, m.Roll(now)) // it writes a snapshot, so no later start has to pass the corruption
			c.change(m)
			m.want(c.want)
			reported := m.restart()
			m.want(c.want)
			if (len(reported) > 0) != (m.Skipped() != nil) {
				t.Errorf("the start reported %v, and the log has skipped %v", reported, m.Skipped())
			}
			names, err := m.disk.ReadDir(m.Dir())
			must(t, err)
			if hasFile := slices.ContainsFunc(names, func(n string) bool { return filepath.Ext(n) == skippedSuffix }); hasFile && m.Skipped() == nil {
				t.Errorf("files: %v", names)
			}
		})
	}
}

// A bad block that begins inside a header and ends before the next leaves the length and the offsets valid.
// Zeros in place of the producer ID must not open a transaction of producer 0, which no marker would end.
func TestPartlyZeroedHeaderOpensNoTransaction(t *testing.T) {
	const producerIDAt = 43
	restart := func(f *fixture) {
		var err error
		f.Log, _, err = openAgain(f.disk, logDir, Config{DurableTo: f.LogEnd()})
		must(t, err)
	}
	for name, c := range map[string]struct {
		described bool // the log has a description from before the batch
		derive    func(*fixture)
	}{
		"truncation":                {false, func(f *fixture) { f.truncateTo(4) }},
		"crash":                     {false, restart},
		"crash after a description": {true, restart},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			if c.described {
				f.shutDown()
				restart(f)
			}
			must(t, f.SetConfig(Config{IndexIntervalBytes: 1})) // so a truncation does not verify the earlier batches
			zeroed := txnBatch(t, 7, 0, 0, 1)
			f.lead(zeroed, txnBatch(t, 7, 0, 1, 1))
			f.endTransaction(7, true)
			f.follow(numbered(t, 4, 0))
			f.sync()
			writeAt(t, f.disk, pathOf(0, logSuffix), f.position(1)+producerIDAt, make([]byte, len(zeroed)-producerIDAt))

			c.derive(f)
			wantPrinted(t, "open transactions", f.Producers().OpenTransactions(), "[]")
			wantPrinted(t, "producers", producerIDs(f.Log), "[7]")
			wantEqual(t, "keeps the later records", f.LogEnd() >= 4, true)
			skipped := f.Skipped()
			if skipped == nil || skipped.Offset != 1 {
				t.Errorf("the log reports %v, want corruption at offset 1", skipped)
			}
		})
	}
}

// An import or a mirror copies any batch whose checksum is valid.
func TestValidBatchWithBytesButNoRecordsIsNoCorruption(t *testing.T) {
	const checksumAt, checkedFrom, countAt = 17, 21, 57
	odd := numbered(t, 1, 0)
	binary.BigEndian.PutUint32(odd[countAt:], 0)
	binary.BigEndian.PutUint32(odd[checksumAt:], crc32.Checksum(odd[checkedFrom:], castagnoli))
	f := newFixture(t, 1)
	f.follow(odd, numbered(t, 2, 0))
	f.sync()
	found := f.reopen(Config{DurableTo: 3})
	wantEqual(t, "reported corruption", len(found.Damaged), 0)
	wantEqual(t, "log end", f.LogEnd(), 3)
}

// Whatever is rebuilt from a corrupt segment accounts for the valid batches behind the corruption.
func TestRebuiltFilesCoverBatchesBehindCorruption(t *testing.T) {
	sealed := func() *lostMarker {
		m := newLostMarker(t)
		must(t, m.Roll(now))
		return m
	}
	m := sealed()
	epochs := m.Epochs()
	reported := m.restart(segmentPath("", 0, indexSuffix))
	if data, err := m.Read(Fetch{Offset: 3, UpTo: All, MinOneBatch: true}); len(data) == 0 || len(reported) != 1 {
		t.Errorf("without the index: the read behind the corruption returns %v, and the start reports %v", err, reported)
	}
	m.want("complete, open 5, aborted 1")

	m = sealed()
	reported = m.restart(epochsFile)
	if want := slices.Delete(slices.Clone(epochs), 2, 3); !slices.Equal(m.Epochs(), want) || len(reported) != 1 {
		t.Errorf("without the epoch file: epochs %v, want %v; the start reports %v", m.Epochs(), want, reported)
	}

	m = sealed()
	m.restart(segmentPath("", 0, txnIndexSuffix))
	m.want("skipped 2, open 5, unknown 1")

	m = sealed() // the good index of the corrupt segment must not be replaced
	appendN(t, m.Log, 1, 9)
	must(t, m.Roll(now))
	m.restart(segmentPath("", 7, txnIndexSuffix))
	if entries, err := readAborted(m.disk, m.Dir(), 0); len(entries) != 1 {
		t.Errorf("after another segment lost its transaction index, this one has %v (%v)", entries, err)
	}
}

func TestQueriesOfHeadersReportCorruption(t *testing.T) {
	m := newLostMarker(t)
	must(t, m.Roll(now))
	if _, err := m.Repairer().RebuildTxnIndexes(func() error { return nil }); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("verification of the transaction indexes: %v", err)
	}
	must(t, m.Retention().SetLogStart(1, now))
	if found, _, err := m.TimeIndex().OffsetOfMaxTimestamp(); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("largest timestamp: %+v, %v", found, err)
	}
}

// A bad block that begins inside a header leaves the batch's length intact, and zeroes its producer.
func TestPartlyOverwrittenHeaderIsNotApplied(t *testing.T) {
	const producerIDAt = 43
	m := newLostMarker(t)
	first := int64(len(batch(t, 1, 10, "v", nil)))
	writeAt(t, m.disk, m.segment(), first+producerIDAt, make([]byte, m.markerAt-first-producerIDAt))
	m.truncate(6)
	m.want("skipped 1, open 5, aborted 1")
}

// A saved description has few index entries, so a corrupt header hides many batches until an entry is added behind it.
func TestBatchesBehindCorruptionBecomeReadable(t *testing.T) {
	for _, failedRead := range []id.Offset{100, 150} {
		disk := vfs.NewMem(nil)
		l, _ := open(t, disk, Config{})
		appendTransactions(t, l, 300, 400, 0)
		must(t, saveDescription(l))
		behind, err := l.SizeFrom(100)
		must(t, err)
		writeAt(t, disk, segmentPath(l.Dir(), 0, logSuffix), l.Size()-behind, make([]byte, 600))
		l, _, err = openAgain(disk, l.Dir(), Config{})
		must(t, err)
		must(t, l.Repairer().IndexBehindCorruption(failedRead)) // nothing happens in the active segment
		must(t, l.Roll(now))
		if hidden := l.Repairer().NextReadable(100); hidden < 150 {
			t.Fatalf("offset %d is readable without a new entry", hidden)
		}
		for range 2 {
			must(t, l.Repairer().IndexBehindCorruption(failedRead))
		}
		_, _, err = loadIndexes(disk, l.Dir(), 0, l.Size())
		if readable := l.Repairer().NextReadable(100); readable != 103 || err != nil {
			t.Errorf("after a read of %d, the log is readable from %d, want 103; index: %v", failedRead, readable, err)
		}
	}
}

func TestReadErrorIsNoProofOfATornWrite(t *testing.T) {
	m := newLostMarker(t)
	failing := vfs.WithFaults(m.disk, func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt {
			return errors.New("unreadable sector")
		}
		return nil
	})
	f, err := failing.Open(m.segment())
	must(t, err)
	if _, err := validBatchFollows(f, m.Size(), scanEnd{}); err == nil {
		t.Error("the error was dropped")
	}
}

func TestSkipAtTheLogEndIsForgotten(t *testing.T) {
	f := newFixture(t, 2)
	for _, skip := range []skippedBatches{{2, 2}, {3, 3}} {
		f.overwrite(f.files.skippedPath(skip), nil)
		wantPrinted(t, "corruption", f.reopen(Config{}).Damaged, "[]")
		wantEqual(t, "the file stays", f.has(f.files.skippedPath(skip)), false)
	}
}
