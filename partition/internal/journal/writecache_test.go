package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// useCache sends appends to the write cache. They may fill all of it until the next commit, which shows that the disk
// is fast.
func (d *disk) useCache() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tuner.sizes.Ample, d.tuner.device.latency = true, time.Millisecond
	for !d.tuner.device.suffersFromWriteback(len(d.runs), false) {
		d.runs[fmt.Sprint(time.Now(), len(d.runs))] = nil
	}
}

// nextSegment follows that of cachedFile.
const nextSegment = root + "/t-0/6.log"

// cachedFile returns a segment with "old" in its file, and a committed "new" in the write cache.
func cachedFile(t *testing.T) (*disk, vfs.File) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "old")
	d.useCache()
	d.commit(f, "new")
	wantContent(t, d.mem, 0, "old")
	return d, f
}

// wantReadable checks an open segment without causing it to be written.
func wantReadable(t *testing.T, d *disk, f vfs.File, want string) {
	t.Helper()
	got := make([]byte, len(want)+1)
	n, err := f.ReadAt(got, int64(len(want)/3))
	if err != io.EOF || string(got[:n]) != want[len(want)/3:] {
		t.Fatalf("read %.20q (%d bytes), %v; want the last two thirds of %d bytes", got, n, err, len(want))
	}
	if info, err := d.Stat(f.Name()); err != nil || info.Size != int64(len(want)) {
		t.Fatalf("the size is %d, %v; want %d", info.Size, err, len(want))
	}
}

func TestPowerCutWithTheWriteCache(t *testing.T) {
	cutPowerAtEveryStep(t, 8, (*disk).useCache)
	commitConcurrently(t, (*disk).useCache)
}

func TestCachedAppendsReachTheFileWhenItIsNeeded(t *testing.T) {
	for name, event := range map[string]func(*disk, vfs.File) error{
		"open":          func(d *disk, _ vfs.File) error { _, err := d.Open(pathOf(0)); return err },
		"reopen":        func(d *disk, _ vfs.File) error { _, err := d.OpenRW(pathOf(0)); return err },
		"set the time":  func(d *disk, _ vfs.File) error { return d.SetModTime(pathOf(0), time.Now()) },
		"write through": func(d *disk, _ vfs.File) error { return d.Cache.WriteThrough(filepath.Dir(pathOf(0))) },
		"roll":          func(d *disk, _ vfs.File) error { _, err := d.Create(nextSegment); return err },
		"syncfs":        func(d *disk, _ vfs.File) error { d.SyncVolume(); return nil },
		"rotation":      func(d *disk, _ vfs.File) error { return d.Rotate() },
		"stop":          func(d *disk, _ vfs.File) error { return d.Stop() },
		"close":         func(_ *disk, f vfs.File) error { return f.Close() },
		"abandon":       func(_ *disk, f vfs.File) error { Abandon(f); return f.Close() },
		"remount":       func(d *disk, f vfs.File) error { d.Detach(); return errors.Join(f.Close(), d.Replay()) },
	} {
		t.Run(name, func(t *testing.T) {
			before := MemoryUsage().Used
			d, f := cachedFile(t)
			wantReadable(t, d, f, "oldnew")
			if InFile(f, 6) != 3 {
				t.Errorf("sendfile may read %d bytes, want 3", InFile(f, 6))
			}
			must(t, event(d, f))
			wantContent(t, d.mem, 0, "oldnew")
			if MemoryUsage().Used != before {
				t.Errorf("%d bytes stay in the cache", MemoryUsage().Used-before)
			}
		})
	}
}

func TestFailedWriteOfTheCacheLosesNothing(t *testing.T) {
	for _, c := range []struct {
		fault error
		close bool
	}{{syscall.ENOSPC, false}, {syscall.ENOSPC, true}, {syscall.EIO, false}, {syscall.EIO, true}} {
		d, f := cachedFile(t)
		d.setHook(func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && op.Name == pathOf(0) {
				return &vfs.ShortWrite{N: 1, Err: c.fault}
			}
			return nil
		})
		if d.SyncVolume() || d.Rotate() == nil || d.Stop() == nil || appendTo(f, "more") == nil {
			t.Fatalf("%+v: an operation succeeded without the cached bytes", c)
		}
		if c.fault == syscall.ENOSPC { // the log stays usable, so that retention can free space
			must(t, errors.Join(f.Truncate(6), f.Sync()))
			wantReadable(t, d, f, "oldnew")
		}
		if c.close && f.Close() == nil {
			t.Errorf("%+v: Close succeeded", c)
		}
		wantContent(t, d.cutPower().replay(), 0, "oldnew")
		d.setHook(nil)
		must(t, d.Stop())
		wantContent(t, d.cutPower().mem, 0, "oldnew")
	}
}

