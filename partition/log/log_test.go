package log

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const now = 1_500_000_000_000

func must(t tb, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// batch builds a magic 2 batch of n records whose values have size bytes and start with tag.
func batch(t tb, n, size int, tag string, change func(*record.BatchHeader)) []byte {
	t.Helper()
	return batchAt(t, n, size, tag, now, change)
}

func batchAt(t tb, n, size int, tag string, ts int64, change func(*record.BatchHeader)) []byte {
	t.Helper()
	h := record.PlainHeader()
	if change != nil {
		change(&h)
	}
	recs := make([]record.Record, n)
	for i := range recs {
		value := bytes.Repeat([]byte{byte(i)}, size)
		copy(value, fmt.Sprintf("%s/%d", tag, i))
		recs[i] = record.Record{Offset: id.Offset(i), Timestamp: ts + int64(i), Value: value}
	}
	out, err := record.NewCodecs(0).Build(nil, h, recs)
	must(t, err)
	return out
}

func open(t testing.TB, fsys vfs.FS, cfg Config) (*Log, Recovery) {
	t.Helper()
	l, r, err := Open(fsys, "data/t-0", cfg, now)
	must(t, err)
	return l, r
}

func appendN(t testing.TB, l *Log, n int, epoch id.LeaderEpoch) Appended {
	t.Helper()
	a, err := l.AppendAsLeader(batch(t, n, 50, fmt.Sprintf("e%d", epoch), nil), epoch, now)
	must(t, err)
	return a
}

// readAll reads everything from the log start.
func readAll(t tb, l *Log) (out []record.Batch) {
	t.Helper()
	next := l.LogStart()
	for next < l.LogEnd() {
		data, err := l.Read(Fetch{Offset: next, MaxBytes: 1000, UpTo: All, MinOneBatch: true})
		must(t, err)
		if len(data) == 0 {
			t.Fatalf("nothing at %d, the log ends at %d", next, l.LogEnd())
		}
		for len(data) > 0 {
			var b record.Batch
			b, data, err = record.Next(data)
			must(t, err)
			out = append(out, b)
			next = b.LastOffset() + 1
		}
	}
	return out
}

func TestAppendReadReopen(t *testing.T) {
	fsys := vfs.NewMem(nil)
	cfg := Config{SegmentBytes: 1000, IndexIntervalBytes: 150}
	l, r := open(t, fsys, cfg)
	if r.CutBytes != 0 || l.LogEnd() != 0 || l.LogStart() != 0 {
		t.Fatalf("%+v", r)
	}
	for i := range 30 {
		a := appendN(t, l, 3, id.LeaderEpoch(i/10))
		if a.Base != id.Offset(3*i) || a.Last != a.Base+2 {
			t.Fatalf("%d: %+v", i, a)
		}
	}
	if l.SyncedEnd() == l.LogEnd() {
		t.Fatal("nothing was synced yet")
	}
	end, err := l.Sync()
	if err != nil || end != 90 || l.SyncedEnd() != 90 {
		t.Fatal(end, err)
	}
	check := func(l *Log) {
		t.Helper()
		all := readAll(t, l)
		if len(all) != 30 {
			t.Fatalf("%d batches", len(all))
		}
		for i, b := range all {
			if b.BaseOffset() != id.Offset(3*i) || b.LeaderEpoch() != id.LeaderEpoch(i/10) {
				t.Fatalf("batch %d: %d epoch %d", i, b.BaseOffset(), b.LeaderEpoch())
			}
		}
		for epoch, want := range map[id.LeaderEpoch]EpochEnd{0: {0, 30}, 1: {1, 60}, 2: {2, 90}, 3: {-1, -1}, -1: {-1, -1}} {
			if got := l.EndOffsetForEpoch(epoch); got != want {
				t.Errorf("epoch %d: %+v, want %+v", epoch, got, want)
			}
		}
	}
	check(l)
	if segs, err := l.Segments(); err != nil || len(segs) < 5 {
		t.Fatal(segs, err)
	}
	must(t, l.Close())
	if _, err := l.Read(Fetch{UpTo: All}); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	l, r = open(t, fsys, cfg)
	if !r.Clean || r.ScannedBytes != 0 {
		t.Fatalf("%+v", r)
	}
	check(l)
	// A kill: nothing is closed, everything is in the page cache.
	l, r = open(t, fsys, cfg)
	if !r.Clean {
		t.Fatalf("a log that was only read is clean: %+v", r)
	}
	appendN(t, l, 1, 2)
	l, r = open(t, fsys, cfg)
	if r.Clean || r.CutBytes != 0 || l.LogEnd() != 91 || r.LostBelow != 0 || len(r.Damaged) != 0 {
		t.Fatalf("%+v", r)
	}
}

// tb is what testing.TB and *rapid.T share.
type tb interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

func TestEndOffsetForEpoch(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	if got := l.EndOffsetForEpoch(0); got != (EpochEnd{-1, -1}) {
		t.Fatal(got)
	}
	appendN(t, l, 10, 0)
	appendN(t, l, 15, 2)
	for asked, want := range map[id.LeaderEpoch]EpochEnd{0: {0, 10}, 1: {0, 10}, 2: {2, 25}, 3: {-1, -1}, -1: {-1, -1}} {
		if got := l.EndOffsetForEpoch(asked); got != want {
			t.Errorf("%d: %+v, want %+v", asked, got, want)
		}
	}
	must(t, l.BeginEpoch(5))
	for asked, want := range map[id.LeaderEpoch]EpochEnd{2: {2, 25}, 4: {2, 25}, 5: {5, 25}} {
		if got := l.EndOffsetForEpoch(asked); got != want {
			t.Errorf("after BeginEpoch, %d: %+v, want %+v", asked, got, want)
		}
	}
	if err := l.BeginEpoch(4); !errors.Is(err, ErrStaleEpoch) {
		t.Fatal(err)
	}
	if _, err := l.AppendAsLeader(batch(t, 1, 1, "x", nil), 4, now); !errors.Is(err, ErrStaleEpoch) {
		t.Fatal(err)
	}
	if l.EpochAt(9) != 0 || l.EpochAt(10) != 2 || l.LatestEpoch() != 5 {
		t.Fatal(l.EpochAt(9), l.EpochAt(10), l.LatestEpoch())
	}
	must(t, l.Retention().SetLogStart(12, now))
	for asked, want := range map[id.LeaderEpoch]EpochEnd{0: {0, 12}, 1: {1, 12}, 2: {2, 25}} {
		if got := l.EndOffsetForEpoch(asked); got != want {
			t.Errorf("after SetLogStart, %d: %+v, want %+v", asked, got, want)
		}
	}
}

func TestReadLimits(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{IndexIntervalBytes: 1})
	one := len(batch(t, 2, 50, "e0", nil))
	for range 10 {
		appendN(t, l, 2, 0)
	}
	must(t, l.Retention().SetLogStart(3, now))
	for _, c := range []struct {
		name  string
		f     Fetch
		first id.Offset
		count int
	}{
		{"all", Fetch{Offset: 4, MaxBytes: 1 << 20, UpTo: All}, 4, 8},
		{"inside a batch", Fetch{Offset: 5, MaxBytes: 1 << 20, UpTo: All}, 4, 8},
		{"high watermark", Fetch{Offset: 4, MaxBytes: 1 << 20, UpTo: 8}, 4, 2},
		{"high watermark inside a batch", Fetch{Offset: 4, MaxBytes: 1 << 20, UpTo: 9}, 4, 2},
		{"at the high watermark", Fetch{Offset: 8, MaxBytes: 1 << 20, UpTo: 8}, 0, 0},
		{"above it", Fetch{Offset: 12, MaxBytes: 1 << 20, UpTo: 8}, 0, 0},
		{"two and a half", Fetch{Offset: 4, MaxBytes: 2*one + one/2, UpTo: All}, 4, 2},
		{"too small", Fetch{Offset: 4, MaxBytes: one - 1, UpTo: All}, 0, 0},
		{"too small, at least one", Fetch{Offset: 4, MaxBytes: 1, UpTo: All, MinOneBatch: true}, 4, 1},
		{"at the end", Fetch{Offset: 20, MaxBytes: 1 << 20, UpTo: All, MinOneBatch: true}, 0, 0},
		{"negative size", Fetch{Offset: 4, MaxBytes: -1, UpTo: All}, 0, 0},
	} {
		data, err := l.Read(c.f)
		if err != nil || len(data) != c.count*one {
			t.Errorf("%s: %d bytes, want %d of %d (%v)", c.name, len(data), c.count, one, err)
			continue
		}
		if c.count > 0 {
			if b, _, _ := record.Next(data); b.BaseOffset() != c.first {
				t.Errorf("%s: from %d", c.name, b.BaseOffset())
			}
		}
	}
	for _, offset := range []id.Offset{-1, 2, 21} {
		if _, err := l.Read(Fetch{Offset: offset, MaxBytes: 100, UpTo: All}); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("%d: %v", offset, err)
		}
	}
	buf := make([]byte, 0, 10*one)
	l.Forget()
	l.Forget() // the second call without an append empties the cache
	data, err := l.Read(Fetch{Offset: 4, MaxBytes: 3 * one, UpTo: All, Buffer: func(n int) []byte { return buf[:n] }})
	if err != nil || &data[0] != &buf[:1][0] {
		t.Fatal("the buffer was not used", err)
	}
}

