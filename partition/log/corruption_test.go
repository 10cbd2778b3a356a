package log

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// After any one file of a closed log is lost or corrupted, the log either serves the same records
// and transaction outcomes or reports corruption.
func TestOneCorruptFile(t *testing.T) {
	seed := testtool.Seed(t)
	for i := range uint64(1000) {
		testOneCorruptFile(t, seed+i)
		if t.Failed() {
			t.Fatalf("history %d", i)
		}
	}
}

// The epoch file has no checksum of its own, so every checkpoint must carry it.
func TestCorruptEpochFileIsDetectedAfterOtherCheckpoints(t *testing.T) {
	for name, change := range map[string]func(*Log) error{
		"retention":  func(l *Log) error { return l.Retention().SetLogStart(1, now) },
		"truncation": func(l *Log) error { _, err := l.TruncateTo(6); return err },
	} {
		fsys := vfs.NewMem(nil)
		l, _ := open(t, fsys, Config{})
		for range 4 {
			_, err := l.AppendAsLeader(batch(t, 2, 10, "v", nil), 3, now)
			must(t, errors.Join(err, l.Roll(now)))
		}
		must(t, change(l))
		disk := fsys.CrashClone(newRand(1), vfs.Crash{Keep: 1})
		must(t, vfs.WriteFileAtomic(disk, filepath.Join(l.files.dir, epochsFile), encodeEpochs([]EpochStart{{2, 0}})))
		if after, _ := open(t, disk, Config{}); after.EpochAt(1) != 3 {
			t.Errorf("after %s, offset 1 has epoch %d, want 3", name, after.EpochAt(1))
		}
	}
}

// testOneCorruptFile reopens the log with its checkpointed offset range, as a broker does.
func testOneCorruptFile(t *testing.T, seed uint64) {
	k := newKeyedLog(t, seed)
	k.cfg.SegmentBytes = 600
	must(t, k.l.SetConfig(k.cfg))
	compacted := k.rng.IntN(2) == 0
	var older *vfs.Mem
	for range 1 + k.rng.IntN(4) {
		k.write(2 + k.rng.IntN(15))
		if compacted && k.rng.IntN(2) == 0 {
			must(t, k.l.Roll(now))
			_, err := k.l.Cleaner().Compact(t.Context(), k.rules())
			must(t, err)
		}
		if k.rng.IntN(2) == 0 {
			must(t, k.l.Close())
			l, _, err := openAgain(k.fs, k.l.files.dir, k.cfg)
			must(t, err)
			k.l = l
		}
		if k.rng.IntN(2) == 0 {
			older = k.fs.CrashClone(k.rng, vfs.Crash{Keep: 1})
		}
	}
	if k.rng.IntN(3) == 0 {
		must(t, k.l.Retention().SetLogStart(id.Offset(k.rng.Int64N(int64(k.l.LogEnd()))), now))
	}
	end, err := k.l.Sync()
	must(t, err)
	complete := k.l.LogStart() == 0 && !compacted // otherwise some producers exist only in snapshots
	want, err := visibleState(k.l, complete)
	must(t, err)
	disk, how := k.fs.CrashClone(k.rng, vfs.Crash{Keep: 1}), "killed"
	switch k.rng.IntN(4) {
	case 2:
		must(t, saveDescription(k.l))
		disk, how = k.fs, "killed after a saved description"
	case 0:
		c := CloseAll(k.fs, "data")
		must(t, c.Close(k.l))
		must(t, c.End())
		disk, how = k.fs, "closed with others"
	case 1:
		must(t, k.l.Close())
		disk, how = k.fs, "closed"
	}
	names, err := disk.ReadDir(k.l.files.dir)
	must(t, err)
	name := filepath.Join(k.l.files.dir, names[k.rng.IntN(len(names))])
	fault := k.rng.IntN(4)
	if compacted && filepath.Ext(name) == logSuffix && fault%2 == 1 {
		return // a batch may shift into a gap, and an older copy has more records
	}
	switch fault {
	case 0:
		must(t, disk.Remove(name))
		how += ", lost " + name
	case 1:
		data, err := vfs.ReadFile(disk, name)
		must(t, err)
		if len(data) == 0 {
			return
		}
		data[k.rng.IntN(len(data))] ^= 1 << k.rng.IntN(8)
		f, err := disk.OpenRW(name)
		must(t, err)
		_, err = f.WriteAt(data, 0)
		must(t, errors.Join(err, f.Close()))
		how += ", changed " + name
	case 2:
		data, err := vfs.ReadFile(disk, name)
		must(t, err)
		size := k.rng.Int64N(int64(len(data)) + 1)
		if filepath.Ext(name) == txnIndexSuffix && size == crc32.Size {
			size-- // these bytes are zeros, as in the file of a segment where nothing was aborted
		}
		must(t, truncateFile(disk, name, size))
		how += ", cut " + name
	case 3:
		if older == nil || filepath.Ext(name) == txnIndexSuffix { // a stale transaction index cannot be detected at open
			return
		}
		data, err := vfs.ReadFile(older, name)
		if err != nil {
			return
		}
		must(t, vfs.WriteFileAtomic(disk, name, data))
		how += ", older " + name
	}
	cfg := k.cfg
	cfg.StartsAt, cfg.DurableTo, cfg.EpochsBelow = k.l.LogStart(), end, 1
	l, r, err := openAgain(disk, k.l.files.dir, cfg)
	if err != nil {
		if !errors.Is(err, ErrNoTopicID) {
			t.Errorf("%s: %v", how, err)
		}
		return
	}
	if len(r.Damaged) > 0 || r.LostBelow > 0 || l.LogEnd() < end {
		return
	}
	got, err := visibleState(l, complete)
	if _, ok := errors.AsType[*CorruptError](err); ok {
		return
	}
	if err != nil || got != want {
		t.Errorf("compacted %t, %s: %v\n%s, want\n%s", compacted, how, err, got, want)
	}
}