func TestWriteCacheStaysWithinItsPool(t *testing.T) {
	SetMemoryLimit(memory.MinLimit)
	defer SetMemoryLimit(0)
	d, before, data := newDisk(t), MemoryUsage(), strings.Repeat("x", fastAppend)
	must(t, d.Start(1<<30))
	f, appends := d.create(0), int(2*before.Size/fastAppend)
	for range appends {
		d.useCache()
		d.commit(f, data)
		if MemoryUsage().Used > max(before.Used, before.Size) {
			t.Fatalf("the cache has %d of %d bytes", MemoryUsage().Used, before.Size)
		}
	}
	must(t, f.Close())
	wantContent(t, d.cutPower().replay(), 0, strings.Repeat(data, appends))
}

// usedSpace returns the bytes of all files below path, except those of the journal.
func (d *disk) usedSpace(path string) (bytes int64) {
	info, err := d.mem.Stat(path)
	if err != nil || strings.Contains(path, "barnabas.journal.") {
		return 0
	} else if !info.IsDir {
		return info.Size
	}
	names, _ := d.mem.ReadDir(path)
	for _, name := range names {
		bytes += d.usedSpace(filepath.Join(path, name))
	}
	return bytes
}

// fillDisk keeps the files that usedSpace counts from growing in total.
func (d *disk) fillDisk() {
	capacity := d.usedSpace(root)
	d.setHook(func(op vfs.Op) error {
		resizes := (op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpTruncate) && !isJournal(op)
		if growth := op.Off + int64(op.Len) - d.usedSpace(op.Name); resizes && growth > 0 && d.usedSpace(root)+growth > capacity {
			return syscall.ENOSPC
		}
		return nil
	})
}

func TestCachedRecordsNeedNoFreeSpace(t *testing.T) {
	const partitions = 40
	data := strings.Repeat("x", fastAppend)
	for name, end := range map[string]func(*disk) error{
		"stop": (*disk).Stop,
		"kill": func(d *disk) error { d.Detach(); return d.Replay() },
	} {
		d := newDisk(t)
		must(t, d.Start(1<<30))
		for p := range partitions {
			f := d.create(p)
			defer f.Close()
			d.useCache()
			d.commit(f, data)
			wantContent(t, d.mem, p, "")
		}
		d.fillDisk()
		must(t, end(d))
		after := d.cutPower()
		for p := range partitions {
			wantContent(t, after.mem, p, data)
		}
		if used := d.usedSpace(root); used != partitions*fastAppend {
			t.Errorf("%s: %d bytes stay in use, want %d", name, used, partitions*fastAppend)
		}
	}
}

func TestFullDiskCachesNothing(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.useCache()
	d.fillDisk()
	if err := appendTo(f, "a"); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the append returned %v", err)
	}
}

func TestSegmentCanBeExtendedBeyondItsCachedBytes(t *testing.T) {
	for _, extend := range []func(vfs.File, int64) error{vfs.File.Truncate, vfs.File.Allocate} {
		d, f := cachedFile(t)
		must(t, extend(f, 7))
		wantReadable(t, d, f, "oldnew\x00")
		must(t, f.Sync())
		wantContent(t, d.cutPower().replay(), 0, "oldnew\x00")
	}
}

// The append is cached, and only then finds the journal full.
func TestCacheKeepsNothingThatHasNoEntry(t *testing.T) {
	d, f := cachedFile(t)
	d.useCache()
	d.tuner.sizes.Limit = 0
	must(t, appendTo(f, "+"))
	wantContent(t, d.mem, 0, "oldnew+")
}

func TestCacheOfAnEarlierMountIsIgnored(t *testing.T) {
	d, f := cachedFile(t)
	defer f.Close()
	d.useCache()
	must(t, appendTo(f, "uncommitted"))
	d.Detach()
	wantContent(t, d.replay(), 0, "oldnew")
}

func TestCutTailFreesThePagesBehindItsEnd(t *testing.T) {
	var cached cachedTail
	before := MemoryUsage().Used
	cached.add(make([]byte, 3*pageBytes), 0)
	defer cached.cut(0)
	cached.cut(pageBytes + 1)
	if used := MemoryUsage().Used - before; used != 2*pageBytes {
		t.Errorf("the tail holds %d bytes, want two pages", used)
	}
}

