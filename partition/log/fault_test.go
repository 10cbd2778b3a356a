package log

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Appends to a full disk fail without leaving partial batches, and resume once space is freed.
func TestFullDisk(t *testing.T) {
	mem := vfs.NewMem(nil)
	var full func(vfs.Op) error
	fsys := vfs.WithFaults(mem, func(op vfs.Op) error {
		if full != nil {
			return full(op)
		}
		return nil
	})
	l, _ := open(t, fsys, Config{SegmentBytes: 1000})
	appendN(t, l, 3, 0)
	for _, kind := range []vfs.OpKind{vfs.OpWriteAt, vfs.OpCreate, vfs.OpRename} {
		before := l.LogEnd()
		full = func(op vfs.Op) error {
			if op.Kind != kind {
				return nil
			}
			if kind == vfs.OpWriteAt {
				return &vfs.ShortWrite{N: 70, Err: unix.ENOSPC}
			}
			return unix.ENOSPC
		}
		var err error
		good := 0
		for err == nil { // create and rename errors occur only at the next roll
			good++
			_, err = l.AppendAsLeader(batch(t, 2, 90, "x", nil), 0, now)
		}
		if !errors.Is(err, unix.ENOSPC) || l.Failed() != nil {
			t.Fatalf("%v: %v, failed %v", kind, err, l.Failed())
		}
		if want := before + id.Offset(2*(good-1)); l.LogEnd() != want {
			t.Fatalf("%v: log end %d, want %d", kind, l.LogEnd(), want)
		}
		readAll(t, l)
		full = nil
		if a := appendN(t, l, 2, 0); a.Base != before+id.Offset(2*(good-1)) {
			t.Fatalf("%v: %+v", kind, a)
		}
	}
	want := l.LogEnd()
	l, r := open(t, mem, Config{SegmentBytes: 1000})
	if l.LogEnd() != want || len(r.Damaged) != 0 || r.CutBytes != 0 {
		t.Fatalf("log end %d, want %d: %+v", l.LogEnd(), want, r)
	}
	readAll(t, l)
}

// After a failed fsync the disk's contents are unknown, so writes and syncs fail. Reads still work.
func TestFailedSyncEndsWriting(t *testing.T) {
	mem := vfs.NewMem(nil)
	var broken atomic.Bool
	fsys := vfs.WithFaults(mem, func(op vfs.Op) error {
		if broken.Load() && op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, logSuffix) {
			return unix.EIO
		}
		return nil
	})
	l, _ := open(t, fsys, Config{})
	appendN(t, l, 3, 0)
	_, err := l.Sync()
	must(t, err)
	appendN(t, l, 3, 0)
	broken.Store(true)
	if _, err := l.Sync(); !errors.Is(err, ErrFailed) || !errors.Is(err, unix.EIO) {
		t.Fatal(err)
	}
	broken.Store(false)
	if _, err := l.Sync(); !errors.Is(err, ErrFailed) {
		t.Fatalf("a retry must not succeed: %v", err)
	}
	if _, err := l.AppendAsLeader(batch(t, 1, 1, "x", nil), 0, now); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	if l.SyncedEnd() != 3 || len(readAll(t, l)) != 2 {
		t.Fatal(l.SyncedEnd())
	}
	must(t, l.Close())
	l, _ = open(t, mem, Config{})
	if l.LogEnd() != 6 || l.SyncedEnd() != 6 {
		t.Fatal(l.LogEnd(), l.SyncedEnd())
	}
}

func flip(t *testing.T, fsys vfs.FS, name string, at int64) {
	t.Helper()
	flipBits(t, fsys, name, at, 0x10)
}

