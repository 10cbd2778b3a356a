package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// Corruption of one copy is repaired, and corruption of both is detected.
func TestDualCopySurvivesAnyByte(t *testing.T) {
	name := filepath.Join(t.TempDir(), "twin")
	file, _, err := openDualCopy(vfs.OS(), name, []byte("first"))
	rafttest.Must(t, err)
	for _, v := range []string{"second", "third"} {
		rafttest.Must(t, file.write([]byte(v), true))
	}
	rafttest.Must(t, file.close())
	intact, err := os.ReadFile(name)
	rafttest.Must(t, err)
	read := func(b []byte) (string, error) {
		rafttest.Must(t, os.WriteFile(name, b, 0o600))
		file, v, err := openDualCopy(vfs.OS(), name, nil)
		if file != nil {
			rafttest.Must(t, file.close())
		}
		return string(v), err
	}
	size := copyHeaderSize + len("third")
	for _, at := range []int{0, copyCapacity} {
		for i := range size {
			b := bytes.Clone(intact)
			b[at+i] ^= 1 << (i % 8)
			if v, err := read(b); v != "third" || err != nil {
				t.Fatalf("byte %d changed: %q, %v", at+i, v, err)
			}
		}
	}
	if v, err := read(intact[:copyCapacity+3]); v != "third" || err != nil {
		t.Errorf("second copy truncated: %q, %v", v, err)
	}
	b := bytes.Clone(intact)
	b[5], b[copyCapacity+5] = b[5]^1, b[copyCapacity+5]^1
	if _, err := read(b); !errors.Is(err, errBothCopiesCorrupt) {
		t.Errorf("both copies changed: %v", err)
	}
}

// A power cut before the first sync leaves a readable value.
func TestPowerCutSparesNewDualCopy(t *testing.T) {
	for seed := range uint64(500) {
		m := vfs.NewMem(nil)
		file, _, err := openDualCopy(m, "/twin", nil)
		rafttest.Must(t, err)
		for n := range byte(3) {
			rafttest.Must(t, file.write(bytes.Repeat([]byte{n}, 16), false))
		}
		if _, _, err := openDualCopy(m.CrashClone(rand.New(rand.NewPCG(seed, 1)), vfs.Crash{Keep: 0.5, Torn: true}), "/twin", nil); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// A power cut leaves the previous or the new value, never an older one.
func TestDualCopyPowerCut(t *testing.T) {
	rng := rand.New(rand.NewPCG(testtool.Seed(t), 1))
	for range 300 {
		m := vfs.NewMem(time.Now)
		file, _, err := openDualCopy(m, "/twin", []byte("0"))
		rafttest.Must(t, err)
		synced, last := 0, rng.IntN(6)
		for i := 1; i <= last; i++ {
			rafttest.Must(t, file.write([]byte(strconv.Itoa(i)), true))
			synced = i
		}
		// The next write is under way: its first copy is not synced.
		b := encodeCopy(file.seq+1, []byte(strconv.Itoa(last+1)))
		_, err = file.f.WriteAt(b, int64(file.seq+1)%2*copyCapacity)
		rafttest.Must(t, err)
		_, v, err := openDualCopy(m.CrashClone(rng, vfs.Crash{Keep: rng.Float64()}), "/twin", nil)
		rafttest.Must(t, err)
		if got, _ := strconv.Atoi(string(v)); got < synced {
			t.Fatalf("%q after %d was synced", v, synced)
		}
	}
}

// A committed segment list is durable in both copies.
func TestSegmentsOutliveAPowerCutAndAByte(t *testing.T) {
	for _, at := range []int64{0, copyCapacity} {
		disk := vfs.NewMem(nil)
		m := &walMeta{fs: vfs.WithHeldWrites(disk, nil)}
		st, err := m.Load(".")
		rafttest.Must(t, err)
		st.NextSegmentID = 7
		rafttest.Must(t, m.CommitState(st))
		f, err := disk.OpenRW(walSegmentsFile)
		rafttest.Must(t, err)
		_, err = f.WriteAt([]byte{0xff}, at+copyHeaderSize)
		rafttest.Must(t, err)
		st, err = (&walMeta{fs: disk}).Load(".")
		if err != nil || st.NextSegmentID != 7 {
			t.Errorf("the copy at %d is damaged: %+v, %v", at, st, err)
		}
	}
}

func TestOversizedValueDoesNotReachTheOtherCopy(t *testing.T) {
	file, _, err := openDualCopy(vfs.NewMem(nil), "/twin", nil)
	rafttest.Must(t, err)
	rafttest.Must(t, file.write(make([]byte, copyCapacity-copyHeaderSize), true))
	err = file.write(make([]byte, copyCapacity-copyHeaderSize+1), true)
	if err == nil {
		t.Error("the write succeeded")
	}
}

// A kill between the two writes leaves copies that differ. Opening the file must replace the older one.
func TestOlderCopyIsReplacedAtOpen(t *testing.T) {
	for _, at := range []int64{0, copyCapacity} {
		mem := vfs.NewMem(nil)
		file, _, err := openDualCopy(mem, "/twin", []byte("old"))
		rafttest.Must(t, err)
		_, err = file.f.WriteAt(encodeCopy(1, []byte("new")), at)
		rafttest.Must(t, err)
		file, _, err = openDualCopy(mem, "/twin", nil)
		rafttest.Must(t, err)
		rafttest.Must(t, file.flush())
		durable, err := vfs.ReadFile(afterPowerCut(mem), "/twin")
		if n := bytes.Count(durable, []byte("new")); err != nil || n != 2 {
			t.Errorf("written at %d: %d copies on disk, %v", at, n, err)
		}
	}
}

// An unsynced write may tear the only durable copy, so the other must be durable first.
func TestUnsyncedWriteFlushesTheSyncedOne(t *testing.T) {
	mem := vfs.NewMem(nil)
	file, _, err := openDualCopy(mem, "/twin", nil)
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(file.write([]byte("durable"), true), file.write([]byte("pending"), false)))
	durable, err := vfs.ReadFile(afterPowerCut(mem), "/twin")
	if n := bytes.Count(durable, []byte("durable")); err != nil || n != 2 {
		t.Errorf("%d copies on disk, %v", n, err)
	}
}

func TestCorruptCopyIsReplacedAtOpen(t *testing.T) {
	for _, at := range []int64{0, copyCapacity} {
		mem := vfs.NewMem(nil)
		file, _, err := openDualCopy(mem, "/twin", []byte("value"))
		rafttest.Must(t, err)
		_, err = file.f.WriteAt([]byte("V"), at+copyHeaderSize)
		rafttest.Must(t, err)
		_, _, err = openDualCopy(mem, "/twin", nil)
		rafttest.Must(t, err)
		content, err := vfs.ReadFile(mem, "/twin")
		if n := bytes.Count(content, []byte("value")); err != nil || n != 2 {
			t.Errorf("corrupt at %d: %d copies, %v", at, n, err)
		}
	}
}

// Each operation of a write fails in turn, and the write is repeated. A power cut before any operation leaves
// the old or the new value, and the new one once a write has succeeded.
func TestDualCopySurvivesAFailureAndAPowerCut(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	old, updated := bytes.Repeat([]byte("o"), 9000), bytes.Repeat([]byte("n"), 9000)
	for failing := 1; failing <= 3; failing++ {
		mem := vfs.NewMem(nil)
		var before func() error
		fs := vfs.WithFaults(mem, func(vfs.Op) error {
			if before == nil {
				return nil
			}
			return before()
		})
		file, _, err := openDualCopy(fs, "/twin", nil)
		rafttest.Must(t, err)
		rafttest.Must(t, file.write(old, true))
		operations, written := 0, false
		before = func() error {
			for range 6 {
				_, value, err := openDualCopy(mem.CrashClone(rng, vfs.Crash{Keep: 0.5, Torn: true}), "/twin", nil)
				isOld := !written && bytes.Equal(value, old)
				valid := isOld || bytes.Equal(value, updated)
				if err != nil || !valid {
					t.Fatalf("operation %d fails; after %d operations: %.10q, %v", failing, operations, value, err)
				}
			}
			operations++
			if operations == failing {
				return syscall.EIO
			}
			return nil
		}
		err = file.write(updated, true)
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("operation %d fails, and the write returned %v", failing, err)
		}
		rafttest.Must(t, file.write(updated, true))
		written = true
		rafttest.Must(t, file.flush())
	}
}

