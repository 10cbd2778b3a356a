package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// withBacklog returns a disk whose journal has interleaved appends that no segment has synced, and
// the content of each segment.
func withBacklog(t *testing.T, partitions, appends, size int) (*disk, []string) {
	d := newDisk(t)
	must(t, d.Start(1<<30))
	var files []vfs.File
	for p := range partitions {
		files = append(files, d.create(p))
	}
	written := make([]strings.Builder, partitions)
	for i := range appends {
		for p, f := range files {
			data := strings.Repeat(fmt.Sprintf("%4d%6d", p, i), size/10)
			written[p].WriteString(data)
			must(t, appendTo(f, data))
		}
	}
	d.Commit()
	var contents []string
	for p := range written {
		contents = append(contents, written[p].String())
	}
	return d, contents
}

func wantContents(t *testing.T, fsys vfs.FS, contents []string) {
	t.Helper()
	for p, want := range contents {
		wantContent(t, fsys, p, want)
	}
}

func isJournal(op vfs.Op) bool { return strings.Contains(op.Name, "barnabas.journal.") }

func TestReplayReadsInOrderAndSyncsInSteps(t *testing.T) {
	const total, size, window = 40 << 20, 10_000, 10 << 20
	SetMemoryLimit(4 * window)
	defer SetMemoryLimit(0)
	for _, partitions := range []int{1, 200} {
		d, contents := withBacklog(t, partitions, total/size/partitions, size)
		d = d.cutPower()
		var next, read, written, mostBuffered int64
		var seeks, mostBytes, mostSegments int
		unsynced := map[string]int{}
		d.hook = func(op vfs.Op) error {
			switch {
			case op.Kind == vfs.OpReadAt && isJournal(op):
				if op.Off != next {
					seeks++
				}
				if op.Off == firstFrame { // a pass begins
					read = 0
				}
				next = op.Off + int64(op.Len)
				read += int64(op.Len)
			case op.Kind == vfs.OpWriteAt && !isJournal(op):
				mostBuffered = max(mostBuffered, read-written)
				written += int64(op.Len)
				unsynced[op.Name] += op.Len
				bytes := 0
				for _, n := range unsynced {
					bytes += n
				}
				mostBytes = max(mostBytes, bytes)
				mostSegments = max(mostSegments, len(unsynced))
			case op.Kind == vfs.OpSync:
				delete(unsynced, op.Name)
			}
			return nil
		}
		wantContents(t, d.replay().cutPower().mem, contents)
		if seeks > 30 || mostBuffered > window+5<<20 {
			t.Errorf("%d partitions: %d seeks in the journal, and %d bytes in memory", partitions, seeks, mostBuffered)
		}
		if mostBytes > 16<<20 || mostSegments > 32 {
			t.Errorf("%d partitions: up to %d bytes and %d segments awaited a sync", partitions, mostBytes, mostSegments)
		}
	}
}

func TestEmptySegmentsShareVolumeSyncsAfterAllOthers(t *testing.T) {
	const partitions, nonEmpty = 300, 40
	crashed, contents := withBacklog(t, partitions, 2, 100)
	for _, hasVolumeSync := range []bool{true, false} {
		d := crashed.cutPower()
		unsynced := map[string]bool{}
		for p := range nonEmpty { // as a kill leaves them in the page cache
			f, err := d.mem.OpenRW(pathOf(p))
			must(t, err)
			must(t, errors.Join(appendTo(f, contents[p]), f.Close()))
			unsynced[pathOf(p)] = true
		}
		d.hook = func(op vfs.Op) error {
			if op.Kind == vfs.OpWriteAt && !isJournal(op) {
				unsynced[op.Name] = true
			} else if op.Kind == vfs.OpSync {
				delete(unsynced, op.Name)
			}
			return nil
		}
		var covered []int
		syncVolume := d.syncVolume
		d.syncVolume = func() bool {
			covered = append(covered, len(unsynced))
			return hasVolumeSync && syncVolume()
		}
		wantContents(t, d.replay().cutPower().mem, contents)
		if want := []int{128, 128, 4}; !slices.Equal(covered, want) {
			t.Errorf("the volume syncs covered %v segments, want %v", covered, want)
		}
	}
}

// As after a disk stall, all operations fail from some point on.
func TestInterruptedReplayFailsAndStartsAgain(t *testing.T) {
	crashed, contents := withBacklog(t, 3, 2, 100)
	for allowed, interrupted := 0, true; interrupted; allowed++ {
		d, operations := crashed.cutPower(), 0
		interrupted = false
		d.hook = func(op vfs.Op) error {
			operations++
			if operations <= allowed || op.Kind == vfs.OpClose {
				return nil
			}
			interrupted = true
			return syscall.ETIMEDOUT
		}
		if err := d.Replay(); interrupted != (err != nil) {
			t.Fatalf("after %d operations: interrupted = %t, but Replay returned %v", allowed, interrupted, err)
		}
		d.hook = nil
		wantContents(t, d.replay().cutPower().mem, contents)
	}
}

