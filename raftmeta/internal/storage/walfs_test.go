package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft-wal/types"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A zero-filled file keeps its size and appended data, even when reopened after losing its tail.
func TestWALFileHoldsWhatWasAppended(t *testing.T) {
	dir := t.TempDir()
	n := 0
	rapid.Check(t, func(r *rapid.T) {
		size := rapid.SampledFrom([]int{1 << 10, zeroAhead, zeroAhead + 10, 3 * zeroAhead}).Draw(r, "size")
		n++
		name := filepath.Base(t.Name()) + string(rune('a'+n%26)) + ".wal"
		defer os.Remove(filepath.Join(dir, name))
		w := walFS{vfs.OS()}
		open := func() types.WritableFile { f, err := w.OpenWriter(dir, name); rafttest.Must(t, err); return f }
		f, err := w.Create(dir, name, uint64(size))
		rafttest.Must(t, err)
		want, at := make([]byte, size), 0
		for range rapid.IntRange(1, 30).Draw(r, "steps") {
			switch p := bytes.Repeat([]byte{byte(at%250) + 1}, min(rapid.SampledFrom([]int{1, 700, 100_000}).Draw(r, "bytes"), size-at)); {
			case rapid.IntRange(0, 9).Draw(r, "reopen") == 0:
				rafttest.Must(t, f.Close())
				f = open()
			case rapid.IntRange(0, 9).Draw(r, "lose") == 0: // raft-wal resumes after the last complete entry
				at -= min(at, 50)
			default:
				_, err := f.WriteAt(p, int64(at))
				rafttest.Must(t, err)
				rafttest.Must(t, f.Sync())
				at += copy(want[at:], p)
			}
		}
		rafttest.Must(t, f.Close())
		got, err := os.ReadFile(filepath.Join(dir, name))
		rafttest.Must(t, err)
		if len(got) != size || !bytes.Equal(got[:at], want[:at]) {
			r.Fatalf("file size %d, want %d; or the %d appended bytes differ", len(got), size, at)
		}
	})
}

func TestWALDeletionIsDurable(t *testing.T) {
	mem := vfs.NewMem(nil)
	rafttest.Must(t, vfs.WriteFileAtomic(mem, "0.wal", nil))
	rafttest.Must(t, walFS{mem}.Delete(".", "0.wal"))
	_, err := afterPowerCut(mem).Stat("0.wal")
	if !errors.Is(err, vfs.ErrNotExist) {
		t.Errorf("after a power cut: %v", err)
	}
}

// A restart makes only the used part of the last segment durable, so that must cover every entry.
func TestUsedBytesCoverTheLastWrite(t *testing.T) {
	f, err := vfs.NewMem(nil).Create("0.wal")
	rafttest.Must(t, err)
	rafttest.Must(t, f.Truncate(5*zeroAhead))
	_, err = f.WriteAt([]byte{1}, 3*zeroAhead-1)
	rafttest.Must(t, err)
	used, err := usedBytes(f)
	if err != nil || used != 4*zeroAhead {
		t.Errorf("%d bytes are used, %v", used, err)
	}
}

func TestWALDoesNotOverwriteASegment(t *testing.T) {
	mem := vfs.NewMem(nil)
	rafttest.Must(t, vfs.WriteFileAtomic(mem, "0.wal", []byte("entries")))
	_, err := walFS{mem}.Create(".", "0.wal", smallSegment)
	if !errors.Is(err, vfs.ErrExist) {
		t.Errorf("Create returned %v", err)
	}
}

func TestWALSegmentIsCreatedAfterAFailedAllocation(t *testing.T) {
	d := newDisk(t)
	w := walFS{vfs.WithFaults(d.mem, func(op vfs.Op) error { return d.fail(op) })}
	d.failing(vfs.OpTruncate, ".wal", func() error { _, err := w.Create(".", "0.wal", smallSegment); return err })
	_, err := walFS{d.mem}.Create(".", "0.wal", smallSegment)
	rafttest.Must(t, err)
}

// The first append writes and zeroes ahead. The second replaces it, so it erases and writes.
func TestWALFileReturnsEachFailedWrite(t *testing.T) {
	for failing := 1; failing <= 4; failing++ {
		writes := 0
		fs := vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
			if op.Kind != vfs.OpWriteAt {
				return nil
			}
			writes++
			if writes == failing {
				return syscall.EIO
			}
			return nil
		})
		f, err := walFS{fs}.Create(".", "0.wal", smallSegment)
		rafttest.Must(t, err)
		_, first := f.WriteAt([]byte("first"), 0)
		_, second := f.WriteAt([]byte("next"), 0)
		if !errors.Is(errors.Join(first, second), syscall.EIO) {
			t.Errorf("the failure of write %d was not returned", failing)
		}
	}
}