func TestFlushUndoesAFailedWrite(t *testing.T) {
	mem := vfs.NewMem(nil)
	fs, broken := failingSyncs(mem, "twin")
	file, _, err := openDualCopy(fs, "/twin", []byte("initial"))
	rafttest.Must(t, err)
	rafttest.Must(t, file.write([]byte("kept"), true))
	broken.Store(true)
	errs := []error{file.write([]byte("failed"), true), file.flush(), file.write([]byte("unsynced"), false)}
	if slices.Contains(errs, nil) {
		t.Errorf("the write, the flush and an unsynced write returned %v", errs)
	}
	broken.Store(false)
	rafttest.Must(t, file.flush())
	_, value, err := openDualCopy(mem, "/twin", nil)
	if err != nil || string(value) != "kept" {
		t.Errorf("the value is %q, %v", value, err)
	}
}

func TestLargestValueIsReadBack(t *testing.T) {
	mem := vfs.NewMem(nil)
	file, _, err := openDualCopy(mem, "/twin", nil)
	rafttest.Must(t, err)
	largest := bytes.Repeat([]byte("v"), copyCapacity-copyHeaderSize)
	rafttest.Must(t, file.write(largest, true))
	_, value, err := openDualCopy(mem, "/twin", nil)
	if err != nil || !bytes.Equal(value, largest) {
		t.Errorf("read %d bytes, %v", len(value), err)
	}
}

// A process wrote the first copy, failed to sync it, and was killed. The next one acts on what it reads.
func TestValueThatWasReadIsDurableBeforeTheOtherCopyIsReplaced(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	mem := vfs.NewMem(nil)
	fs, broken := failingSyncs(mem, "twin")
	file, _, err := openDualCopy(fs, "/twin", nil)
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(file.write(bytes.Repeat([]byte("o"), 9000), true), file.flush()))
	broken.Store(true)
	err = file.write(bytes.Repeat([]byte("n"), 9000), true)
	if err == nil {
		t.Fatal("the write succeeded")
	}
	cutPower := func(op vfs.Op) error {
		for i := 0; op.Kind == vfs.OpSync && i < 20; i++ {
			_, _, err := openDualCopy(mem.CrashClone(rng, vfs.Crash{Keep: 0.5, Torn: true}), "/twin", nil)
			rafttest.Must(t, err)
		}
		return nil
	}
	_, read, err := openDualCopy(vfs.WithFaults(mem, cutPower), "/twin", nil)
	rafttest.Must(t, err)
	_, durable, err := openDualCopy(afterPowerCut(mem), "/twin", nil)
	if err != nil || !bytes.Equal(read, durable) {
		t.Errorf("read %.10q, but the disk has %.10q, %v", read, durable, err)
	}
}
