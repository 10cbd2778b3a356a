package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// sent sends a Stretch over a socket and returns the received bytes.
func sent(t *testing.T, s *Stretch) []byte {
	t.Helper()
	defer s.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	defer client.Close()
	server, err := ln.Accept()
	must(t, err)
	raw, err := server.(syscall.Conn).SyscallConn()
	must(t, err)
	want := s.Size
	go func() {
		if n, err := s.SendTo(raw); err != nil || n != want || s.Size != 0 {
			t.Errorf("sent %d of %d, %d left: %v", n, want, s.Size, err)
		}
		server.Close()
	}()
	got, err := io.ReadAll(client)
	must(t, err)
	return got
}

// A Stretch, a file range for sendfile, has the same bytes as Read and stays below UpTo. It covers
// only data that this process wrote or verified.
func TestStretch(t *testing.T) {
	seed := testtool.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	dir := t.TempDir()
	open := func() *Log {
		l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: 400 << 10}, now)
		must(t, err)
		return l
	}
	l := open()
	for l.LogEnd() < 40_000 {
		appendN(t, l, 1+rnd.IntN(40), 0)
	}
	look := func(l *Log) (found int) {
		for range 300 {
			f := Fetch{Offset: id.Offset(rnd.IntN(int(l.LogEnd()))), MaxBytes: rnd.IntN(300 << 10), UpTo: id.Offset(rnd.IntN(int(l.LogEnd()) + 10))}
			s := l.Stretch(f)
			if s == nil {
				continue
			}
			found++
			got := sent(t, s)
			want, err := l.Read(f)
			must(t, err)
			if len(got) > f.MaxBytes || len(want) == 0 || !bytes.Equal(got, want) {
				t.Fatalf("%+v: %d bytes that are not those of Read, %d", f, len(got), len(want))
			}
			if s.UpTo != LastOffset(want)+1 { // a higher one would list other aborted transactions
				t.Fatalf("%+v: UpTo is %d, but the last offset is %d", f, s.UpTo, LastOffset(want))
			}
			for rest := got; len(rest) > record.HeaderSize; {
				b, after, err := record.Next(rest)
				must(t, err)
				if b.LastOffset() >= f.UpTo {
					t.Fatalf("%+v: offset %d was sent", f, b.LastOffset())
				}
				rest = after
			}
		}
		return found
	}
	if look(l) == 0 {
		t.Error("nothing was sent from a file")
	}
	must(t, l.Close())
	l = open()
	defer l.Close()
	if s := l.Stretch(Fetch{MaxBytes: 1 << 20, UpTo: All}); s != nil {
		t.Error("sendfile is used for unverified data after a restart")
	}
	_, err := l.Read(Fetch{MaxBytes: 1 << 20, UpTo: All})
	must(t, err)
	if s := l.Stretch(Fetch{MaxBytes: 1 << 20, UpTo: All}); s == nil {
		t.Error("sendfile is not used for verified data")
	} else {
		s.Close()
	}
	flip(t, vfs.OS(), segmentPath(dir, 0, logSuffix), 100)
	if _, err := l.Read(Fetch{MaxBytes: 1 << 20, UpTo: All}); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("a changed byte: %v", err)
	}
	if s := l.Stretch(Fetch{MaxBytes: 1 << 20, UpTo: All}); s != nil {
		t.Error("sendfile is used for a corrupt segment")
	}
}

func TestStretchHasNoEmptiedMarker(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(vfs.OS(), dir, Config{}, now)
	must(t, err)
	defer func() { must(t, l.Close()) }()
	fill := func() {
		for size := l.Size(); l.Size() < size+3*minStretch; {
			appendN(t, l, 40, 0)
		}
	}
	fill()
	at := l.LogEnd()
	marker, err := record.AppendMarker(nil, record.Marker{ProducerID: 7})
	must(t, err)
	_, err = l.AppendAsLeader(record.Emptied(nil, marker), 0, now)
	must(t, err)
	fill()
	isSent := func(from, upTo id.Offset) bool {
		s := l.Stretch(Fetch{Offset: from, UpTo: upTo, MaxBytes: 1 << 20})
		if s != nil {
			s.Close()
		}
		return s != nil
	}
	wantEqual(t, "the written marker is sent", isSent(0, All), false)
	wantEqual(t, "later batches are sent", isSent(at+1, All), true)

	must(t, l.Close())
	l, _, err = Open(vfs.OS(), dir, Config{}, now)
	must(t, err)
	for _, upTo := range []id.Offset{at, All} {
		_, err = l.Read(Fetch{UpTo: upTo, MaxBytes: 1 << 20})
		must(t, err)
	}
	wantEqual(t, "the marker is sent once it has been read", isSent(0, All), false)
	wantEqual(t, "earlier batches are sent", isSent(0, at), true)
}

