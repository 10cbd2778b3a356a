package journal

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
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
	must(t, d.Rotate())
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
	must(t, d.Rotate())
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
	d.replay()
	if appendTo(f, "b") == nil || OnVolume(f) {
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
		must(t, d.Rotate())
		d.commit(f, ", journaled")
		d = d.cutPower()
		must(t, errors.Join(d.mem.Rename(dir, "/away"), d.mem.SyncDir("/")))
		f = d.replay().create(0)
		if continued {
			d.commit(f, "new")
		}
		d = d.cutPower()
		must(t, errors.Join(vfs.RemoveAll(d.mem, dir), d.mem.Rename("/away", dir), d.mem.SyncDir(root), d.replay().Unapplied.Reapply(dir)))
		wantContent(t, d.cutPower().mem, 0, want)

		f, err := d.OpenRW(pathOf(0))
		must(t, err)
		must(t, errors.Join(f.Truncate(int64(len("flushed"))), f.Sync()))
		d = d.cutPower().replay()
		must(t, d.Unapplied.Reapply(dir))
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
	d.fail("", syscall.EIO, vfs.OpSync)
	if d.Remove(pathOf(0)) == nil {
		t.Fatal("the revocation succeeded")
	}
	d = attach(t, d.mem)
	d.fail(pathOf(1), syscall.EIO, vfs.OpSync)
	d.replay().create(0)
	wantContent(t, d.cutPower().replay(), 0, "")
}

// replaceDir puts another log directory in the place of the present one. Its journal awaits a replay, and
// has the only copy of partition 0.
func (d *disk) replaceDir() {
	must(d.t, errors.Join(d.mem.Rename(root, "/unmounted"), vfs.EnsureDir(d.mem, filepath.Dir(pathOf(0)))))
	other := withOnlyCopy(d.t)
	for _, path := range []string{journalPath(0), journalPath(1), pathOf(0)} {
		data, err := vfs.ReadFile(other.mem, path)
		must(d.t, errors.Join(err, vfs.WriteFileAtomic(d.mem, path, data)))
	}
}

func TestRemountedNeedsADirectoryThatWasNotReplayed(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*disk)
		want   bool
	}{
		{"unchanged", func(*disk) {}, false},
		{"replaced", (*disk).replaceDir, true},
		{"detached", (*disk).Detach, true},
		{"missing", func(d *disk) { must(t, d.mem.Rename(root, "/unmounted")) }, false},
	} {
		d := newDisk(t)
		c.change(d)
		if got := d.Remounted(); got != c.want {
			t.Errorf("%s: Remounted is %t", c.name, got)
		}
	}
}

func TestDirectoryThatTookTheJournalsPlaceIsLeftAlone(t *testing.T) {
	for name, succeeds := range map[string]func(*disk) bool{
		"syncfs": (*disk).SyncVolume,
		"stop":   func(d *disk) bool { return d.Stop() == nil },
		"start":  func(d *disk) bool { return d.Start(1<<20) == nil },
	} {
		for _, state := range []string{"stopped", "empty", "in use"} {
			d := newDisk(t)
			switch {
			case state == "in use":
				d.commit(d.create(0), "of the directory that is gone")
			case state == "stopped" && name != "stop":
				must(t, d.Stop())
			}
			d.replaceDir()
			succeeded := succeeds(d)
			if succeeded {
				t.Errorf("%s, %s: it succeeded", name, state)
			}
			wantContent(t, d.cutPower().replay(), 0, "only copy")
		}
	}
}

func TestAppendThatOverlapsARemountIsNotJournaled(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	d.once(vfs.OpWriteAt, pathOf(0), func() {
		d.Detach()
		must(t, d.replay().Start(1<<20))
	})
	must(t, appendTo(f, "b"))
	d.commit(d.create(1), "of the new mount")
	wantContent(t, d.cutPower().replay(), 0, "a")
}

// A revocation takes two frames.
func TestDetachEndsACommitAfterItsPresentFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		f := d.create(0)
		d.commit(f, "a")
		active, before := d.active, d.active.end
		d.once(vfs.OpWriteAt, fileNames[0], func() {
			go d.Detach()
			synctest.Wait()
		})
		err := f.Truncate(0)
		synctest.Wait()
		if frames := (active.end - before) / blockSize; !errors.Is(err, errDetached) || frames != 1 {
			t.Errorf("Truncate returned %v after %d frames", err, frames)
		}
	})
}

func TestCheckFilesLooksOnlyAtAJournalThatRecordsDependOn(t *testing.T) {
	d := newDisk(t)
	wantChecks := func(when string, want int) {
		t.Helper()
		got := d.operationsOf(vfs.OpStat, d.CheckFiles)
		if got != want {
			t.Errorf("%s: %d checks, want %d", when, got, want)
		}
	}
	wantChecks("without runs", 0)
	f := d.create(0)
	d.commit(f, "a")
	wantChecks("with a run", 1)
	d.maintaining.Lock()
	wantChecks("during a rotation", 0)
	d.maintaining.Unlock()
	d.fail("journal", syscall.EIO, vfs.OpSync)
	d.commit(f, "b")
	wantChecks("after a failure, which Maintain handles", 0)
}

// The directory has a closed segment, whose revocation is queued, and an open one. Another log directory is
// mounted and replayed while the open one is being flushed. Its frames have other numbers.
func TestReleaseThatOverlapsARemountCommitsNothing(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d := newDisk(t)
	closed := d.create(0)
	for range 10 {
		d.commit(closed, "a")
	}
	open, err := d.Create(dir + "/1.log")
	must(t, err)
	d.commit(open, "b")
	d.commit(open, "c")
	must(t, closed.Close())
	d.once(vfs.OpSync, open.Name(), func() {
		d.Detach()
		d.replaceDir()
		err := d.Replay()
		if err != nil {
			t.Error(err)
		}
	})
	err = d.Rename(dir, root+"/moved")
	if !errors.Is(err, errDetached) {
		t.Errorf("Rename returned %v", err)
	}
	wantContent(t, d, 0, "only copy")
}

func TestDeletionThroughAnotherDirectorysJournalNeedsNoSpace(t *testing.T) {
	d := withOnlyCopy(t)
	d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
	outer := New(d.replay().Journal, "/other", d.logger, func() bool { return false })
	must(t, RenameDeleted(outer, filepath.Dir(pathOf(0)), root+"/gone"))
}