// flipBits inverts bits of one byte.
func flipBits(t *testing.T, fsys vfs.FS, name string, at int64, bits byte) {
	t.Helper()
	f, err := fsys.OpenRW(name)
	must(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	must(t, err)
	b[0] ^= bits
	_, err = f.WriteAt(b[:], at)
	must(t, err)
	must(t, f.Close())
}

// A flipped bit in a segment is reported and never served. Truncating there and refetching repairs
// the log.
func TestBitRotIsNeverServed(t *testing.T) {
	for bit := range int64(300 * 8) {
		at := bit / 8
		fsys := vfs.NewMem(nil)
		cfg := Config{SegmentBytes: 800, IndexIntervalBytes: 200}
		l, _ := open(t, fsys, cfg)
		for range 12 {
			appendN(t, l, 2, 0)
		}
		must(t, l.Checkpoint())
		want := readAll(t, l)
		flipBits(t, fsys, segmentPath(l.files.dir, 0, logSuffix), at, 1<<(bit%8))
		bad := 0
		check := func(l *Log) {
			for _, b := range want {
				data, err := l.Read(Fetch{Offset: b.BaseOffset(), MaxBytes: len(b), UpTo: All, MinOneBatch: true})
				var corrupt *CorruptError
				switch {
				case err == nil:
					if !bytes.HasPrefix(data, b) {
						// The leader epoch and nothing else is outside the checksum (Kafka's format).
						got, _, _ := record.Next(data)
						got.Assign(got.BaseOffset(), b.LeaderEpoch())
						if !bytes.HasPrefix(got, b) {
							t.Fatalf("bit %d: other bytes served at %d", bit, b.BaseOffset())
						}
					}
				case errors.As(err, &corrupt) && errors.Is(err, record.ErrCorrupt):
					bad++
					if code, ok := record.Code(corrupt); len(data) > 0 || ok && code != 2 {
						t.Fatal("bytes came with the error")
					}
				default:
					t.Fatalf("bit %d, offset %d: %v", bit, b.BaseOffset(), err)
				}
			}
		}
		check(l)
		l, r := open(t, fsys, cfg)
		check(l)
		if len(r.Damaged) == 0 && bad == 0 {
			continue // the leader epoch
		}
		offset := id.Offset(0)
		for offset < l.LogEnd() {
			data, err := l.Read(Fetch{Offset: offset, MaxBytes: 1, UpTo: All, MinOneBatch: true})
			if err != nil {
				break
			}
			b, _, _ := record.Next(data)
			offset = b.LastOffset() + 1
		}
		end, err := l.TruncateTo(offset)
		must(t, err)
		for _, b := range want {
			if b.LastOffset() >= end {
				_, err := l.AppendAsFollower(bytes.Clone(b), now)
				must(t, err)
			}
		}
		if got := readAll(t, l); len(got) != len(want) {
			t.Fatalf("bit %d: not healed", bit)
		}
	}
}

func TestCorruptIndexDoesNotAffectReads(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{SegmentBytes: 2000, IndexIntervalBytes: 100})
	for range 20 {
		appendN(t, l, 2, 0)
	}
	want := len(readAll(t, l))
	for _, suffix := range []string{indexSuffix, timeIndexSuffix} {
		name := segmentPath(l.files.dir, 0, suffix)
		info, err := fsys.Stat(name)
		must(t, err)
		if info.Size < 12 {
			t.Fatal("the index is empty")
		}
		for at := range info.Size {
			flip(t, fsys, name, at)
			if got := len(readAll(t, l)); got != want {
				t.Fatalf("%s bit %d: %d batches, want %d", suffix, at, got, want)
			}
			flip(t, fsys, name, at)
		}
	}
}

