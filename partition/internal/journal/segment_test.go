package journal

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestOnlySegmentsOfTheLogDirectoryAreJournaled(t *testing.T) {
	for _, path := range []string{"/other/t-0/0.log", root + "/0.log", root + "/t-0/0.index"} {
		d := newDisk(t)
		must(t, vfs.EnsureDir(d, filepath.Dir(path)))
		f, err := d.Create(path)
		must(t, err)
		must(t, errors.Join(f.Sync(), d.SyncDir(filepath.Dir(path)), appendTo(f, "a")))
		if Covers(f) || !OnVolume(f) {
			t.Errorf("%s: Covers is %t, and OnVolume is %t", path, Covers(f), OnVolume(f))
		}
		must(t, f.Sync())
		got, err := vfs.ReadFile(d.cutPower().mem, path)
		if err != nil || string(got) != "a" {
			t.Errorf("%s has %q, %v", path, got, err)
		}
	}
}

func TestOnVolumeIsFalseIfASyncfsMayMissTheSegment(t *testing.T) {
	d := newDisk(t)
	linked := filepath.Dir(pathOf(1))
	must(t, errors.Join(vfs.EnsureDir(d, linked), d.mem.Mount(linked)))
	healthy, elsewhere, failed := d.create(0), d.create(1), d.create(2)
	d.commit(failed, "a")
	d.failSegment(failed)
	if !OnVolume(healthy) || OnVolume(elsewhere) || OnVolume(failed) {
		t.Errorf("healthy: %t, on another volume: %t, failed: %t",
			OnVolume(healthy), OnVolume(elsewhere), OnVolume(failed))
	}
}

func TestFailedVolumeSyncCoversNothing(t *testing.T) {
	d := newDisk(t)
	d.syncVolume = func() bool { return false }
	f, large := d.create(0), strings.Repeat("x", fastAppend+1)
	must(t, appendTo(f, large))
	synced := d.SyncVolume()
	if synced {
		t.Error("SyncVolume succeeded")
	}
	must(t, f.Sync())
	wantContent(t, d.cutPower().mem, 0, large)
}

func TestSyncDoesNotCoverAnAppendThatOverlapsIt(t *testing.T) {
	large := strings.Repeat("x", fastAppend+1)
	for name, sync := range map[string]func(*disk, vfs.File) bool{
		"flush":  func(_ *disk, f vfs.File) bool { return f.Sync() == nil },
		"syncfs": func(d *disk, _ vfs.File) bool { return d.SyncVolume() },
	} {
		d := newDisk(t)
		f := d.create(0)
		must(t, appendTo(f, large))
		d.once(vfs.OpStat, root, func() { must(t, appendTo(f, large)) }) // both check a path after the sync
		synced := sync(d, f)
		if !synced {
			t.Fatalf("the %s failed", name)
		}
		must(t, f.Sync())
		wantContent(t, d.cutPower().mem, 0, large+large)
	}
}

func TestCommitDoesNotCoverBytesThatBypassedTheJournal(t *testing.T) {
	d := newDisk(t)
	f, large := d.create(0), strings.Repeat("x", fastAppend+1)
	d.commit(f, "a")
	must(t, appendTo(f, large))
	d.commit(f, "b")
	wantContent(t, d.cutPower().replay(), 0, "a"+large+"b")
}

// A restore that begins meanwhile may miss the entry.
func TestSyncFailsIfTheSegmentFailsDuringTheCommit(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	must(t, appendTo(f, "a"))
	d.once(vfs.OpSync, fileNames[0], func() { d.failSegment(f) })
	err := f.Sync()
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("Sync returned %v, want the segment's error", err)
	}
}

func TestFailedJournalCoversNothing(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	must(t, appendTo(f, "a"))
	d.fail("journal", syscall.EIO, vfs.OpSync)
	first := d.Commit()
	d.setHook(nil)
	covered := Covers(f)
	second := d.Commit()
	if first || covered || second {
		t.Errorf("the first commit: %t, covered: %t, the second commit: %t", first, covered, second)
	}
}

func TestAppendsBypassAFullJournal(t *testing.T) {
	const limit = 16 * blockSize
	d := newDisk(t)
	must(t, d.Start(limit))
	f := d.create(0)
	for range 32 {
		d.commit(f, "a")
	}
	if want := int64(limit + limit/4 + blockSize); d.active.end != want {
		t.Errorf("the journal ends at %d, want %d", d.active.end, want)
	}
	wantContent(t, d.cutPower().mem, 0, strings.Repeat("a", 32))
}

func TestOnlyAFullLogStopsTheJournal(t *testing.T) {
	for _, c := range []struct {
		path      string
		err       error
		wantFiles int
	}{
		{pathOf(0), syscall.ENOSPC, 0},
		{pathOf(0), syscall.EDQUOT, 0},
		{pathOf(0), syscall.EIO, 2},
		{"/other/t-0/0.log", syscall.ENOSPC, 2},
	} {
		d := newDisk(t)
		d.fail(c.path, c.err, vfs.OpCreate)
		_, err := d.Create(c.path)
		if !errors.Is(err, c.err) || d.count("journal") != c.wantFiles {
			t.Errorf("%+v: Create returned %v, and left %d journal files", c, err, d.count("journal"))
		}
	}
}

func TestWriteThatLeavesAHoleIsFlushed(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	_, err := f.WriteAt([]byte("b"), 2)
	must(t, errors.Join(err, f.Sync()))
	wantContent(t, d.cutPower().replay(), 0, "a\x00b")
}

func TestFailedSegmentIsNotCovered(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	must(t, appendTo(f, "a"))
	d.failSegment(f)
	if Covers(f) {
		t.Error("a commit would acknowledge an append to a failed segment")
	}
}

func TestAbandonedSegmentIsClosedWithoutAFlush(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	Abandon(f)
	syncs := d.operationsOf(vfs.OpSync, func() { must(t, f.Close()) })
	if syncs != 0 {
		t.Errorf("%d syncs", syncs)
	}
}
