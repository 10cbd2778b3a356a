package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A power loss during CloseAll changes no log's state. After it completes, logs open without a
// scan.
func TestCloseAllSurvivesPowerLoss(t *testing.T) {
	seed := testtool.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	disk := vfs.NewMem(nil)
	cfg := Config{SegmentBytes: 500, IndexIntervalBytes: 100}
	var clones []*vfs.Mem
	watched := false
	fsys := vfs.WithFaults(disk, func(vfs.Op) error {
		if watched && rng.IntN(2) == 0 {
			clones = append(clones, disk.CrashClone(rng, vfs.Crash{Keep: rng.Float64(), Torn: rng.IntN(2) == 0}))
		}
		return nil
	})
	const logs = 5
	dir := func(i int) string { return fmt.Sprint("data/t-", i) }
	var open [logs]*Log
	var want [logs][]byte
	var wantStates [logs]string
	for i := range open {
		l, _, err := Open(fsys, dir(i), cfg, now)
		must(t, err)
		for n := range 10 + i {
			appendN(t, l, 2, 0)
			_, err := l.AppendAsLeader(txnBatch(t, 1, 0, int32(n), 1), 0, now)
			must(t, err)
		}
		_, err = l.Sync()
		must(t, err)
		open[i], want[i], wantStates[i] = l, bytes.Join(asBytes(readAll(t, l)), nil), derivedState(t, l)
	}
	watched = true
	closing := CloseAll(fsys, "data")
	for _, l := range open {
		must(t, closing.Close(l))
	}
	must(t, closing.End())
	watched = false
	check := func(disk *vfs.Mem, clean bool) {
		t.Helper()
		for i := range open {
			l, r, err := openAgain(disk, dir(i), cfg)
			must(t, err)
			if got := bytes.Join(asBytes(readAll(t, l)), nil); !bytes.Equal(got, want[i]) || derivedState(t, l) != wantStates[i] || clean && !r.Clean {
				t.Errorf("log %d: %d bytes of %d, clean %t, %s, want %s", i, len(got), len(want[i]), r.Clean, derivedState(t, l), wantStates[i])
			}
		}
	}
	if len(clones) < 10 {
		t.Fatalf("only %d power losses were simulated", len(clones))
	}
	for _, c := range clones {
		check(c, false)
	}
	check(disk.CrashClone(rng, vfs.Crash{}), true)
}

// Open detects a sealed segment that was removed or truncated at a batch boundary, even in a
// compacted log. The log start offset must not advance, or followers would delete their copies.
func TestOpenDetectsLostSealedData(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(200) {
		k := newKeyedLog(t, seed+i)
		k.cfg.SegmentBytes = 500
		must(t, k.l.SetConfig(k.cfg))
		compacted := k.rng.IntN(2) == 0
		for range 3 {
			k.write(15)
			must(t, k.l.Roll(now))
			if compacted {
				_, err := k.l.Cleaner().Compact(t.Context(), k.rules())
				must(t, err)
			}
		}
		k.write(5)
		if k.rng.IntN(2) == 0 {
			must(t, k.l.Retention().SetLogStart(id.Offset(k.rng.Int64N(int64(k.l.segments.current.Load().active.base))), now))
		}
		start, sealed := k.l.LogStart(), k.l.segments.current.Load().sealed
		lost := sealed[k.rng.IntN(len(sealed))]
		_, err := k.l.Sync()
		must(t, err)
		disk, how := k.fs.CrashClone(k.rng, vfs.Crash{Keep: 1}), "killed" // only the process ends
		if k.rng.IntN(2) == 0 {
			c := CloseAll(k.fs, "data")
			must(t, c.Close(k.l))
			must(t, c.End())
			disk, how = k.fs, "closed"
		}
		name := segmentPath(k.l.files.dir, lost.base, logSuffix)
		if k.rng.IntN(2) == 0 {
			must(t, disk.Remove(name))
			how += ", then a segment is gone"
		} else {
			data, err := vfs.ReadFile(disk, name)
			must(t, err)
			size := 0
			for rest := data; len(rest) > 0 && (size == 0 || k.rng.IntN(3) > 0); {
				size = len(data) - len(rest)
				_, rest, err = record.Next(rest)
				must(t, err)
			}
			must(t, truncateFile(disk, name, int64(size)))
			how += fmt.Sprintf(", then a segment is cut from %d to %d bytes", len(data), size)
		}
		for range 2 { // the loss is reported again until it is repaired
			l, r, err := openAgain(disk, k.l.files.dir, k.cfg)
			must(t, err)
			if len(r.Damaged) == 0 || l.LogStart() != start {
				t.Errorf("compacted %t, %s: log start was %d, is %d; recovery %+v", compacted, how, start, l.LogStart(), r)
			}
			var corrupt *CorruptError
			if _, err := l.Read(Fetch{Offset: lost.next - 1, UpTo: All, MinOneBatch: true}); lost.next > start && !errors.As(err, &corrupt) {
				t.Errorf("compacted %t, %s: read error %v, want corruption", compacted, how, err)
			}
			must(t, l.Close())
		}
	}
}