// The CRC does not cover base offsets. In a log with gaps, a wrong one is still detected if it
// overlaps the previous batch or contradicts the checkpointed log end.
func TestMisplacedBatches(t *testing.T) {
	for _, c := range []struct{ batch, claims id.Offset }{{6, 2}, {6, 1}, {9, 9 + 1<<20}, {9, 10}, {9, 3}} {
		fsys, cfg := vfs.NewMem(nil), Config{DurableTo: 12}
		l, _ := open(t, fsys, Config{})
		for _, at := range []id.Offset{0, 3, 6, 9} { // gaps between the batches, but not after the last
			n := 2
			if at == 9 {
				n = 3
			}
			b := record.Batch(batch(t, n, 10, "v", nil))
			b.Assign(at, 0)
			_, err := l.AppendAsFollower(b, now)
			must(t, err)
		}
		_, err := l.Sync()
		must(t, err)
		disk := fsys.CrashClone(newRand(1), vfs.Crash{Keep: 1})
		name := segmentPath(l.files.dir, 0, logSuffix)
		data, err := vfs.ReadFile(disk, name)
		must(t, err)
		for rest := data; len(rest) > 0; {
			var b record.Batch
			b, rest, err = record.Next(rest)
			must(t, err)
			if b.BaseOffset() == c.batch {
				b.Assign(c.claims, 0)
			}
		}
		must(t, vfs.WriteFileAtomic(disk, name, data))
		after, r := open(t, disk, cfg)
		if after.LogEnd() > c.batch || r.CutBytes == 0 {
			t.Errorf("batch %d claims %d: the log ends at %d, %+v", c.batch, c.claims, after.LogEnd(), r)
		}
		if c.claims > c.batch {
			continue
		}
		must(t, l.Roll(now)) // sealed segments are checked on read
		must(t, l.Close())
		f, err := fsys.OpenRW(name)
		must(t, err)
		_, err = f.WriteAt(data, 0)
		must(t, errors.Join(err, f.Close()))
		l, r = open(t, fsys, cfg)
		var corrupt *CorruptError
		if _, err := l.Read(Fetch{Offset: c.batch, UpTo: All, MinOneBatch: true}); !errors.As(err, &corrupt) && len(r.Damaged) == 0 {
			t.Errorf("batch %d with base offset %d: read error %v, want corruption", c.batch, c.claims, err)
		}
	}
}

// visibleState describes what consumers see, and optionally the producer state.
func visibleState(l *Log, producers bool) (string, error) {
	aborted, err := l.Aborted(l.LogStart(), All)
	if err != nil {
		return "", err
	}
	out := fmt.Sprint("from ", l.LogStart(), " to ", l.LogEnd())
	if producers {
		out += fmt.Sprint(", open ", l.Producers().OpenTransactions(), ", aborted ", aborted, ", stable ", l.FirstUnstable(All))
		for _, p := range l.Producers().List() {
			out += fmt.Sprint(", producer ", p.ID, " ", p.Epoch, " ", p.LastSequence, " ", p.TransactionStart)
		}
	}
	skip := map[int64]bool{}
	slices.SortFunc(aborted, func(a, b AbortedTransaction) int { return int(a.First - b.First) })
	for next := l.LogStart(); next < l.LogEnd(); {
		data, err := l.Read(Fetch{Offset: next, MaxBytes: 1000, UpTo: All, MinOneBatch: true})
		if err != nil {
			return out, err
		}
		if len(data) == 0 {
			return out, fmt.Errorf("nothing at %d", next)
		}
		for len(data) > 0 {
			var b record.Batch
			if b, data, err = record.Next(data); err != nil {
				return out, err
			}
			for len(aborted) > 0 && aborted[0].First <= b.LastOffset() {
				skip[aborted[0].ProducerID], aborted = true, aborted[1:]
			}
			if m, ok := b.Marker(); ok && !m.Commit {
				delete(skip, b.ProducerID())
			}
			out += fmt.Sprintf(", %d of %d: %x", b.BaseOffset(), l.EpochAt(b.BaseOffset()), crc32.ChecksumIEEE(b))
			if b.IsTransactional() && !b.IsControl() && b.Count() > 0 {
				out += fmt.Sprint(" aborted ", skip[b.ProducerID()])
			}
			next = b.LastOffset() + 1
		}
	}
	return out, nil
}