// Open detects missing bytes at the end of the active or a sealed segment.
func TestTruncatedSegmentFiles(t *testing.T) {
	for cut := int64(1); cut < 400; cut += 13 {
		for _, newest := range []bool{true, false} {
			fsys := vfs.NewMem(nil)
			cfg := Config{SegmentBytes: 800}
			l, _ := open(t, fsys, cfg)
			for range 12 {
				appendN(t, l, 2, 0)
			}
			segs, err := l.Segments()
			must(t, err)
			must(t, l.Close())
			seg := segs[0]
			if newest {
				seg = segs[len(segs)-1]
			}
			f, err := fsys.OpenRW(segmentPath(l.files.dir, seg.Base, logSuffix))
			must(t, err)
			must(t, f.Truncate(max(0, seg.Size-cut)))
			must(t, f.Close())
			l, r := open(t, fsys, cfg)
			if newest && (r.LostBelow != 24 || r.Clean) || !newest && (len(r.Damaged) != 1 || l.LogEnd() != 24) {
				t.Fatalf("cut %d, newest %t: %+v, log end %d", cut, newest, r, l.LogEnd())
			}
			if newest {
				readAll(t, l)
				continue
			}
			d := r.Damaged[0]
			if _, err := l.Read(Fetch{Offset: d.Offset, MaxBytes: 1000, UpTo: All}); !errors.Is(err, record.ErrCorrupt) {
				t.Fatalf("%d bytes removed: read error %v, want ErrCorrupt", cut, err)
			}
			if _, err := l.Read(Fetch{Offset: segs[1].Base, MaxBytes: 1000, UpTo: All}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Extra bytes after a segment's last batch lose no records, and the second Open is clean.
func TestTrailingGarbageIsRemoved(t *testing.T) {
	for n := range 4 {
		fsys := vfs.NewMem(nil)
		cfg := Config{SegmentBytes: 800}
		l, _ := open(t, fsys, cfg)
		for range 12 {
			appendN(t, l, 2, 0)
		}
		segs, err := l.Segments()
		must(t, err)
		must(t, l.Close())
		for _, seg := range segs {
			f, err := fsys.OpenRW(segmentPath(l.files.dir, seg.Base, logSuffix))
			must(t, err)
			more := make([]byte, seg.Size)
			if n > 0 { // copies of earlier batches, possibly partial
				_, err := f.ReadAt(more, 0)
				must(t, err)
				more = more[:int(seg.Size)*n/3]
			}
			_, err = f.WriteAt(more, seg.Size)
			must(t, errors.Join(err, f.Close()))
		}
		for i := range 2 {
			l, r := open(t, fsys, cfg)
			if got := readAll(t, l); len(r.Damaged) > 0 || r.LostBelow > 0 || r.Clean != (i > 0) || l.LogEnd() != 24 || len(got) != 12 {
				t.Errorf("%d, open %d: %d batches, %+v", n, i, len(got), r)
			}
			must(t, l.Close())
		}
	}
}

// After misdirected writes, truncating at the first corruption and refilling gives a valid log.
func TestTruncationAtCorruptionRepairsLog(t *testing.T) {
	for seed := range uint64(300) {
		rng, fsys, cfg := newRand(seed), vfs.NewMem(nil), Config{SegmentBytes: 800}
		l, _ := open(t, fsys, cfg)
		for range 12 {
			appendN(t, l, 2, 0)
		}
		segs, err := l.Segments()
		must(t, err)
		must(t, l.Close())
		for range 1 + rng.IntN(2) {
			from, to := segs[rng.IntN(len(segs))], segs[rng.IntN(len(segs))]
			source, err := fsys.OpenRW(segmentPath(l.files.dir, from.Base, logSuffix))
			must(t, err)
			part := make([]byte, 1+rng.Int64N(from.Size))
			at := rng.Int64N(from.Size - int64(len(part)) + 1)
			if rng.IntN(2) == 0 {
				at = 0
			}
			_, err = source.ReadAt(part, at)
			must(t, err)
			f, err := fsys.OpenRW(segmentPath(l.files.dir, to.Base, logSuffix))
			must(t, err)
			where := to.Size
			if rng.IntN(3) == 0 {
				where = rng.Int64N(to.Size)
			}
			_, err = f.WriteAt(part, where)
			must(t, errors.Join(err, f.Close(), source.Close()))
		}
		l, r := open(t, fsys, cfg)
		damaged := r.Damaged
		for next := id.Offset(0); len(damaged) == 0 && next < l.LogEnd(); next++ { // reads find corruption that Open did not scan for
			var corrupt *CorruptError
			if _, err := l.Read(Fetch{Offset: next, UpTo: All, MinOneBatch: true}); errors.As(err, &corrupt) {
				damaged = append(damaged, corrupt)
			}
		}
		if len(damaged) > 0 {
			_, err := l.TruncateTo(damaged[0].Offset)
			must(t, err)
		}
		for l.LogEnd() < 24 {
			appendN(t, l, 1, 0)
		}
		must(t, l.Close())
		l, r = open(t, fsys, cfg)
		if len(r.Damaged) > 0 || r.LostBelow > 0 || l.LogEnd() < 24 {
			t.Fatalf("seed %d: %+v", seed, r)
		}
		readAll(t, l)
		must(t, l.Close())
	}
}

// Valid batches after a corrupt one in the active segment are truncated, but saved to a file.
func TestRotInTheNewestSegmentIsKeptAside(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{})
	for range 5 {
		appendN(t, l, 2, 0)
	}
	must(t, l.Checkpoint())
	size := l.Size() / 5
	flip(t, fsys, segmentPath(l.files.dir, 0, logSuffix), size+size/2)
	l, r := open(t, fsys, Config{})
	if !r.Rot || r.CutAt != 2 || r.CutBytes != 4*size || r.LostBelow != 10 || l.LogEnd() != 2 {
		t.Fatalf("%+v", r)
	}
	info, err := fsys.Stat(fmt.Sprintf("%s.%d.damaged", segmentPath(l.files.dir, 0, logSuffix), size))
	if err != nil || info.Size != 4*size {
		t.Fatal(info, err)
	}
}

func TestAuxiliaryFilesAreRebuilt(t *testing.T) {
	for _, broken := range []bool{true, false} {
		fsys := vfs.NewMem(nil)
		cfg := Config{SegmentBytes: 1000, IndexIntervalBytes: 100}
		l, _ := open(t, fsys, cfg)
		for i := range 20 {
			appendN(t, l, 2, id.LeaderEpoch(i/7))
			_, err := l.AppendAsLeader(idempotentBatch(t, 7, 0, int32(i), 1), id.LeaderEpoch(i/7), now)
			must(t, err)
		}
		epochs := l.Epochs()
		must(t, l.Close())
		names, err := fsys.ReadDir(l.files.dir)
		must(t, err)
		for _, n := range names {
			if strings.HasSuffix(n, logSuffix) {
				continue
			}
			name := l.files.dir + "/" + n
			if broken {
				f, err := fsys.Create(name)
				must(t, err)
				_, err = f.WriteAt([]byte("what is this?"), 0)
				must(t, err)
				must(t, f.Close())
			} else {
				must(t, fsys.Remove(name))
			}
		}
		l, r := open(t, fsys, cfg)
		if r.RebuiltIndexes == 0 || len(r.Damaged) != 0 || l.LogEnd() != 60 || len(readAll(t, l)) != 40 {
			t.Fatalf("%+v, log end %d", r, l.LogEnd())
		}
		if fmt.Sprint(l.Epochs()) != fmt.Sprint(epochs) {
			t.Fatalf("epochs %v, want %v", l.Epochs(), epochs)
		}
		if a, err := l.AppendAsLeader(idempotentBatch(t, 7, 0, 19, 1), 2, now); err != nil || !a.Duplicate || a.Base != 59 {
			t.Fatal(a, err)
		}
	}
}

func TestConcurrentReadsSyncsAndWrites(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{SegmentBytes: 2000, IndexIntervalBytes: 200})
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for i := range 3 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				end := l.LogEnd()
				data, err := l.Read(Fetch{Offset: end * id.Offset(i) / 3, MaxBytes: 700, UpTo: All, MinOneBatch: true})
				if err != nil && !errors.Is(err, ErrOffsetOutOfRange) {
					t.Error(err)
					return
				}
				for len(data) > 0 {
					var b record.Batch
					b, data, err = record.Next(data)
					if err != nil || b.Check() != nil {
						t.Error(err)
						return
					}
				}
				if _, _, err := l.TimeIndex().OffsetForTime(now + 1); err != nil {
					t.Error(err)
					return
				}
				l.EndOffsetForEpoch(3)
			}
		})
	}
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				if _, err := l.Sync(); err != nil {
					t.Error(err)
					return
				}
			}
		}
	})
	for i := range 400 {
		appendN(t, l, 1+i%3, id.LeaderEpoch(i/40))
		if i%50 == 49 {
			_, err := l.TruncateTo(l.LogEnd() - 20)
			must(t, err)
		}
		if i == 300 {
			must(t, l.Retention().SetLogStart(l.LogEnd()/2, now))
		}
	}
	close(stop)
	wg.Wait()
	must(t, l.Close())
}