func TestFollowerAppendValidation(t *testing.T) {
	leader, _ := open(t, vfs.NewMem(nil), Config{})
	for i := range 6 {
		appendN(t, leader, 2, id.LeaderEpoch(i/2))
	}
	data, err := leader.Read(Fetch{MaxBytes: 1 << 20, UpTo: All})
	must(t, err)
	one := len(data) / 6
	fresh := func() *Log {
		l, _ := open(t, vfs.NewMem(nil), Config{SegmentBytes: int64(2 * one)})
		return l
	}
	l := fresh()
	if a, err := l.AppendAsFollower(bytes.Clone(data), now); err != nil || a.Last != 11 {
		t.Fatal(a, err)
	}
	if _, err := l.AppendAsFollower(bytes.Clone(data[one:]), now); !errors.Is(err, ErrNotContiguous) || l.LogEnd() != 12 {
		t.Fatal(err)
	}
	if segs, _ := l.Segments(); len(segs) != 3 {
		t.Fatalf("%d segments", len(segs))
	}
	if got := readAll(t, l); !bytes.Equal(bytes.Join(func() (s [][]byte) {
		for _, b := range got {
			s = append(s, b)
		}
		return s
	}(), nil), data) {
		t.Fatal("not the leader's bytes")
	}
	if _, err := l.AppendAsFollower(bytes.Clone(data[:one]), now); !errors.Is(err, ErrNotContiguous) {
		t.Fatal(err)
	}
	// A bad batch after good ones: the good ones stay.
	l = fresh()
	bad := bytes.Clone(data)
	bad[2*one+80] ^= 1
	if a, err := l.AppendAsFollower(bad, now); !errors.Is(err, record.ErrCorrupt) || a.Last != 3 || l.LogEnd() != 4 {
		t.Fatal(a, err)
	}
	// A partial batch, as at the end of a fetch response.
	l = fresh()
	if a, err := l.AppendAsFollower(bytes.Clone(data[:one+one/2]), now); !errors.Is(err, record.ErrCorrupt) || a.Last != 1 {
		t.Fatal(a, err)
	}
	// A decreasing leader epoch.
	l = fresh()
	appendN(t, l, 2, 3)
	falling := record.Batch(batch(t, 1, 1, "x", nil))
	falling.Assign(2, 1)
	if _, err := l.AppendAsFollower(falling, now); !errors.Is(err, ErrStaleEpoch) {
		t.Fatal(err)
	}
	// An epoch without records is replaced.
	l = fresh()
	must(t, l.BeginEpoch(9))
	if _, err := l.AppendAsFollower(bytes.Clone(data), now); err != nil || l.LatestEpoch() != 2 {
		t.Fatal(err, l.LatestEpoch())
	}
}