// Only an invalid end of the active segment after a kill is a torn write. A bad batch before valid
// ones, or any loss after a clean close, is corruption.
func TestInspectDistinguishesCorruptionFromTornWrites(t *testing.T) {
	for _, c := range []struct {
		name          string
		kill          bool
		fault         func(log []byte, batch int) []byte // batch is the size of each batch
		torn, damaged bool
	}{
		{"nothing", false, func(log []byte, _ int) []byte { return log }, false, false},
		{"killed, with a torn batch", true, func(log []byte, _ int) []byte { return log[:len(log)-3] }, true, true},
		{"killed, with zeros for a batch", true, func(log []byte, size int) []byte { clear(log[len(log)-size:]); return log }, true, true},
		{"killed, with a bad batch before good ones", true, func(log []byte, size int) []byte { log[3*size-1] ^= 1; return log }, false, true},
		{"a bad batch before good ones", false, func(log []byte, size int) []byte { log[3*size-1] ^= 1; return log }, false, true},
		{"a bad length", false, func(log []byte, size int) []byte { log[3*size+8] ^= 1; return log }, false, true},
		{"a bad last batch", false, func(log []byte, _ int) []byte { log[len(log)-1] ^= 1; return log }, false, true},
		{"no last batch", false, func(log []byte, size int) []byte { return log[:len(log)-size] }, false, true},
	} {
		for _, together := range []bool{true, false} {
			fsys := vfs.NewMem(nil)
			l, _ := open(t, fsys, Config{})
			for range 9 {
				appendN(t, l, 1, 0)
			}
			_, err := l.Sync()
			must(t, err)
			closing := CloseAll(fsys, "data")
			switch {
			case c.kill:
				fsys = fsys.CrashClone(newRand(1), vfs.Crash{Keep: 1})
			case together:
				must(t, closing.Close(l))
				must(t, closing.End())
			default:
				must(t, l.Close())
			}
			name := segmentPath("data/t-0", 0, logSuffix)
			bytes, err := vfs.ReadFile(fsys, name)
			must(t, err)
			bytes = c.fault(bytes, len(bytes)/9)
			f, err := fsys.OpenRW(name)
			must(t, err)
			_, err = f.WriteAt(bytes, 0)
			must(t, errors.Join(err, f.Truncate(int64(len(bytes))), f.Close()))
			got, err := Inspect(fsys, "data/t-0", nil)
			must(t, err)
			if got.Torn != c.torn || len(got.Damaged) > 0 != c.damaged {
				t.Errorf("%s, closed with others %t: torn %t, %v", c.name, together, got.Torn, got.Damaged)
			}
		}
	}
}

// A bit flips in a batch header of a log with a gap. No batch is served at a wrong offset, and
// truncating at the corruption leaves a prefix of the original log.
func TestCorruptHeaderLeavesValidPrefix(t *testing.T) {
	for seed := range uint64(400) {
		rng, fsys := newRand(seed), vfs.NewMem(nil)
		cfg := Config{IndexIntervalBytes: 1 << rng.IntN(12)}
		l, _ := open(t, fsys, cfg)
		var written []record.Batch
		for at := id.Offset(2); at < 22; at += 2 {
			b := record.Batch(batch(t, 2, 10, "v", nil))
			b.Assign(at, 0)
			_, err := l.AppendAsFollower(b, now)
			must(t, err)
			written = append(written, b)
		}
		victim := 1 + rng.IntN(len(written)-1) // the first could shift into the gap undetected
		flipBits(t, fsys, segmentPath(l.files.dir, 0, logSuffix), int64(victim*len(written[0])+[]int{1, 7, 7, 11, 18}[rng.IntN(5)]), 1<<rng.IntN(5))
		cfg.DurableTo = l.LogEnd()
		if seed%2 == 0 {
			l, _ = open(t, fsys.CrashClone(rng, vfs.Crash{Keep: 1}), cfg)
		}
		next := id.Offset(0)
		for _, want := range written {
			got, err := l.Read(Fetch{Offset: next, UpTo: All, MinOneBatch: true})
			if err != nil || len(got) == 0 {
				break
			}
			next = want.LastOffset() + 1
			if !slices.Equal(got, want) {
				t.Errorf("seed %d: batch %d was served at %d", seed, want.BaseOffset(), record.Batch(got).BaseOffset())
			}
		}
		end, err := l.TruncateTo(min(written[victim].BaseOffset()+id.Offset(rng.IntN(3)), 21)) // the corruption may be found while seeking to the next batch
		if err != nil || end != written[victim].BaseOffset() || l.Size() != int64(victim*len(written[0])) {
			t.Errorf("seed %d: batch %d is damaged, and %d bytes are left up to offset %d: %v", seed, written[victim].BaseOffset(), l.Size(), end, err)
		}
	}
}
