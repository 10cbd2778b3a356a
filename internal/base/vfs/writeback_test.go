package vfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
)

// The expectations are those of ext4 and XFS on a device that rejects a write.
func TestFailedSyncLeavesCleanPages(t *testing.T) {
	data := bytes.Repeat([]byte("x"), 3*pageSize)
	for _, held := range []bool{false, true} {
		for _, c := range []struct {
			name            string
			rewrite, full   bool
			cached, durable bool
		}{
			{name: "sync again", cached: true},
			{name: "rewrite", rewrite: true, cached: true, durable: true},
			{name: "rewrite on a full disk", rewrite: true, full: true},
		} {
			mem, faults := NewMem(nil), map[OpKind]error{OpSync: syscall.EIO}
			var fsys FS = mem
			if held {
				fsys = WithHeldWrites(mem, nil)
			}
			fsys = WithFaults(fsys, func(op Op) error { return faults[op.Kind] })
			if err := WriteTail(fsys, "f", 0, data); !errors.Is(err, syscall.EIO) {
				t.Fatal(err)
			}
			if clear(faults); c.full {
				faults[OpWriteAt] = syscall.ENOSPC
			}
			f, err := fsys.OpenRW("f")
			if err == nil && c.rewrite {
				err = Rewrite(f, 0, int64(len(data)))
			}
			err = errors.Join(err, f.Sync(), fsys.SyncDir("."))
			if err != nil {
				t.Fatal(err)
			}
			cached, _ := ReadFile(fsys, "f")
			durable, _ := ReadFile(mem.CrashClone(rand.New(rand.NewPCG(1, 1)), Crash{Keep: 1}), "f")
			if bytes.Equal(cached, data) != c.cached || bytes.Equal(durable, data) != c.durable {
				t.Errorf("%s, held %t: cached %t, durable %t", c.name, held, bytes.Equal(cached, data), bytes.Equal(durable, data))
			}
		}
	}
}

func TestFailedVolumeSyncIsReportedOncePerDescriptor(t *testing.T) {
	mem := NewMem(nil)
	first, _ := mem.Create("f")
	second, _ := mem.OpenRW("f")
	_, _ = first.WriteAt([]byte("x"), 0)
	volume, _ := OpenVolume(WithFaults(mem, func(Op) error { return syscall.EIO }), ".")
	if volume.Sync() == nil || first.Sync() == nil || second.Sync() == nil {
		t.Error("a descriptor missed the error")
	}
	later, _ := mem.OpenRW("f")
	if err := errors.Join(first.Sync(), second.Sync(), later.Sync()); err != nil {
		t.Errorf("the error was reported again: %v", err)
	}
}
