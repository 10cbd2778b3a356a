package journal

import (
	"errors"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// runOf returns the run of a partition's segment.
func (d *disk) runOf(partition int) *run {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.runs.find(filepath.Dir(pathOf(partition)), pathOf(partition))
}

// Each change leaves the segment empty. A replay of its old entries would fill it again.
func TestEveryChangeButAnAppendRevokesTheRun(t *testing.T) {
	path, dir := pathOf(0), filepath.Dir(pathOf(0))
	// These two act behind the journal's back, so that only the change under test can revoke the run.
	createEmpty := func(d *disk, path string) error {
		return errors.Join(vfs.EnsureDir(d.mem, filepath.Dir(path)), vfs.WriteFileAtomic(d.mem, path, nil))
	}
	recreate := func(d *disk, err error) error { return errors.Join(err, createEmpty(d, path)) }
	for name, change := range map[string]func(*disk) error{
		"create":           func(d *disk) error { _, err := d.Create(path); return recreate(d, err) },
		"reopen":           func(d *disk) error { _, err := d.OpenRW(path); return recreate(d, err) },
		"remove":           func(d *disk) error { return recreate(d, d.Remove(path)) },
		"rename":           func(d *disk) error { return recreate(d, d.Rename(path, path+".deleted")) },
		"rename directory": func(d *disk) error { return recreate(d, d.Rename(dir, root+"/gone")) },
		"delete":           func(d *disk) error { return recreate(d, RenameDeleted(d.Journal, dir, root+"/gone")) },
		"replace": func(d *disk) error {
			return errors.Join(createEmpty(d, path+".swap"), d.Rename(path+".swap", path), d.SyncDir(dir))
		},
		"take the name of a deleted directory": func(d *disk) error {
			err := errors.Join(vfs.RemoveAll(d.mem, dir), createEmpty(d, pathOf(1)))
			return errors.Join(err, RenameDeleted(d.Journal, filepath.Dir(pathOf(1)), dir), d.SyncDir(root))
		},
		"delete through another directory's journal": func(d *disk) error {
			outer := New(d.Journal, "/other", slog.New(slog.DiscardHandler), func() bool { return false })
			return recreate(d, RenameDeleted(outer, dir, root+"/gone"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			d.commit(d.create(0), "old")
			must(t, change(d))
			wantContent(t, d.cutPower().replay(), 0, "")
		})
	}
}

func TestOverwriteRevokesTheRun(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "old")
	_, err := f.WriteAt([]byte("D"), 2)
	must(t, errors.Join(err, f.Sync()))
	wantContent(t, d.cutPower().replay(), 0, "olD")
}

func TestJournalOfTheWorkingDirectoryRevokesRuns(t *testing.T) {
	const path = "t-0/0.log"
	mem := vfs.NewMem(nil)
	j := New(mem, ".", slog.New(slog.DiscardHandler), func() bool { return false })
	must(t, errors.Join(vfs.EnsureDir(j, "t-0"), j.Replay(), j.Start(1<<20)))
	f, err := j.Create(path)
	must(t, err)
	must(t, errors.Join(appendTo(f, "truncated"), f.Sync(), f.Truncate(0)))
	stored, err := load(".", fileNames[:], mem.Open)
	must(t, err)
	if stored.lastFrame == 0 || len(stored.runs) > 0 {
		t.Errorf("the journal has %d frames, and %d runs in force", stored.lastFrame, len(stored.runs))
	}
}

func TestRunThatIsBeingRevokedTakesNoEntries(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	Abandon(f)
	must(t, appendTo(f, "b"))
	if Covers(f) {
		t.Error("a commit would acknowledge an entry that no replay applies")
	}
}

// A release looks up its runs, and a Stop drops them before they are revoked.
func TestDroppedRunNeedsNoRevocation(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	r := d.runOf(0)
	must(t, d.Stop())
	d.mu.Lock()
	defer d.mu.Unlock()
	d.revokeLocked(r)
	if r.isRevoked() {
		t.Errorf("the release would wait for frame %d of a journal without files", r.revokedIn)
	}
}

func TestOnlyTheHandleThatBeganARunUsesIt(t *testing.T) {
	open := func() (d *disk, other vfs.File) {
		d = newDisk(t)
		owner := d.create(0)
		other, err := d.OpenRW(pathOf(0))
		must(t, err)
		must(t, other.Sync())
		d.commit(owner, "a")
		return d, other
	}
	d, other := open()
	d.commit(other, "b")
	wantContent(t, d.cutPower().mem, 0, "ab")

	d, other = open()
	must(t, other.Close())
	d.commit(d.create(1), "would carry a revocation")
	wantContent(t, d.cutPower().replay(), 0, "a")
}

// The newer file revokes a run whose entries are in the older one.
func TestStopRemovesTheRevocationsLast(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "truncated")
	_, err := d.switchFiles()
	must(t, errors.Join(err, f.Truncate(0), f.Sync()))
	d.cutPowerAtEachOperation(func(after *disk) { wantContent(t, after.replay(), 0, "") })
	must(t, d.Stop())
}

