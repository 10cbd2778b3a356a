package vfs

import (
	"errors"
	"math/rand/v2"
	"testing"
)

func TestDeferredSyncsTakeEffectAtFlush(t *testing.T) {
	for _, c := range []struct{ wholeVolume, each bool }{{true, false}, {true, true}, {false, false}} {
		mem := NewMem(nil)
		var fsys FS = mem
		if !c.wholeVolume {
			fsys = struct{ FS }{mem}
		}
		d, err := DeferSyncs(fsys, "/")
		if err != nil {
			t.Fatal(err)
		}
		afterCrash := func() string {
			crashed := mem.CrashClone(rand.New(rand.NewPCG(1, 1)), Crash{})
			a, _ := ReadFile(crashed, "/dir/a")
			b, _ := ReadFile(crashed, "/dir/b")
			return string(a) + string(b)
		}
		err = errors.Join(EnsureDir(d, "/dir"), WriteTail(d, "/dir/a", 0, []byte("1xx")), WriteTail(d, "/dir/a", 1, []byte("2")),
			WriteFileAtomic(d, "/dir/b", []byte("3")))
		if got := afterCrash(); err != nil || got != "" {
			t.Fatalf("before Flush: %q, %v", got, err)
		}
		flush := d.Flush
		if c.each {
			flush = d.FlushEach
		}
		if err := errors.Join(flush(), d.Close()); err != nil || afterCrash() != "123" {
			t.Errorf("%+v: %q, %v", c, afterCrash(), err)
		}
	}
}

type failingDirSync struct{ FS }

func (failingDirSync) SyncDir(string) error { return ErrNoVolume }

func TestFailedFlushIsNotForgotten(t *testing.T) {
	d := &Deferred{FS: failingDirSync{}, pending: map[string]bool{"dir": true}}
	if first, second := d.Flush(), d.Flush(); first == nil || second == nil {
		t.Errorf("the flushes returned %v and %v, but the directory was never synced", first, second)
	}
}
