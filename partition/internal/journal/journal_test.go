package journal

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

const root = "/data"

// disk is a log directory with a started journal.
type disk struct {
	*Journal
	t   *testing.T
	mem *vfs.Mem

	hookMu sync.Mutex
	hook   func(vfs.Op) error // runs before each operation
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// attach returns a journal on mem that has not been replayed.
func attach(t *testing.T, mem *vfs.Mem) *disk {
	d := &disk{t: t, mem: mem}
	faulty := vfs.WithFaults(mem, func(op vfs.Op) error {
		d.hookMu.Lock()
		defer d.hookMu.Unlock()
		if d.hook == nil {
			return nil
		}
		return d.hook(op)
	})
	volume, err := vfs.OpenVolume(faulty, root)
	must(t, err)
	d.Journal = New(faulty, root, slog.New(slog.DiscardHandler), func() bool { return volume.Sync() == nil })
	return d
}

func newDisk(t *testing.T) *disk {
	d := attach(t, vfs.NewMem(nil))
	must(t, errors.Join(vfs.EnsureDir(d, root), d.Replay(), d.Start(1<<20)))
	return d
}

func pathOf(partition int) string { return fmt.Sprintf("%s/t-%d/0.log", root, partition) }

// create returns a durable, empty segment.
func (d *disk) create(partition int) vfs.File {
	path := pathOf(partition)
	must(d.t, vfs.EnsureDir(d, filepath.Dir(path)))
	f, err := d.Create(path)
	must(d.t, err)
	must(d.t, errors.Join(f.Sync(), d.SyncDir(filepath.Dir(path))))
	return f
}

func appendTo(f vfs.File, data string) error {
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt([]byte(data), size)
	}
	return err
}

func (d *disk) commit(f vfs.File, data string) {
	d.t.Helper()
	must(d.t, errors.Join(appendTo(f, data), f.Sync()))
}

// cutPower returns the disk without anything that was not synced.
func (d *disk) cutPower() *disk {
	return attach(d.t, d.mem.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{}))
}

func (d *disk) replay() *disk {
	d.t.Helper()
	must(d.t, d.Replay())
	return d
}

func wantContent(t *testing.T, fsys vfs.FS, partition int, want string) {
	t.Helper()
	if got, err := vfs.ReadFile(fsys, pathOf(partition)); err != nil || string(got) != want {
		t.Fatalf("partition %d has %.60q (%d bytes), %v; want %.60q (%d bytes)", partition, got, len(got), err, want, len(want))
	}
}

// count returns the number of names in the log directory that contain part.
func (d *disk) count(part string) int {
	names, err := d.mem.ReadDir(root)
	must(d.t, err)
	return len(slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, part) }))
}

// fail makes the given operations fail on all paths that contain part.
func (d *disk) fail(part string, err error, kinds ...vfs.OpKind) {
	d.hook = func(op vfs.Op) error {
		if strings.Contains(op.Name, part) && slices.Contains(kinds, op.Kind) {
			return err
		}
		return nil
	}
}

// once runs event just before the next operation of a kind on a path that contains part. The event may use
// the disk.
func (d *disk) once(kind vfs.OpKind, part string, event func()) {
	d.setHook(func(op vfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Name, part) {
			d.hook = nil
			d.hookMu.Unlock()
			defer d.hookMu.Lock()
			event()
		}
		return nil
	})
}

// failSegment makes a flush of f fail, which loses its dirty pages.
func (d *disk) failSegment(f vfs.File) {
	d.fail(f.Name(), syscall.EIO, vfs.OpSync)
	err := f.(*segment).flush()
	d.setHook(nil)
	if !errors.Is(err, syscall.EIO) {
		d.t.Fatalf("the flush returned %v", err)
	}
}

// cutPowerAtEachOperation passes check several disks that a power cut before each operation could leave.
func (d *disk) cutPowerAtEachOperation(check func(after *disk)) {
	cuts := rand.New(rand.NewPCG(1, 2))
	d.setHook(func(vfs.Op) error {
		for range 8 {
			check(attach(d.t, d.mem.CrashClone(cuts, vfs.Crash{Keep: 0.5, Torn: true})))
		}
		return nil
	})
}