func TestRollByAge(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{SegmentMs: 1000})
	appendAt := func(ts, at int64) int {
		_, err := l.AppendAsLeader(batchAt(t, 1, 10, "x", ts, nil), 0, at)
		must(t, err)
		segs, err := l.Segments()
		must(t, err)
		return len(segs)
	}
	if n := appendAt(now, now); n != 1 {
		t.Fatal(n)
	}
	if n := appendAt(now+1000, now+99999); n != 1 { // the records' time counts, not the clock
		t.Fatal(n)
	}
	if n := appendAt(now+1001, now); n != 2 {
		t.Fatal(n)
	}
	if n := appendAt(record.NoTimestamp, now+1000); n != 2 {
		t.Fatal(n)
	}
	if n := appendAt(record.NoTimestamp, now+1001); n != 3 {
		t.Fatal(n)
	}
}

// segment.jitter.ms rolls segments early by a varying, bounded amount.
func TestRollWithJitter(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{SegmentMs: 20, JitterMs: 10})
	for ms := range int64(200) {
		_, err := l.AppendAsLeader(batchAt(t, 1, 10, "x", now+ms, nil), 0, now)
		must(t, err)
	}
	segs, err := l.Segments()
	must(t, err)
	var ages []id.Offset // a record each millisecond
	for i, s := range segs[1:] {
		ages = append(ages, s.Base-segs[i].Base-1)
	}
	if least, most := slices.Min(ages), slices.Max(ages); least < 10 || most > 20 || least == most {
		t.Errorf("segments were closed after %v ms", ages)
	}
}

