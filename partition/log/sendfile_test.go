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

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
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
			if s.UpTo != LastOffset(want)+1 { // a higher one would list unrelated aborted transactions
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