func truncateFile(d *vfs.Mem, name string, size int64) error {
	f, err := d.OpenRW(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// A kill or power loss during Close or CloseAll changes neither records nor timestamp lookups.
func TestCrashWhileClosing(t *testing.T) {
	seed := testtool.Seed(t)
	for history := range uint64(40) {
		testCrashWhileClosing(t, rand.New(rand.NewPCG(seed, history)))
		if t.Failed() {
			t.Fatalf("history %d of seed %d", history, seed)
		}
	}
}

func testCrashWhileClosing(t *testing.T, rng *rand.Rand) {
	disk := vfs.NewMem(nil)
	cfg := Config{SegmentBytes: 1500, IndexIntervalBytes: 100}
	together, seq := rng.IntN(2) == 0, int32(0)
	for epoch := range id.LeaderEpoch(3) {
		var left []*vfs.Mem
		closing := false
		fsys := vfs.WithFaults(disk, func(vfs.Op) error {
			if closing && rng.IntN(3) == 0 {
				keep := []float64{1, rng.Float64()}[rng.IntN(2)] // 1: only the process ends
				left = append(left, disk.CrashClone(rng, vfs.Crash{Keep: keep, Torn: true}))
			}
			return nil
		})
		l, _, err := openAgain(fsys, "data/t-0", cfg)
		must(t, err)
		must(t, l.BeginEpoch(epoch))
		for range []int{1 + rng.IntN(6), 0}[rng.IntN(2)] {
			_, err := l.AppendAsLeader(txnBatch(t, 1, 0, seq, 1), epoch, now)
			must(t, err)
			seq++
			if rng.IntN(2) == 0 {
				_, err := l.AppendMarker(marker(1, 0, rng.IntN(3) == 0), epoch, now)
				must(t, err)
			}
		}
		_, err = l.Sync()
		must(t, err)
		want := contents(t, l)
		closing = true
		if together {
			c := CloseAll(fsys, "data")
			must(t, c.Close(l))
			must(t, c.End())
		} else {
			must(t, l.Close())
		}
		closing = false
		for _, disk := range left {
			l, r, err := openAgain(disk, "data/t-0", cfg)
			must(t, err)
			if got := contents(t, l); got != want {
				t.Errorf("together %t, clean %t:\n%s, want\n%s", together, r.Clean, got, want)
			}
		}
	}
}

// openAgain opens a log as a starting broker does, from the clean shutdown record or a saved description if possible.
func openAgain(fsys vfs.FS, dir string, cfg Config) (*Log, Recovery, error) {
	c := ReadClosed(fsys, filepath.Dir(dir))
	defer c.Close()
	store := NewDescriptionStore(fsys, filepath.Dir(dir))
	store.Load()
	l := store.Open(c, dir, cfg, now)
	if l != nil {
		return l, Recovery{Clean: true}, nil
	}
	return Open(fsys, dir, cfg, now)
}

// contents describes what consumers see. Unlike derivedState, it omits epochs without records.
func contents(t *testing.T, l *Log) string {
	t.Helper()
	aborted, err := l.Aborted(l.LogStart(), All)
	must(t, err)
	newest, found, err := l.TimeIndex().OffsetOfMaxTimestamp()
	must(t, err)
	since, _, err := l.TimeIndex().OffsetForTime(now)
	must(t, err)
	out := fmt.Sprint("open ", l.Producers().OpenTransactions(), ", aborted ", aborted, ", newest ", newest, found, ", first by time ", since)
	for _, b := range readAll(t, l) {
		out += fmt.Sprintf(", %d of epoch %d: %x", b.BaseOffset(), l.EpochAt(b.BaseOffset()), crc32.ChecksumIEEE(b))
	}
	return out
}

// Crash recovery scans only the records above DurableTo.
func TestDurableIsNotScanned(t *testing.T) {
	disk := vfs.NewMem(nil)
	cfg := Config{IndexIntervalBytes: 100}
	l, _ := open(t, disk, cfg)
	appendN(t, l, 100, 0)
	durable := l.LogEnd()
	for range 20 {
		appendN(t, l, 2, 1)
	}
	want, wantState := bytes.Join(asBytes(readAll(t, l)), nil), derivedState(t, l)
	_, r := open(t, disk.CrashClone(newRand(1), vfs.Crash{Keep: 1}), cfg)
	cfg.DurableTo = durable
	l, some := open(t, disk.CrashClone(newRand(1), vfs.Crash{Keep: 1}), cfg)
	if some.ScannedBytes == 0 || some.ScannedBytes >= r.ScannedBytes {
		t.Errorf("%d bytes are scanned, of %d", some.ScannedBytes, r.ScannedBytes)
	}
	if got := bytes.Join(asBytes(readAll(t, l)), nil); !bytes.Equal(got, want) || derivedState(t, l) != wantState {
		t.Errorf("%d bytes of %d, %s, want %s", len(got), len(want), derivedState(t, l), wantState)
	}
}

func TestRecoveryReadsOnlyAppendsSinceCleanClose(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _, err := openAgain(disk, "data/t-0", Config{})
	must(t, err)
	appendN(t, l, 10, 0)
	closing := CloseAll(disk, "data")
	must(t, closing.Close(l))
	must(t, closing.End())
	l, _, err = openAgain(disk, "data/t-0", Config{})
	must(t, err)
	known := l.Size()
	appendN(t, l, 10, 1)
	want := contents(t, l)
	reads := 0
	watched := vfs.WithFaults(disk.CrashClone(newRand(1), vfs.Crash{Keep: 1}), func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == logSuffix {
			reads++
			if op.Off < known {
				t.Errorf("read from byte %d of %d that were known", op.Off, known)
			}
		}
		return nil
	})
	c := ReadClosed(watched, "data")
	defer c.Close()
	l = c.Open(watched, "data/t-0", Config{}, now)
	if l == nil || reads == 0 {
		t.Fatalf("%d reads, and the log is %v", reads, l)
	}
	known = 0
	if got := contents(t, l); got != want {
		t.Errorf("%s, was\n%s", got, want)
	}
}

// A log that ends below DurableTo may be a restored copy, so it is scanned in full.
func TestShorterThanDurable(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{})
	appendN(t, l, 10, 0)
	appendN(t, l, 10, 0)
	_, err := l.Sync()
	must(t, err)
	info, err := disk.Stat(segmentPath(l.files.dir, 0, logSuffix))
	must(t, err)
	flipBits(t, disk, segmentPath(l.files.dir, 0, logSuffix), info.Size-1, 1)
	l, r := open(t, disk, Config{DurableTo: l.LogEnd() + 1})
	if r.CutBytes == 0 || l.LogEnd() != 10 {
		t.Errorf("%d bytes were cut, the log ends at %d", r.CutBytes, l.LogEnd())
	}
}

