package journal

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// replaceByCopy gives a file a new identity behind the journal's back.
func (d *disk) replaceByCopy(path string) error {
	data, err := vfs.ReadFile(d.mem, path)
	return errors.Join(err, vfs.WriteFileAtomic(d.mem, path, data))
}

func TestSegmentOnAnotherVolumeIsSyncedItself(t *testing.T) {
	d := newDisk(t)
	linked := filepath.Dir(pathOf(0))
	must(t, errors.Join(vfs.EnsureDir(d, linked), d.mem.Mount(linked)))
	f := d.create(0)
	d.commit(f, "a")
	for p := range VolumeSyncThreshold {
		d.commit(d.create(p+1), "a")
	}
	wantContent(t, d.cutPower().replay().cutPower().mem, 0, "a")
	must(t, d.Checkpoint())
	wantContent(t, d.cutPower().mem, 0, "a")
	large := strings.Repeat("x", fastAppend+1)
	must(t, appendTo(f, large))
	d.SyncVolume()
	must(t, f.Sync())
	wantContent(t, d.cutPower().mem, 0, "a"+large)
}

func TestJournalFileChangesWhileInUse(t *testing.T) {
	path := filepath.Join(root, fileNames[0])
	for name, change := range map[string]func(*disk) error{
		"removed":   func(d *disk) error { return d.mem.Remove(path) },
		"moved":     func(d *disk) error { return d.mem.Rename(path, "/elsewhere") },
		"replaced":  func(d *disk) error { return d.replaceByCopy(path) },
		"truncated": func(d *disk) error { return vfs.WriteTail(d.mem, path, 0, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, next := range []string{"b", ""} {
				d := newDisk(t)
				f := d.create(0)
				d.commit(f, "a")
				must(t, errors.Join(change(d), d.mem.SyncDir(root)))
				if next == "" {
					d.CheckFiles()
				} else {
					d.commit(f, next)
				}
				wantContent(t, d.cutPower().replay(), 0, "a"+next)
			}
		})
	}
}

func TestSegmentIsReplacedWhileInUse(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	must(t, d.replaceByCopy(pathOf(0)))
	d.commit(f, "b")
	must(t, d.Checkpoint())
	wantContent(t, d.cutPower().replay(), 0, "ab")
	if err := appendTo(f, "c"); !errors.Is(err, vfs.ErrDisplaced) {
		t.Errorf("an append to the replaced file returned %v", err)
	}
}

func TestDetachedJournalRefusesChanges(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	must(t, appendTo(f, "uncommitted"))
	d.Detach()
	if d.Commit() || f.Sync() == nil || f.Truncate(0) == nil || d.Remove(pathOf(0)) == nil || d.Stop() == nil {
		t.Fatal("an operation succeeded")
	}
	wantContent(t, d.cutPower().replay(), 0, "a")
	if d.replay(); appendTo(f, "b") == nil || OnVolume(f) {
		t.Error("a handle of the earlier mount is usable")
	}
}

// Saved entries wait for their directory through restarts, until the partition continues without them.
func TestUnappliedEntriesWaitForTheirSegment(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	for continued, want := range map[bool]string{false: "flushed, journaled", true: "flushed"} {
		d := newDisk(t)
		f := d.create(0)
		d.commit(f, "flushed")
		must(t, d.Checkpoint())
		d.commit(f, ", journaled")
		d = d.cutPower()
		must(t, errors.Join(d.mem.Rename(dir, "/away"), d.mem.SyncDir("/")))
		if f = d.replay().create(0); continued {
			d.commit(f, "new")
		}
		d = d.cutPower()
		must(t, errors.Join(vfs.RemoveAll(d.mem, dir), d.mem.Rename("/away", dir), d.mem.SyncDir(root), d.replay().Reapply(dir)))
		wantContent(t, d.cutPower().mem, 0, want)

		f, err := d.OpenRW(pathOf(0))
		must(t, err)
		must(t, errors.Join(f.Truncate(int64(len("flushed"))), f.Sync()))
		d = d.cutPower().replay()
		must(t, d.Reapply(dir))
		wantContent(t, d, 0, "flushed")
		if kept := d.count(setAsideSuffix) > 0; kept != continued {
			t.Errorf("continued %t: entries kept = %t", continued, kept)
		}
	}
}

func TestDeletionNeedsNoSpaceForAReplay(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "waits for space")
	d.commit(d.create(1), "deleted")
	d = d.cutPower()
	d.fail("", syscall.ENOSPC, vfs.OpWriteAt)
	must(t, errors.Join(RenameDeleted(d.replay().Journal, filepath.Dir(pathOf(1)), root+"/gone"), vfs.RemoveAll(d, root+"/gone")))
	d.hook = nil
	d.create(1)
	d = d.cutPower().replay()
	wantContent(t, d, 0, "waits for space")
	wantContent(t, d, 1, "")
}

// A restarted process reads a revocation from the page cache, and truncates on the strength of it.
func TestRevocationIsDurableAfterFailedSync(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "truncated")
	d.commit(d.create(1), "keeps the journal from being removed")
	must(t, f.Close())
	if d.fail("", syscall.EIO, vfs.OpSync); d.Remove(pathOf(0)) == nil {
		t.Fatal("the revocation succeeded")
	}
	d = attach(t, d.mem)
	d.fail(pathOf(1), syscall.EIO, vfs.OpSync)
	d.replay().create(0)
	wantContent(t, d.cutPower().replay(), 0, "")
}