// Thousands of mostly empty partitions may be created at once, so creating, closing and reopening
// an empty log must need few syncs.
func TestEmptyLogIsCheap(t *testing.T) {
	syncs := 0
	mem := vfs.NewMem(nil)
	fsys := vfs.WithFaults(mem, func(op vfs.Op) error {
		if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
			syncs++
		}
		return nil
	})
	l, _ := open(t, fsys, Config{TopicID: id.TopicID{1}})
	if syncs > 6 { // three are for parent directories, which later logs share
		t.Errorf("%d syncs for a new log", syncs)
	}
	syncs = 0
	must(t, l.Checkpoint())
	must(t, l.Close())
	l, _ = open(t, fsys, Config{TopicID: id.TopicID{1}})
	must(t, l.Close())
	if syncs > 1 {
		t.Errorf("%d syncs for closing and opening an empty log", syncs)
	}
	l, _ = open(t, fsys, Config{TopicID: id.TopicID{1}})
	appendN(t, l, 3, 0)
	must(t, l.Close())
	if l, r := open(t, fsys, Config{TopicID: id.TopicID{1}}); l.LogEnd() != 3 || !r.Clean {
		t.Errorf("after an append and a close: end %d, clean %v", l.LogEnd(), r.Clean)
	} else {
		must(t, l.Close())
	}
}