func asBytes(batches []record.Batch) (out [][]byte) {
	for _, b := range batches {
		out = append(out, b)
	}
	return out
}

func TestCorruptIndexOfDescriptionsIsRefused(t *testing.T) {
	f := newFixture(t, 2)
	f.shutDown()
	const path = "data/" + closedFile
	intact := f.content(path)
	index := int(binary.BigEndian.Uint64(intact[len(intact)-closedEnd:]))
	for at := index; at < len(intact); at++ {
		for _, bit := range []byte{1, 0x80} {
			changed := slices.Clone(intact)
			changed[at] ^= bit
			f.overwrite(path, changed)
			wantEqual(t, fmt.Sprint("with byte ", at, " changed"), ReadClosed(f.disk, "data"), nil)
		}
	}
	for size := range intact {
		f.overwrite(path, intact[:size])
		wantEqual(t, fmt.Sprint("truncated to ", size), ReadClosed(f.disk, "data"), nil)
	}
}

func TestDescriptionMustAgreeWithTheConfig(t *testing.T) {
	f := newFixture(t, 2)
	must(t, f.BeginEpoch(3))
	f.shutDown()
	for name, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"all bounds are met":   {Config{DurableTo: 2, EpochsBelow: 4}, true},
		"another topic":        {Config{TopicID: id.TopicID{1}}, false},
		"a later log start":    {Config{StartsAt: 1}, false},
		"more was synced":      {Config{DurableTo: 3}, false},
		"an unassigned epoch":  {Config{EpochsBelow: 3}, false},
		"an invalid parameter": {Config{SegmentBytes: 1}, false},
	} {
		wantEqual(t, name, f.resumes(c.cfg), c.want)
	}
}

func TestDescriptionIsNotUsedIfTimesAreCoarse(t *testing.T) {
	f := newFixture(t, 2)
	f.disk.editStat = inWholeSeconds
	f.shutDown()
	wantEqual(t, "resumes", f.resumes(Config{}), false)
}