// operationsOf returns how many disk operations of a kind an action causes.
func (d *disk) operationsOf(kind vfs.OpKind, action func()) (n int) {
	d.setHook(func(op vfs.Op) error {
		if op.Kind == kind {
			n++
		}
		return nil
	})
	action()
	d.setHook(nil)
	return n
}

// overwrite changes a file behind the journal's back.
func (d *disk) overwrite(path string, at int64, data string) {
	f, err := d.mem.OpenRW(path)
	must(d.t, err)
	_, err = f.WriteAt([]byte(data), at)
	must(d.t, errors.Join(err, f.Sync(), f.Close()))
}

func TestOneSyncCommitsAllPartitions(t *testing.T) {
	d := newDisk(t)
	var files []vfs.File
	for p := range 100 {
		files = append(files, d.create(p))
		must(t, appendTo(files[p], fmt.Sprint("record ", p)))
	}
	var synced []string
	d.hook = func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			synced = append(synced, filepath.Base(op.Name))
		}
		return nil
	}
	for _, f := range files {
		must(t, f.Sync())
	}
	if !slices.Equal(synced, fileNames[:1]) {
		t.Fatalf("synced %v", synced)
	}
	after := d.cutPower()
	wantContent(t, Overlay(after.mem), 7, "record 7")
	wantContent(t, after.mem, 7, "")
	after = after.replay().cutPower()
	for p := range files {
		wantContent(t, after.mem, p, fmt.Sprint("record ", p))
	}
}

func TestLargeAppendsAreWrittenOnce(t *testing.T) {
	d, large := newDisk(t), strings.Repeat("x", fastAppend+1)
	d.commit(d.create(0), large)
	wantContent(t, d.cutPower().mem, 0, large)
	if d.active.end != firstFrame {
		t.Errorf("the journal grew to %d bytes", d.active.end)
	}
}

func TestFullFrameIsCommitted(t *testing.T) {
	d, data := newDisk(t), strings.Repeat("x", fastAppend)
	must(t, d.Start(4*fastFrame))
	f, appends := d.create(0), fastFrame/fastAppend+2
	for range appends {
		must(t, appendTo(f, data))
	}
	if !Covers(f) || len(d.open.bytes) > fastFrame {
		t.Fatalf("covered: %t, with %d bytes in memory", Covers(f), len(d.open.bytes))
	}
	must(t, f.Sync())
	wantContent(t, d.cutPower().replay(), 0, strings.Repeat(data, appends))
}

func TestStopLeavesNoJournal(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "a")
	must(t, d.Stop())
	after := d.cutPower()
	wantContent(t, after.mem, 0, "a")
	if after.count("journal") != 0 {
		t.Error("journal files remain")
	}
}

func TestMaintainStartsAndRecyclesTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		must(t, d.Stop())
		const fileBytes = 16 * blockSize
		enabledAt := time.Now().Add(time.Minute)
		go d.Maintain(t.Context(), func() Sizes {
			if time.Now().Before(enabledAt) {
				return Sizes{}
			}
			return Sizes{Due: fileBytes, Limit: fileBytes}
		})
		f := d.create(0)
		d.commit(f, "a")
		time.Sleep(time.Minute)
		if d.count("journal") != 0 {
			t.Fatal("the journal was created while it was disabled")
		}
		for i := range 200 {
			must(t, appendTo(f, "a"))
			if i > 0 && !Covers(f) {
				t.Fatalf("append %d bypassed the journal", i)
			}
			must(t, f.Sync())
			synctest.Wait()
		}
		if info, err := d.mem.Stat(filepath.Join(root, fileNames[0])); err != nil || info.Size > 2*fileBytes {
			t.Errorf("the file has %d bytes, %v", info.Size, err)
		}
		time.Sleep(2 * rotationEvery)
		wantContent(t, d.cutPower().mem, 0, strings.Repeat("a", 201))
	})
}

// Power is cut before every disk operation of a random workload, and again during each replay.
// Each segment then has what was synced, and nothing that was truncated or deleted.
func TestPowerCutAtEveryStep(t *testing.T) { cutPowerAtEveryStep(t, 8, func(*disk) {}) }