func TestTruncateInsideTheBatchOfTheLogStart(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{})
	appendN(t, l, 10, 0)
	must(t, l.Retention().SetLogStart(5, now))
	end, err := l.TruncateTo(7)
	if err != nil || end != 0 || l.LogStart() != 0 || l.LogEnd() != 0 {
		t.Fatal(end, err, l.LogStart(), l.LogEnd())
	}
}

func TestOffsetOfMaxTimestamp(t *testing.T) {
	l, _ := open(t, vfs.NewMem(nil), Config{SegmentBytes: 400, IndexIntervalBytes: 1})
	if _, found, err := l.TimeIndex().OffsetOfMaxTimestamp(); found || err != nil {
		t.Fatal(found, err)
	}
	for i, ts := range []int64{5, 90, 20, 90, 7} {
		_, err := l.AppendAsLeader(batchAt(t, 2, 100, fmt.Sprint(i), now+ts, nil), 0, now)
		must(t, err)
	}
	if got, found, err := l.TimeIndex().OffsetOfMaxTimestamp(); err != nil || !found || got != (TimedOffset{3, now + 91, 0}) {
		t.Fatal(got, found, err)
	}
}

func TestDelete(t *testing.T) {
	fsys := vfs.NewMem(nil)
	l, _ := open(t, fsys, Config{TopicID: id.TopicID{1}})
	appendN(t, l, 2, 0)
	if _, _, err := Open(fsys, l.Dir(), Config{TopicID: id.TopicID{2}}, now); !errors.Is(err, ErrTopicMismatch) {
		t.Fatal(err)
	}
	must(t, l.Close())
	must(t, Discard(fsys, l.Dir(), "abc"))
	if removed, err := FinishDeletes(fsys, "data"); err != nil || len(removed) != 1 {
		t.Fatal(removed, err)
	}
	if names, err := fsys.ReadDir("data"); err != nil || len(names) != 0 {
		t.Fatal(names, err)
	}
}

// Suffixed names stay within the file name limit and do not collide.
func TestLongDirectoryNamesCanBeSetAsideAndDeleted(t *testing.T) {
	ids := []string{strings.Repeat("a", 22), strings.Repeat("b", 22)}
	for _, n := range []int{1, 217, 218, 219, 223, 224, 248, 249} {
		fsys := vfs.NewMem(nil)
		dirs := []string{"data/" + strings.Repeat("t", n) + "-0", "data/" + strings.Repeat("t", n) + "-99999"}
		for _, unique := range ids {
			for _, dir := range dirs {
				l, _, err := Open(fsys, dir, Config{}, now)
				must(t, err)
				must(t, l.Close())
				aside, err := SetAside(fsys, dir, unique)
				if err != nil || !IsSetAside(aside) {
					t.Fatalf("%d characters: set aside as %s, %v", n, aside, err)
				}
			}
		}
		names, err := fsys.ReadDir("data")
		if err != nil || len(names) != 4 {
			t.Fatalf("%d characters: %d directories set aside, %v", n, len(names), err)
		}
		for _, name := range names {
			unique := ids[0]
			if strings.Contains(name, ids[1]) {
				unique = ids[1]
			}
			must(t, Discard(fsys, "data/"+name, unique))
		}
		if removed, err := FinishDeletes(fsys, "data"); err != nil || len(removed) != 4 {
			t.Fatalf("%d characters: deleted %d directories, %v", n, len(removed), err)
		}
	}
}

func TestBadConfigNamesEveryFault(t *testing.T) {
	_, _, err := Open(vfs.NewMem(nil), "d", Config{SegmentBytes: 3, SegmentMs: -1, IndexIntervalBytes: -1}, now)
	for _, want := range []string{"segment.bytes", "segment.ms", "index.interval.bytes"} {
		if err == nil || !bytes.Contains([]byte(err.Error()), []byte(want)) {
			t.Errorf("%s is not in %v", want, err)
		}
	}
}