// The CRC does not cover a batch's leader epoch. A corrupt one is corrected on read and in
// recovery.
func TestChangedEpochs(t *testing.T) {
	written := []id.LeaderEpoch{1, 1, 1, 3, 3, 3}
	write := func() (*vfs.Mem, *Log, int64) {
		fsys := vfs.NewMem(nil)
		l, _ := open(t, fsys, Config{})
		for _, e := range written {
			appendN(t, l, 1, e)
		}
		return fsys, l, l.Size() / int64(len(written))
	}
	for i := range written {
		for bit := range 32 {
			fsys, l, size := write()
			at := int64(i)*size + 12 + int64(bit/8)
			name := segmentPath(l.files.dir, 0, logSuffix)
			flipBits(t, fsys, name, at, 1<<(bit%8))
			for j, b := range readAll(t, l) {
				if b.LeaderEpoch() != written[j] {
					t.Fatalf("batch %d, bit %d: an open log shows epoch %d in batch %d", i, bit, b.LeaderEpoch(), j)
				}
			}
			l, _ = open(t, fsys, Config{EpochsBelow: 4}) // after a kill
			got := readAll(t, l)
			if len(got) != len(written) {
				t.Fatalf("batch %d, bit %d: %d batches are left", i, bit, len(got))
			}
			for j, b := range got {
				// At an epoch boundary, a plausible wrong value is undetectable.
				if e := b.LeaderEpoch(); e != written[j] && (j < i-1 || j > i || e < 0 || e > 3) {
					t.Fatalf("batch %d, bit %d: epoch %d in batch %d", i, bit, e, j)
				}
			}
		}
	}
}