func cutPowerAtEveryStep(t *testing.T, seeds uint64, beforeStep func(*disk)) {
	for seed := range seeds {
		steps, cuts, d := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1)), newDisk(t)
		files := []vfs.File{d.create(0), d.create(1), d.create(2)}
		written, synced := make([]string, len(files)), make([]int, len(files))
		check := func(after *disk, when any) {
			if err := after.Replay(); err != nil || after.count("damaged") > 0 {
				t.Errorf("seed %d, %v: %v, %d files set aside", seed, when, err, after.count("damaged"))
			}
			for p, want := range written {
				got, _ := vfs.ReadFile(after.mem, pathOf(p))
				if !bytes.HasPrefix(got, []byte(want[:synced[p]])) || len(got) > len(want) {
					t.Errorf("seed %d, %v: partition %d has %d bytes, of %d written and %d synced", seed, when, p, len(got), len(want), synced[p])
				}
			}
		}
		cut := func(mem *vfs.Mem) *disk {
			return attach(t, mem.CrashClone(cuts, vfs.Crash{Keep: float64(cuts.IntN(3)) / 2, Torn: true}))
		}
		d.hook = func(op vfs.Op) error {
			after, left := cut(d.mem), cuts.IntN(12)
			after.hook = func(second vfs.Op) error {
				if second.Kind == vfs.OpSync || second.Kind == vfs.OpSyncDir {
					left--
					if left == 0 {
						check(cut(after.mem), []vfs.Op{op, second})
					}
				}
				return nil
			}
			check(after, op)
			return nil
		}
		for i := 0; i < 60 && !t.Failed(); i++ {
			beforeStep(d)
			p := steps.IntN(len(files))
			wantReadable(t, d, files[p], written[p])
			switch f, step := files[p], steps.IntN(20); {
			case step < 9:
				data := strings.Repeat(string(rune('A'+i)), 1+steps.IntN(5000))
				if i == 40 {
					data = strings.Repeat("!", d.tuner.device.maxAppend()+1)
				}
				written[p] += data
				must(t, appendTo(f, data))
			case step < 15:
				must(t, f.Sync())
				synced[p] = len(written[p])
			case step < 17:
				size := steps.IntN(len(written[p]) + 1)
				synced[p] = min(synced[p], size)
				must(t, errors.Join(f.Truncate(int64(size)), f.Sync()))
				written[p] = written[p][:size]
			case step == 17: // the topic is deleted and created again
				must(t, f.Close())
				synced[p] = 0
				must(t, errors.Join(d.Rename(filepath.Dir(pathOf(p)), fmt.Sprint("/deleted-", i)), d.SyncDir(root)))
				written[p] = ""
				files[p] = d.create(p)
			case step == 18 || i%3 > 0:
				must(t, d.Rotate())
			default:
				must(t, d.Start(1<<20))
			}
		}
	}
}

func TestConcurrentCommitsAndRotations(t *testing.T) { commitConcurrently(t, func(*disk) {}) }