// Sync also makes a new segment's directory entry durable.
func TestNewSegmentOutlivesAPowerCut(t *testing.T) {
	fsys := vfs.NewMem(time.Now)
	l, _ := open(t, fsys, Config{})
	for range 3 {
		appendN(t, l, 2, 0)
		synced, err := l.Sync()
		must(t, err)
		after, _ := open(t, fsys.CrashClone(newRand(1), vfs.Crash{}), Config{})
		if after.LogEnd() != synced {
			t.Fatalf("the log was synced up to %d, and ends at %d", synced, after.LogEnd())
		}
		must(t, l.Roll(now))
	}
}

func TestOffsetOfMaxTimestampSkipsDeletedRecords(t *testing.T) {
	times := []int64{99, 98, 10, 97, 20, 30, 96, 40, 96, 50, 5, 60, 7, 8, 6}
	for _, batchesPerSegment := range []int{1, 2, 5} {
		l, _ := open(t, vfs.NewMem(nil), Config{IndexIntervalBytes: 1})
		for i := range len(times) / 3 {
			if i%batchesPerSegment == 0 {
				must(t, l.Roll(now))
			}
			var records []record.Record
			for j := range 3 {
				records = append(records, record.Record{Offset: id.Offset(j), Timestamp: now + times[3*i+j]})
			}
			b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), records)
			must(t, err)
			_, err = l.AppendAsLeader(b, 0, now)
			must(t, err)
		}
		for start := range times {
			must(t, l.Retention().SetLogStart(id.Offset(start), now))
			largest := slices.Max(times[start:])
			want := TimedOffset{Offset: id.Offset(start + slices.Index(times[start:], largest)), Timestamp: now + largest}
			if got, found, err := l.TimeIndex().OffsetOfMaxTimestamp(); err != nil || !found || got != want {
				t.Errorf("%d batches per segment, log start %d: got %v, %t, %v; want %v", batchesPerSegment, start, got, found, err, want)
			}
		}
		must(t, l.Retention().SetLogStart(l.LogEnd(), now))
		if got, found, err := l.TimeIndex().OffsetOfMaxTimestamp(); found || err != nil {
			t.Errorf("empty log: got %v, %t, %v", got, found, err)
		}
	}
}

func TestSizesBeyondAnInt32AreInvalid(t *testing.T) {
	f := newFixture(t)
	must(t, f.SetConfig(Config{SegmentBytes: math.MaxInt32, IndexIntervalBytes: math.MaxInt32}))
	for _, cfg := range []Config{{SegmentBytes: math.MaxInt32 + 1}, {IndexIntervalBytes: math.MaxInt32 + 1}} {
		err := f.SetConfig(cfg)
		if err == nil {
			t.Errorf("%+v was accepted", cfg)
		}
	}
}

func TestClosedLogRefusesEveryQuery(t *testing.T) {
	f := newFixture(t, 1)
	must(t, f.Close())
	_, errSync := f.Sync()
	_, errSegments := f.Segments()
	_, errSize := f.SizeAt(0)
	_, errAborted := f.Aborted(0, All)
	_, errSalvage := f.Repairer().Salvage(0, All)
	_, _, errTime := f.TimeIndex().OffsetForTime(0)
	for _, err := range []error{errSync, errSegments, errSize, errAborted, errSalvage, errTime} {
		wantError(t, err, ErrClosed)
	}
}

func TestCachedReadStopsExactlyAtItsLimits(t *testing.T) {
	ensureFreeCache(t)
	f := newFixture(t)
	f.lead(numbered(t, 0, 0), numbered(t, 0, 0), numbered(t, 0, 0))
	wantEqual(t, "cached", f.Cached(0), true)
	for _, fetch := range []Fetch{{UpTo: 2, MaxBytes: 1 << 20}, {UpTo: All, MaxBytes: int(f.position(2))}} {
		data, err := f.Read(fetch)
		must(t, err)
		wantPrinted(t, fmt.Sprintf("%+v", fetch), baseOffsets(t, data), "[0 1]")
	}
}

func TestBatchAtTheBaseOfTheNextSegmentIsNotServed(t *testing.T) {
	f := newFixture(t, 2, 1)
	must(t, f.compaction.noteCompacted(0, 0))
	f.corruptOffset(0, f.position(1), 2)
	_, err := f.Read(Fetch{Offset: 1, UpTo: All, MinOneBatch: true})
	wantError(t, err, record.ErrCorrupt)
}