// A rotation may forget only the runs that have no entry in the other file.
func TestRunThatGrowsDuringARotationIsStillRevoked(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	full, err := d.switchFiles()
	must(t, err)
	d.commit(f, "b")
	must(t, errors.Join(d.reclaim(full, full.runs), f.Truncate(1), f.Sync()))
	wantContent(t, d.cutPower().replay(), 0, "a")
}

func TestSegmentThatCannotBeFlushedIsNotChanged(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "acknowledged")
	d.fail(pathOf(0), syscall.EIO, vfs.OpSync)
	truncateErr := f.Truncate(3)
	renameErr := d.Rename(pathOf(0), pathOf(0)+".moved")
	if !errors.Is(truncateErr, syscall.EIO) || !errors.Is(renameErr, syscall.EIO) {
		t.Errorf("Truncate returned %v and Rename %v, want the disk's error", truncateErr, renameErr)
	}
	wantContent(t, d.cutPower().replay(), 0, "acknowledged")
}

func TestRenameDeletedWorksWithoutAJournal(t *testing.T) {
	mem := vfs.NewMem(nil)
	must(t, errors.Join(vfs.EnsureDir(mem, "/t-0"), RenameDeleted(mem, "/t-0", "/gone")))
	_, err := mem.Stat("/gone")
	must(t, err)
}

// Neither the revocation nor the removal of the journal can be written.
func TestSegmentIsNotChangedWhileItsRunIsInForce(t *testing.T) {
	path, dir := pathOf(0), filepath.Dir(pathOf(0))
	for name, change := range map[string]func(*disk, vfs.File) error{
		"truncate":  func(_ *disk, f vfs.File) error { return f.Truncate(3) },
		"overwrite": func(_ *disk, f vfs.File) error { _, err := f.WriteAt([]byte("A"), 0); return err },
		"create":    func(d *disk, _ vfs.File) error { _, err := d.Create(path); return err },
		"reopen":    func(d *disk, _ vfs.File) error { _, err := d.OpenRW(path); return err },
		"remove":    func(d *disk, _ vfs.File) error { return d.Remove(path) },
		"replace":   func(d *disk, _ vfs.File) error { return d.Rename(pathOf(1), path) },
		"replace the directory": func(d *disk, _ vfs.File) error {
			return RenameDeleted(d.Journal, filepath.Dir(pathOf(1)), dir)
		},
	} {
		d := newDisk(t)
		f := d.create(0)
		d.create(1)
		d.commit(f, "acknowledged")
		d.fail("journal", syscall.EIO, vfs.OpWriteAt, vfs.OpRemove)
		err := change(d, f)
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: got %v, want the journal's error", name, err)
		}
		wantContent(t, d.mem, 0, "acknowledged")
	}
}

// A rotation has restored the segment, whose run stays because it has grown meanwhile.
func TestSegmentIsRestoredOnce(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	full, err := d.switchFiles()
	must(t, err)
	d.commit(f, "b")
	d.failSegment(f)
	must(t, d.reclaim(full, full.runs))
	wantContent(t, d.cutPower().mem, 0, "ab")
	writes := d.operationsOf(vfs.OpWriteAt, func() { must(t, d.Stop()) })
	if writes != 0 {
		t.Errorf("Stop made %d writes", writes)
	}
}

func TestRestoreIncludesTheOpenFrame(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	must(t, appendTo(f, "uncommitted"))
	d.failSegment(f)
	must(t, d.Stop())
	wantContent(t, d.cutPower().mem, 0, "uncommitted")
}
