package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// failingSyncs fails the syncs of files with a suffix while broken is set.
func failingSyncs(fs vfs.FS, suffix string) (_ vfs.FS, broken *atomic.Bool) {
	broken = new(atomic.Bool)
	return vfs.WithFaults(fs, func(op vfs.Op) error {
		if broken.Load() && op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, suffix) {
			return syscall.EIO
		}
		return nil
	}), broken
}

func afterPowerCut(mem *vfs.Mem) *vfs.Mem {
	return mem.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{})
}

func TestWALIsDurableAfterFailedSyncAndRestart(t *testing.T) {
	mem := vfs.NewMem(nil)
	fs, broken := failingSyncs(mem, ".wal")
	rafttest.Must(t, vfs.EnsureDir(mem, "/wal"))
	open := func(fs vfs.FS) *walLog {
		l, err := openWAL(fs, "/wal", 1<<20, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		return l
	}
	l := open(fs)
	rafttest.Must(t, l.StoreLogs(cmds(1, 3)))
	broken.Store(true)
	if l.StoreLogs(cmds(4, 500)) == nil {
		t.Fatal("the append succeeded")
	}
	rafttest.Must(t, l.Close())
	l = open(mem)
	last, err := l.LastIndex()
	rafttest.Must(t, errors.Join(err, l.StoreLogs(cmds(last+1, 510)), l.Close()))
	l = open(afterPowerCut(mem))
	rafttest.Must(t, errors.Join(readable(l, 1, 510), l.Close()))
}

// A disk that still rejects writes at the next start has not corrupted the log.
func TestFailedSyncAtStartIsNoLoss(t *testing.T) {
	fs, broken := failingSyncs(vfs.NewMem(nil), ".wal")
	o := Options{Dir: "/raft", FS: fs, SegmentBytes: smallSegment}
	s, err := Open(o)
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(s.Bootstrap(servers("a")), s.Close()))
	broken.Store(true)
	if _, err := Open(o); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Open returned %v", err)
	}
	broken.Store(false)
	s, err = Open(o)
	rafttest.Must(t, err)
	defer s.Close()
	if lost := s.State.Load().Lost; lost != "" || s.Log.End().Index != 1 {
		t.Errorf("the log ends at %v; lost: %q", s.Log.End(), lost)
	}
}

func TestBothCopiesAreDurableAfterFailedFlush(t *testing.T) {
	for _, restart := range []bool{false, true} {
		mem := vfs.NewMem(nil)
		fs, broken := failingSyncs(mem, "f")
		d, _, err := openDualCopy(fs, "f", []byte("old"))
		rafttest.Must(t, err)
		rafttest.Must(t, d.write([]byte("new"), true))
		broken.Store(true)
		if d.flush() == nil {
			t.Fatal("the flush succeeded")
		}
		broken.Store(false)
		if restart {
			d, _, err = openDualCopy(fs, "f", nil)
			rafttest.Must(t, err)
		}
		rafttest.Must(t, d.flush())
		durable, err := vfs.ReadFile(afterPowerCut(mem), "f")
		if n := bytes.Count(durable, []byte("new")); err != nil || n != 2 {
			t.Errorf("restart %t: %d copies on disk, %v", restart, n, err)
		}
	}
}

func TestStableStoreIsReplacedAfterFailedSync(t *testing.T) {
	fs, broken := failingSyncs(vfs.OS(), stableFile)
	dir := t.TempDir()
	b, err := openStateStore(fs, dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.Maintain(true))
	failed := b.stable
	broken.Store(true)
	if b.SetUint64([]byte(keyTerm), 5) == nil {
		t.Fatal("the write succeeded")
	}
	broken.Store(false)
	rafttest.Must(t, errors.Join(b.SetUint64([]byte(keyTerm), 5), b.Maintain(true)))
	if b.stable == failed || b.stable == nil {
		t.Error("the store was not replaced")
	}
	rafttest.Must(t, b.close())
	b, err = openStateStore(fs, dir)
	rafttest.Must(t, err)
	defer b.close()
	if r := b.Load(); r.Term != 5 || r.Lost != "" {
		t.Errorf("%+v", r)
	}
}

// Raft refuses to bootstrap over existing state. The term that an interrupted bootstrap left is none.
func TestInterruptedBootstrapLeavesNoState(t *testing.T) {
	for term, want := range map[uint64]bool{1: false, 2: true} {
		s, err := Open(Options{Dir: "/raft", FS: vfs.NewMem(nil), SegmentBytes: smallSegment})
		rafttest.Must(t, err)
		rafttest.Must(t, s.Stable().SetUint64([]byte(keyTerm), term))
		if has, err := raft.HasExistingState(s.Log, s.Stable(), s.Snapshots); err != nil || has != want {
			t.Errorf("term %d: has state = %t, %v", term, has, err)
		}
		rafttest.Must(t, s.Bootstrap(servers("a")))
		if got, err := s.Stable().GetUint64([]byte(keyTerm)); err != nil || got != term {
			t.Errorf("term %d became %d, %v", term, got, err)
		}
		rafttest.Must(t, s.Close())
	}
}

// The zeros that erase a torn append are written again if their sync fails.
func TestWALRetryErasesRemainsAfterFailedSync(t *testing.T) {
	mem := vfs.NewMem(nil)
	rafttest.Must(t, vfs.WriteFileAtomic(mem, "0.wal", bytes.Repeat([]byte("remains"), 2000)))
	fs, broken := failingSyncs(mem, ".wal")
	f, err := walFS{fs}.OpenWriter(".", "0.wal")
	rafttest.Must(t, err)
	for _, fails := range []bool{true, false} {
		broken.Store(fails)
		_, err := f.WriteAt([]byte("entry"), 0)
		err = errors.Join(err, f.Sync())
		if (err != nil) != fails {
			t.Fatalf("the append returned %v", err)
		}
	}
	if durable, err := vfs.ReadFile(afterPowerCut(mem), "0.wal"); err != nil || bytes.Contains(durable, []byte("remains")) {
		t.Errorf("the remains are still on disk, %v", err)
	}
}