// A log opens on a full disk after a crash and without its checkpoint. The failed writes do not
// mislead the next Open.
func TestOpenOnAFullDisk(t *testing.T) {
	mem := vfs.NewMem(nil)
	full := vfs.WithFaults(mem, func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt && !strings.HasSuffix(op.Name, indexSuffix) { // only the offset indexes fit
			return unix.ENOSPC
		}
		return nil
	})
	l, _ := open(t, mem, Config{SegmentBytes: 1000})
	for i := range 20 {
		_, err := l.AppendAsLeader(batchAt(t, 1, 300, "x", now+int64(i), nil), id.LeaderEpoch(i/5), now)
		must(t, err)
	}
	want, epochs := l.LogEnd(), l.Epochs()
	must(t, l.closeFiles(l.segments.current.Load()))
	must(t, mem.Remove(l.files.dir+"/"+checkpointFile))
	for _, fsys := range []vfs.FS{full, mem, mem} {
		l, _ := open(t, fsys, Config{SegmentBytes: 1000})
		if l.LogEnd() != want || !slices.Equal(l.Epochs(), epochs) {
			t.Errorf("the log ends at %d with epochs %v, want %d with %v", l.LogEnd(), l.Epochs(), want, epochs)
		}
		for i := range 20 {
			if at, found, err := l.TimeIndex().OffsetForTime(now + int64(i)); err != nil || !found || at.Offset != id.Offset(i) {
				t.Errorf("record %d by its time: %v, %t, %v", i, at, found, err)
			}
		}
		l.recovery.fs = mem // space is available again
		must(t, l.recovery.writeCheckpoint(checkpoint{recovery: want}))
		must(t, l.closeFiles(l.segments.current.Load()))
	}
}

// A reset deletes segments before it writes, so it works on a full disk.
func TestResetOnAFullDisk(t *testing.T) {
	mem, full := vfs.NewMem(nil), false
	l, _ := open(t, vfs.WithFaults(mem, func(op vfs.Op) error {
		if op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, logSuffix) {
			full = false
		}
		if full && op.Kind == vfs.OpWriteAt {
			return unix.ENOSPC
		}
		return nil
	}), Config{SegmentBytes: 800})
	for range 12 {
		appendN(t, l, 2, 0)
	}
	full = true
	must(t, l.TruncateFullyAndStartAt(100, now))
	appendN(t, l, 2, 0)
	must(t, l.Close())
	if l, r := open(t, mem, Config{SegmentBytes: 800}); !r.Clean || l.LogStart() != 100 || l.LogEnd() != 102 {
		t.Errorf("the log is [%d, %d), %+v", l.LogStart(), l.LogEnd(), r)
	}
}

// After an I/O error at any step of a truncation, the log does not panic and can be reopened.
func TestErrorWhileALogIsShortened(t *testing.T) {
	for name, shorten := range map[string]func(*Log) error{
		"reset above the end": func(l *Log) error { return l.TruncateFullyAndStartAt(100, now) },
		"reset to 0":          func(l *Log) error { return l.TruncateFullyAndStartAt(0, now) },
		"cut":                 func(l *Log) error { _, err := l.TruncateTo(2); return err },
	} {
		t.Run(name, func(t *testing.T) {
			for step, left := 0, -1; left < 1; step++ {
				mem, armed := vfs.NewMem(nil), false
				l, _ := open(t, vfs.WithFaults(mem, func(vfs.Op) error {
					left--
					if armed && left < 0 {
						return unix.EIO
					}
					return nil
				}), Config{SegmentBytes: 800})
				for range 12 {
					appendN(t, l, 2, 0)
				}
				armed, left = true, step
				err := shorten(l)
				unused := left
				if (err != nil) != (l.Failed() != nil) {
					t.Errorf("step %d: %v, and the log's failure is %v", step, err, l.Failed())
				}
				_, _ = l.Sync()
				_, _ = l.Segments()
				_, _ = l.Read(Fetch{Offset: l.LogStart(), UpTo: All, MaxBytes: 1000})
				_ = l.Close()
				again, _ := open(t, mem, Config{SegmentBytes: 800})
				appendN(t, again, 2, 0)
				left = unused
			}
		})
	}
}