func commitConcurrently(t *testing.T, beforeAppend func(*disk)) {
	d := newDisk(t)
	var writers sync.WaitGroup
	for p := range 8 {
		f := d.create(p)
		writers.Go(func() {
			for n := 1; n <= 100; n++ {
				beforeAppend(d)
				err := appendTo(f, "a")
				switch (n + p) % 16 {
				case 0:
					err = errors.Join(err, d.Rotate())
				case 5:
					err = errors.Join(err, appendTo(f, "truncated"), f.Truncate(int64(n)))
				case 10:
					err = errors.Join(err, d.Start(1<<20))
				}
				err = errors.Join(err, f.Sync())
				after := d.cutPower()
				err = errors.Join(err, after.Replay())
				if got, _ := vfs.ReadFile(after.mem, pathOf(p)); err != nil || string(got) != strings.Repeat("a", n) {
					t.Errorf("partition %d has %q after %d appends, %v", p, got, n, err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// Whichever block is corrupt, truncated data stays gone, the other frames are applied, and a journal
// that has lost a frame is kept. Only the last frame is indistinguishable from a torn write.
func TestOneCorruptBlock(t *testing.T) {
	d := newDisk(t)
	truncated := d.create(0)
	d.commit(truncated, "truncated") // block 2; its revocations are 3 and 4
	must(t, errors.Join(truncated.Truncate(0), truncated.Sync()))
	for block := 5; block < 8; block++ {
		d.commit(d.create(block), "kept")
	}
	for corrupt := range 8 {
		after := d.cutPower()
		after.overwrite(filepath.Join(root, fileNames[0]), int64(corrupt)*blockSize+9, "\xff")
		wantContent(t, after.replay(), 0, "")
		for block := 5; block < 8; block++ {
			if block != corrupt {
				wantContent(t, after, block, "kept")
			}
		}
		if kept := after.count("damaged") > 0; kept != (corrupt >= 2 && corrupt < 7) {
			t.Errorf("block %d is corrupt: journal kept = %t", corrupt, kept)
		}
	}
}

func TestJournalOfMissingSegmentIsSetAside(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "only copy")
	after := d.cutPower()
	must(t, after.mem.Remove(pathOf(0)))
	if after.replay().count("damaged") == 0 {
		t.Error("the journal was deleted")
	}
}

func TestFailedJournalFallsBackToSegments(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpWriteAt, vfs.OpSync} {
		d := newDisk(t)
		f, other := d.create(0), d.create(1)
		d.commit(f, "a")
		d.commit(other, "c")
		d.fail("journal", syscall.ENOSPC, kind)
		d.commit(f, "b")
		wantContent(t, d.cutPower().replay(), 0, "ab")
		must(t, errors.Join(f.Truncate(0), f.Sync()))
		after := d.cutPower().replay()
		wantContent(t, after, 0, "")
		wantContent(t, after, 1, "c")
	}
}

// After a failed sync the kernel may drop the pages, and the journal has the only copy.
func TestFailedSegmentIsRestored(t *testing.T) {
	d := newDisk(t)
	f, other := d.create(0), d.create(1)
	d.commit(f, "acknowledged")
	d.commit(other, "truncated")
	d.fail(pathOf(0), syscall.EIO, vfs.OpSync)
	if d.Rotate() == nil || d.Stop() == nil || appendTo(f, "more") == nil || f.Close() == nil {
		t.Fatal("an operation on the failed segment succeeded")
	}
	must(t, errors.Join(other.Truncate(0), other.Sync()))
	d.overwrite(pathOf(0), 0, "\x00\x00\x00")
	d.hook = nil
	for _, after := range []*disk{d.cutPower().replay(), d} {
		wantContent(t, after, 0, "acknowledged")
		wantContent(t, after, 1, "")
	}
}

func TestReplayOnFullDisk(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "waits for space")
	d.commit(d.create(1), "deleted")
	d = d.cutPower()
	d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
	if _, err := d.replay().OpenRW(pathOf(0)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("opening the incomplete segment: %v", err)
	}
	must(t, d.Remove(pathOf(1)))
	d.create(1)
	d.hook = nil
	for _, after := range []*disk{d.cutPower().replay(), d} {
		wantContent(t, after, 0, "waits for space")
		wantContent(t, after, 1, "")
	}
}

// Changes behind the last entry revoke nothing, and a commit does not make them durable.
func TestTruncationBehindTheRunIsFlushed(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "journaled")
	d.commit(f, strings.Repeat("x", fastAppend+1))
	must(t, errors.Join(f.Truncate(int64(len("journaled"))), f.Sync()))
	wantContent(t, d.cutPower().replay(), 0, "journaled")
}

// Retention cannot free space in a log that waits for space to be replayed.
func TestFullDiskLeavesNothingToReplay(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpCreate, vfs.OpWriteAt} {
		d := newDisk(t)
		f := d.create(0)
		d.commit(f, "acknowledged")
		d.fail("", syscall.ENOSPC, kind)
		_, err := d.Create(pathOf(0) + ".tmp")
		if err == nil {
			err = appendTo(f, "rejected")
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("%v: %v", kind, err)
		}
		wantContent(t, d.cutPower().mem, 0, "acknowledged")
	}
}

func TestAppendDoesNotWaitForAFrameOfAFailedJournal(t *testing.T) {
	d, data := newDisk(t), strings.Repeat("x", fastAppend)
	must(t, d.Start(4*fastFrame))
	f, appends := d.create(0), fastFrame/fastAppend+2
	d.fail("journal", syscall.EIO, vfs.OpWriteAt)
	for range appends {
		must(t, appendTo(f, data))
	}
	must(t, f.Sync())
	wantContent(t, d.cutPower().mem, 0, strings.Repeat(data, appends))
}