func TestDescriptionIsNotUsedWithAStaleTransactionIndex(t *testing.T) {
	f := newFixture(t)
	f.abortedTransaction(7)
	f.roll()
	f.shutDown()
	wantEqual(t, "with the current index", f.resumes(Config{}), true)
	f.overwrite(pathOf(0, txnIndexSuffix), encodeAborted(nil))
	wantEqual(t, "with an empty index", f.resumes(Config{}), false)
}

func TestDescriptionWithAnUnknownSnapshotIsNotUsed(t *testing.T) {
	f := newFixture(t, 2)
	f.shutDown()
	closed := ReadClosed(f.disk, "data")
	defer closed.Close()
	d := decodeDescription(closed.lookup(logDir))
	d.producers[0]++
	wantEqual(t, "log", d.open(f.disk, logDir, Config{}, now), nil)
}

// Open would take the lost records for a hole. The description knows the size, so a read reports them.
func TestLooseLogResumesWithAShortenedSegment(t *testing.T) {
	f := newLooseFixture(t)
	f.shutDown()
	f.overwrite(pathOf(0, logSuffix), nil)
	l, _, err := openAgain(f.disk, logDir, Config{})
	must(t, err)
	_, err = l.Read(Fetch{UpTo: All, MinOneBatch: true})
	wantError(t, err, record.ErrCorrupt)
}

func TestCoderRefusesImpossibleLengths(t *testing.T) {
	for _, length := range []int64{-1, 1 << 62} {
		text := coder{b: binary.AppendVarint(nil, length), reads: true}
		list := text
		text.string(new([]byte))
		repeated(&list, new([]int), func(n *int) { number(&list, n) })
		wantEqual(t, fmt.Sprint("a string of length ", length, " is malformed"), text.bad, true)
		wantEqual(t, fmt.Sprint("a list of length ", length, " is malformed"), list.bad, true)
	}
}

func TestDescriptionMustAgreeWithTheSealedSegments(t *testing.T) {
	f := newFixture(t, 1, 2, 1)
	f.shutDown()
	l, _, err := openAgain(f.disk, logDir, Config{})
	must(t, err)
	wantEqual(t, "end of the first segment", l.SegmentRanges()[0].End, 1)
	must(t, truncateFile(f.disk.mem, pathOf(1, logSuffix), f.position(1)))
	wantEqual(t, "resumes with a shortened segment", f.resumes(Config{}), false)
}

func TestInspectIgnoresADescriptionFromBeforeATruncation(t *testing.T) {
	f := newFixture(t, 3)
	f.shutDown()
	f.reopen(Config{})
	f.truncateTo(1)
	found, err := Inspect(f.disk, logDir, nil)
	must(t, err)
	wantPrinted(t, "corruption", found.Damaged, "[]")
}

func TestDescriptionMustAgreeWithTheActiveSegment(t *testing.T) {
	for name, c := range map[string]struct {
		content []byte
		want    bool
	}{
		"the same batch":            {numbered(t, 0, 0), true},
		"another of the same size":  {numbered(t, 0, 1), false},
		"the segment was shortened": {nil, false},
	} {
		f := newFixture(t, 1)
		f.shutDown()
		f.overwrite(pathOf(0, logSuffix), c.content)
		wantEqual(t, name, f.resumes(Config{}), c.want)
	}
}

func TestTruncatedDescriptionIsMalformed(t *testing.T) {
	f := newFixture(t, 1, 1)
	f.shutDown()
	closed := ReadClosed(f.disk, "data")
	defer closed.Close()
	encoded := closed.lookup(logDir)
	wantEqual(t, "all of it is decoded", decodeDescription(encoded) != nil, true)
	for size := range len(encoded) / 2 { // the last fields are optional
		wantEqual(t, fmt.Sprint("the first ", size, " bytes"), decodeDescription(encoded[:size]), nil)
	}
}

func TestDescriptionIsRefusedAfterEachErrorInTheLogsDirectory(t *testing.T) {
	for moment := 1; ; moment++ {
		f := newFixture(t)
		f.abortedTransaction(7)
		f.roll()
		commitBatches(t, f.Log, 1, "v")
		must(t, saveDescription(f.Log))
		f.lead(numbered(t, 0, 0), numbered(t, 0, 0), numbered(t, 0, 0))
		must(t, truncateFile(f.disk.mem, pathOf(2, logSuffix), f.segments.current.Load().active.size-1))
		seen, failed := 0, ""
		f.disk.before = func(op vfs.Op) error {
			if op.Kind == vfs.OpClose || !strings.HasPrefix(op.Name, logDir) {
				return nil
			}
			seen++
			if seen != moment {
				return nil
			}
			failed = stepOf(op)
			return errInjected
		}
		resumes := f.resumes(Config{DurableTo: 4})
		wantEqual(t, "resumes after the failure of "+failed, resumes, failed == "")
		if failed == "" {
			break
		}
	}
}