// On a full disk the log start offset is stored in a file name. Open, Inspect and moves honour it,
// and a reset invalidates it.
func TestLogStartMarkerFile(t *testing.T) {
	cfg := Config{SegmentBytes: 800}
	// marked advances a log's start offset on a full disk, then lifts the fault. With noNames,
	// renames fail until a file has been removed.
	marked := func(t *testing.T, noNames bool) (l *Log, mem *vfs.Mem, start id.Offset) {
		mem, full := vfs.NewMem(nil), false
		l, _ = open(t, vfs.WithFaults(mem, func(op vfs.Op) error {
			if !full {
				return nil
			}
			noNames = noNames && op.Kind != vfs.OpRemove
			if noNames && op.Kind == vfs.OpRename {
				return unix.ENOSPC
			}
			return noWrites(op)
		}), cfg)
		for range 12 {
			appendN(t, l, 2, 0)
		}
		start, full = l.segments.current.Load().sealed[0].next+1, true
		size := l.Size()
		must(t, l.Retention().SetLogStart(start, now))
		full = false
		if sizeOf(mem, l.files.dir) >= size {
			t.Fatal("no space was freed")
		}
		return l, mem, start
	}
	want := func(t *testing.T, mem *vfs.Mem, dir string, start id.Offset) {
		t.Helper()
		if got, err := Inspect(mem, dir, nil); err != nil || got.Start != start || len(got.Damaged) > 0 {
			t.Errorf("inspected: %+v, %v; want a start of %d", got, err, start)
		}
		l, r, err := openAgain(mem, dir, cfg)
		must(t, err)
		if l.LogStart() != start || len(r.Damaged) > 0 {
			t.Errorf("opened: it starts at %d, want %d; %+v", l.LogStart(), start, r)
		}
	}
	t.Run("no space for a directory entry", func(t *testing.T) {
		l, mem, start := marked(t, true)
		want(t, mem, l.files.dir, start)
	})
	t.Run("moved", func(t *testing.T) {
		l, mem, start := marked(t, false)
		must(t, l.Abandon())
		m, err := BeginMove(mem, l.files.dir, "other", "x")
		must(t, err)
		must(t, m.End(func(int) error { return nil }))
		want(t, mem, m.to, start)
	})
	t.Run("reset to a lower offset after a restart", func(t *testing.T) {
		l, mem, _ := marked(t, false)
		c := CloseAll(mem, "data")
		must(t, errors.Join(c.Close(l), c.End()))
		l, _, err := openAgain(mem, l.files.dir, cfg)
		must(t, err)
		must(t, l.TruncateFullyAndStartAt(1, now))
		want(t, mem.CrashClone(newRand(1), vfs.Crash{}), l.files.dir, 1)
	})
}

// Silent corruption of an open log's time index does not change lookup results.
func TestTimestampLookupSurvivesCorruptIndex(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{IndexIntervalBytes: 200})
	const records = 40
	for i := range int64(records) {
		_, err := l.AppendAsLeader(batchAt(t, 1, 50, "", now+10*i, nil), 0, now)
		must(t, err)
	}
	must(t, l.Roll(now))
	name := segmentPath(l.files.dir, 0, timeIndexSuffix)
	info, err := fsys.Stat(name)
	must(t, err)
	if info.Size < 5*timeEntrySize {
		t.Fatalf("the index has %d bytes", info.Size)
	}
	for at := range info.Size {
		flipBits(t, fsys, name, at, 1<<(at%8))
		for i := range int64(records) {
			if got, found, err := l.TimeIndex().OffsetForTime(now + 10*i - 5); err != nil || !found || got.Offset != id.Offset(i) {
				t.Fatalf("byte %d: offset %d is found as %+v, %t, %v", at, i, got, found, err)
			}
		}
		flipBits(t, fsys, name, at, 1<<(at%8))
	}
}