func TestUnwritableSegmentsCostNoFurtherPasses(t *testing.T) {
	const partitions, size = 20, 10_000
	d, contents := withBacklog(t, partitions, 1, size)
	d = d.cutPower()
	full, read := true, 0
	d.hook = func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && isJournal(op) {
			read += op.Len
		}
		if full && op.Kind == vfs.OpWriteAt && !isJournal(op) {
			return syscall.ENOSPC
		}
		return nil
	}
	d.replay()
	read = 0
	for p := range partitions {
		if _, err := d.Stat(pathOf(p)); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("partition %d: %v", p, err)
		}
	}
	full = false
	wantContents(t, d, contents)
	if read > 3*partitions*size {
		t.Errorf("read %d bytes of a journal with %d", read, partitions*size)
	}
}

func TestRunOfSeveralStepsIsSavedAsOneFile(t *testing.T) {
	d, contents := withBacklog(t, 1, 100, 100_000)
	d = d.cutPower()
	dir := filepath.Dir(pathOf(0))
	must(t, errors.Join(d.mem.Rename(dir, "/away"), d.mem.SyncDir("/")))
	d = d.replay().cutPower()
	if n := d.count("journal"); n != 1 {
		t.Errorf("there are %d files", n)
	}
	must(t, errors.Join(d.mem.Rename("/away", dir), d.replay().Unapplied.Reapply(dir)))
	wantContents(t, d.mem, contents)
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestOverlayHoldsOnlyWhatTheOpenSegmentLacks(t *testing.T) {
	killed, _ := withBacklog(t, 1, 160, 100_000)
	cut, _ := withBacklog(t, 40, 4, 100_000)
	for _, mem := range []*vfs.Mem{killed.mem, cut.cutPower().mem} {
		fsys, before := Overlay(mem), liveHeap()
		f, err := fsys.Open(pathOf(0))
		must(t, err)
		if used := liveHeap() - before; used > 4<<20 {
			t.Errorf("the overlay holds %d bytes", used)
		}
		must(t, f.Close())
		runtime.KeepAlive(fsys)
	}
}

func TestOverlayShowsEveryGroupOfSegments(t *testing.T) {
	d, contents := withBacklog(t, 3, 100_000, 10)
	wantContents(t, Overlay(d.cutPower().mem), contents)
}

func TestOverlayIgnoresAJournalThatARunningBrokerReuses(t *testing.T) {
	d, contents := withBacklog(t, 3, 1, 100)
	fsys := Overlay(d.mem)
	wantContent(t, fsys, 0, contents[0])
	other := d.create(3)
	for range 2 {
		must(t, d.Rotate())
		d.commit(other, strings.Repeat("x", 1000))
	}
	wantContent(t, fsys, 1, contents[1])
	must(t, d.Stop())
	wantContent(t, fsys, 2, contents[2])
}

func TestOverlayIgnoresAJournalThatARunningBrokerRemoves(t *testing.T) {
	d, contents := withBacklog(t, 2, 1, 100)
	fsys := Overlay(d.mem)
	wantContent(t, fsys, 0, contents[0])
	must(t, d.Stop())
	wantContent(t, fsys, 1, contents[1])
}

func TestOverlayEndsWithTheLastEntry(t *testing.T) {
	f, err := Overlay(withOnlyCopy(t).mem).Open(pathOf(0))
	must(t, err)
	got := make([]byte, 100)
	n, err := f.ReadAt(got, 5)
	if err != io.EOF || string(got[:n]) != "copy" {
		t.Errorf("read %q, %v", got[:n], err)
	}
}

func TestSecondReplayLeavesARunningJournalAlone(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	d.replay()
	must(t, appendTo(f, "b"))
	if !Covers(f) {
		t.Error("the journal has stopped")
	}
}

func TestReplayFailsIfTheEntriesCannotBeReadAgain(t *testing.T) {
	d := withOnlyCopy(t)
	d.setHook(func(op vfs.Op) error {
		_, counted, _ := d.ReplayProgress()
		if counted > 0 && op.Kind == vfs.OpReadAt && op.Off == firstFrame {
			return syscall.EIO
		}
		return nil
	})
	err := d.Replay()
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("Replay returned %v, want the disk's error", err)
	}
	d.setHook(nil)
	wantContent(t, d.replay().cutPower().mem, 0, "only copy")
}