func TestNoSendfileAfterExternalModification(t *testing.T) {
	const flipped = 150 << 10
	all := Fetch{MaxBytes: 300 << 10, UpTo: All}
	for name, segment := range map[string]int64{"a sealed segment": 400 << 10, "the newest segment": 10 << 20} {
		for _, again := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, opened again: %t", name, again), func(t *testing.T) {
				dir := t.TempDir()
				l, _, err := Open(vfs.OS(), dir, Config{SegmentBytes: segment}, now)
				must(t, err)
				defer func() { must(t, l.Close()) }()
				for l.LogEnd() < 10_000 {
					appendN(t, l, 40, 0)
				}
				if again {
					must(t, l.Close())
					l, _, err = Open(vfs.OS(), dir, Config{SegmentBytes: segment}, now)
					must(t, err)
					_, err = l.Read(Fetch{MaxBytes: 2 * all.MaxBytes, UpTo: All})
					must(t, err)
				}
				if s := l.Stretch(all); s == nil {
					t.Fatal("nothing is sent from the file")
				} else {
					s.Close()
				}
				name := segmentPath(dir, 0, logSuffix)
				flip(t, vfs.OS(), name, flipped)
				later := time.Now().Add(time.Second) // some file systems have coarse timestamps
				must(t, os.Chtimes(name, later, later))
				if s := l.Stretch(all); s != nil {
					t.Error("sendfile is used for an externally modified file")
				}
			})
		}
	}
}

// The follower has four batches in a sealed segment, and each is large enough for a Stretch.
func TestStretchCoversOnlyVerifiedBatchesOfTheFetch(t *testing.T) {
	ensureFreeCache(t)
	large := func(offset id.Offset) []byte { return assigned(batch(t, 1, minStretch, "v", nil), offset, 0) }
	size := len(large(0))
	all := Fetch{UpTo: All, MaxBytes: 1 << 20}
	from := func(offset id.Offset) Fetch { return Fetch{Offset: offset, UpTo: All, MaxBytes: 1 << 20} }
	follow := func(l *Log, offset id.Offset) {
		_, err := l.AppendAsFollower(large(offset), now)
		must(t, err)
	}
	reopenAndRead := func(l *Log, f Fetch) *Log {
		must(t, l.Close())
		l, _, err := Open(vfs.OS(), l.Dir(), Config{}, now)
		must(t, err)
		_, err = l.Read(f)
		must(t, err)
		return l
	}
	leadWith := func(batches int) func(*Log) *Log {
		return func(l *Log) *Log {
			for range batches {
				_, err := l.AppendAsLeader(large(0), 0, now)
				must(t, err)
			}
			return l
		}
	}
	for name, c := range map[string]struct {
		change  func(*Log) *Log
		fetch   Fetch
		batches int
	}{
		"large appends of a follower": {nil, all, 4},
		"one batch above the limit":   {nil, Fetch{UpTo: All, MaxBytes: size - 1, MinOneBatch: true}, 1},
		"in the newer cached chunk":   {leadWith(1), from(4), 0},
		"in the older cached chunk":   {leadWith(4), from(4), 0},
		"only the first is verified": {func(l *Log) *Log {
			return reopenAndRead(l, Fetch{UpTo: All, MinOneBatch: true})
		}, all, 0},
		"one was read and one written": {func(l *Log) *Log {
			follow(l, 4)
			l = reopenAndRead(l, from(4))
			follow(l, 5)
			return l
		}, from(4), 2},
		"below the log start": {func(l *Log) *Log {
			must(t, l.Retention().SetLogStart(1, now))
			return l
		}, all, 0},
		"in a hole at the segment's end": {func(l *Log) *Log {
			follow(l, farOffset)
			return reopenAndRead(l, all)
		}, from(9), 0},
		"the index leads beyond the limit": {func(l *Log) *Log {
			index := encodeIndex([]indexEntry{{1, uint32(3 * size)}})
			must(t, writeUnsynced(vfs.OS(), segmentPath(l.Dir(), 0, indexSuffix), index))
			return l
		}, Fetch{UpTo: 2, MaxBytes: 1 << 20}, 0},
		"a compacted segment": {func(l *Log) *Log {
			_, err := l.Cleaner().Compact(t.Context(), CompactRules{UpTo: All, MemoryBytes: 1 << 16})
			must(t, err)
			return l
		}, all, 0},
	} {
		l, _, err := Open(vfs.OS(), t.TempDir(), Config{}, now)
		must(t, err)
		for offset := range id.Offset(4) {
			follow(l, offset)
		}
		must(t, l.Roll(now))
		if c.change != nil {
			l = c.change(l)
		}
		got := 0
		if s := l.Stretch(c.fetch); s != nil {
			got = s.Size
			s.Close()
		}
		wantEqual(t, name, got, c.batches*size)
		must(t, l.Abandon())
	}
}