// Each of these promises that another handle, or the next process, finds the cached bytes.
func TestFailureToWriteTheCacheIsReturned(t *testing.T) {
	for name, event := range map[string]func(*disk) error{
		"open":          func(d *disk) error { _, err := d.Open(pathOf(0)); return err },
		"set the time":  func(d *disk) error { return d.SetModTime(pathOf(0), time.Now()) },
		"write through": func(d *disk) error { return d.Cache.WriteThrough(filepath.Dir(pathOf(0))) },
	} {
		d, f := cachedFile(t)
		d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
		err := event(d)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: got %v, want the disk's error", name, err)
		}
		d.setHook(nil)
		must(t, f.Close())
	}
}

func TestOnlyAFullDiskLetsAFileBeCreatedBeforeTheTailIsWritten(t *testing.T) {
	for fault, want := range map[error]error{syscall.ENOSPC: nil, syscall.EIO: syscall.EIO} {
		d, f := cachedFile(t)
		d.fail(pathOf(0), fault, vfs.OpWriteAt)
		_, err := d.Create(nextSegment)
		if !errors.Is(err, want) {
			t.Errorf("after %v: got %v, want %v", fault, err, want)
		}
		_ = f.Close()
	}
}

func TestAppendsBypassTheCacheFromAWriteThroughToTheNextFlush(t *testing.T) {
	d, f := cachedFile(t)
	defer f.Close()
	must(t, d.Cache.WriteThrough(filepath.Dir(pathOf(0))))
	d.commit(f, "1")
	wantContent(t, d.mem, 0, "oldnew1")
	must(t, d.Rotate())
	d.commit(f, "2")
	wantContent(t, d.mem, 0, "oldnew1")
}

func TestEveryRangeOfACachedSegmentIsReadable(t *testing.T) {
	const content = "oldnew"
	_, f := cachedFile(t)
	defer f.Close()
	for from := range len(content) + 1 {
		for to := from + 1; to <= len(content)+1; to++ {
			got := make([]byte, to-from)
			n, err := f.ReadAt(got, int64(from))
			var wantErr error
			if to > len(content) {
				wantErr = io.EOF
			}
			if err != wantErr || string(got[:n]) != content[from:min(to, len(content))] {
				t.Errorf("bytes %d to %d: read %q, %v", from, to, got[:n], err)
			}
		}
	}
}

func TestReadErrorIsNotHiddenByCachedBytes(t *testing.T) {
	d, f := cachedFile(t)
	defer f.Close()
	d.fail(pathOf(0), syscall.EIO, vfs.OpReadAt)
	n, err := f.ReadAt(make([]byte, len("oldnew")), 0)
	if n != 0 || !errors.Is(err, syscall.EIO) {
		t.Errorf("read %d bytes, %v", n, err)
	}
}

func TestOverwriteIsNotCached(t *testing.T) {
	d, f := cachedFile(t)
	must(t, d.Rotate())
	d.useCache()
	_, err := f.WriteAt([]byte("O"), 0)
	must(t, err)
	wantReadable(t, d, f, "Oldnew")
	must(t, f.Sync())
	wantContent(t, d.cutPower().replay(), 0, "Oldnew")
}

func TestAppendDuringAWriteOfTheTailStaysCached(t *testing.T) {
	d, f := cachedFile(t)
	defer f.Close()
	pages := strings.Repeat("x", 2*pageBytes)
	d.useCache()
	must(t, appendTo(f, pages))
	d.once(vfs.OpWriteAt, pathOf(0), func() { must(t, appendTo(f, "later")) })
	must(t, d.Cache.writeTailAt(pathOf(0)))
	wantContent(t, d.mem, 0, "oldnew"+pages)
	wantReadable(t, d, f, "oldnew"+pages+"later")
}

func TestLaterFlushDoesNotHideATailThatWasNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, cached := cachedFile(t)
		defer cached.Close()
		d.commit(d.create(1), "a")
		d.setHook(func(op vfs.Op) error {
			switch {
			case op.Kind == vfs.OpWriteAt && op.Name == pathOf(0):
				return syscall.ENOSPC
			case op.Kind == vfs.OpSync && op.Name == pathOf(1):
				d.hookMu.Unlock()
				defer d.hookMu.Lock()
				synctest.Wait() // the other flush ends first
			}
			return nil
		})
		err := d.persist([]*run{d.runOf(0), d.runOf(1)})
		d.setHook(nil)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("got %v, want the disk's error", err)
		}
	})
}