func TestOnlyBytesThatWereWrittenOrCheckedAreVerified(t *testing.T) {
	p := verifiedFrom(100)
	p.checked(0, 40)
	p.checked(41, 100) // one byte before it is unchecked
	p.checked(0, 10)
	for bytes, want := range map[[2]int64]bool{
		{0, 40}: true, {0, 41}: false, {50, 60}: false, {99, 120}: false, {100, 120}: true,
	} {
		wantEqual(t, fmt.Sprint(bytes), p.holds(bytes[0], bytes[1]), want)
	}
	p.checked(40, 100)
	wantEqual(t, "once the ranges meet", p.holds(0, 120), true)
	p.forget(120)
	wantEqual(t, "once forgotten", p.holds(100, 120), false)
	p.bad.Store(true)
	wantEqual(t, "after corruption", p.holds(120, 130), false)
}

func TestReadDoesNotHideAChangeOfTheFileSinceItWasVerified(t *testing.T) {
	f := newFixture(t, 2, 0)
	verified := f.segments.current.Load().sealed[0].verified
	verified.modified.Store(1)
	f.corruptRecord(0, 0)
	wantError(t, errorOf(f.Read(Fetch{UpTo: All, MinOneBatch: true})), record.ErrCorrupt)
	wantEqual(t, "remembered modification time", verified.modified.Load(), 1)
	wantEqual(t, "the segment is still trusted", verified.holds(f.position(2), f.position(2)), false)
}

func TestStretchDoesNotStartWithAnEmptyBatch(t *testing.T) {
	l, _, err := Open(vfs.OS(), t.TempDir(), Config{}, now)
	must(t, err)
	defer func() { must(t, l.Close()) }()
	b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: now}})
	must(t, err)
	empty := record.Batch(record.Emptied(nil, b))
	empty.Assign(0, 0)
	_, err = l.AppendAsFollower(empty, now)
	must(t, err)
	for l.LogEnd() < 10_000 {
		appendN(t, l, 40, 0)
	}
	must(t, l.Roll(now))
	for offset, want := range []bool{false, true} {
		s := l.Stretch(Fetch{Offset: id.Offset(offset), MaxBytes: 1 << 20, UpTo: All})
		if (s != nil) != want {
			t.Errorf("offset %d: stretch %v", offset, s)
		}
		if s != nil {
			s.Close()
		}
	}
}

// datedFile has a modification time of the test's choice, and counts how often that is read.
type datedFile struct {
	vfs.File
	modified time.Time
	reads    int
}

func (f *datedFile) Modified() int64 {
	f.reads++
	return f.modified.UnixNano()
}

func TestAppendsAreToldFromOtherChangesWithoutReadingTheFileTime(t *testing.T) {
	began := time.Now()
	f, p := &datedFile{modified: began.Add(-time.Hour)}, verifiedFrom(0)
	for range 100 {
		p.wrote(f)
	}
	wantEqual(t, "reads of the modification time", f.reads, 1)
	for name, c := range map[string]struct {
		modified time.Time
		changed  bool
	}{
		"the appends are in the write cache": {f.modified, false},
		"the last append":                    {began, false},
		"an older copy was restored":         {f.modified.Add(-1), true},
		"a later write":                      {time.Now().Add(time.Second), true},
	} {
		f.modified = c.modified
		wantEqual(t, name, p.changedByOthers(f), c.changed)
	}
}
