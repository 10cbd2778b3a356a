package journal

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// withSavedEntries returns a disk that was replayed while the directory of partition 0 was at /away, and the
// path of the file with its entries.
func withSavedEntries(t *testing.T) (d *disk, saved string) {
	dir := filepath.Dir(pathOf(0))
	d = withOnlyCopy(t)
	d.move(dir, "/away")
	return d, d.replay().Unapplied.files.of(dir)[0].path
}

func TestPowerCutWhileEntriesAreSavedLosesNothing(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d := withOnlyCopy(t)
	d.move(dir, "/away")
	d.cutPowerAtEachOperation(func(after *disk) {
		after.move("/away", dir)
		must(t, after.replay().Unapplied.Reapply(dir))
		wantContent(t, after, 0, "only copy")
	})
	d.replay()
}

func TestUnpublishedFileIsIgnored(t *testing.T) {
	d, saved := withSavedEntries(t)
	d.move(saved, filepath.Join(root, unappliedPrefix+"1.tmp"))
	if d.cutPower().replay().Unapplied.Has(filepath.Dir(pathOf(0))) {
		t.Error("a temporary file counts as saved entries")
	}
}

// They would be applied to the next replica of that name.
func TestEntriesOfAReplicaThatIsDeletedMeanwhileAreNotSaved(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d := withOnlyCopy(t)
	must(t, d.mem.Remove(pathOf(0)))
	d.once(vfs.OpSync, unappliedPrefix, func() {
		err := RenameDeleted(d.Journal, dir, root+"/gone")
		if err != nil {
			t.Error(err)
		}
	})
	if d.replay().Unapplied.Has(dir) || d.count(unappliedPrefix) > 0 {
		t.Error("the entries were saved")
	}
}

func TestSavedFileIsRemovedOnlyIfAllItsEntriesWereApplied(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	for _, c := range []struct {
		name     string
		prepare  func(d *disk, saved string)
		wantKept int
	}{
		{"the directory is back", func(d *disk, _ string) { d.move("/away", dir) }, 0},
		{"the directory is still missing", func(*disk, string) {}, 1},
		{"the file becomes corrupt between its two passes", func(d *disk, saved string) {
			d.move("/away", dir)
			passes := 0
			d.setHook(func(op vfs.Op) error {
				if op.Kind == vfs.OpReadAt && op.Name == saved && op.Off == firstFrame {
					passes++
				}
				if passes == 2 {
					d.overwrite(saved, firstFrame+9, "\xff")
					d.hook = nil
				}
				return nil
			})
		}, 1},
	} {
		d, saved := withSavedEntries(t)
		c.prepare(d, saved)
		must(t, d.Unapplied.Reapply(dir))
		d.Unapplied.Retire(dir)
		after := d.cutPower()
		if after.count(retiredPrefix) != c.wantKept || after.count(unappliedPrefix) != 0 {
			t.Errorf("%s: %d files are retired, and %d in force",
				c.name, after.count(retiredPrefix), after.count(unappliedPrefix))
		}
	}
}

func TestTruncationKeepsEntriesThatDidNotFit(t *testing.T) {
	d, _ := withSavedEntries(t)
	must(t, d.create(0).Truncate(0))
	if !d.Unapplied.Has(filepath.Dir(pathOf(0))) {
		t.Error("the entries were retired before the partition had continued")
	}
}

func TestFailureToRetireAFileIsReportedUnlessItIsGone(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpRename, vfs.OpSyncDir} {
		for fault, wantReported := range map[error]bool{vfs.ErrNotExist: false, syscall.EIO: true} {
			d, _ := withSavedEntries(t)
			logged := d.captureLog()
			d.fail(root, fault, kind)
			d.Unapplied.Retire(filepath.Dir(pathOf(0)))
			if reported := strings.Contains(logged.String(), "level=ERROR"); reported != wantReported {
				t.Errorf("%v, %v: logged %q", kind, fault, logged)
			}
		}
	}
}

func TestSavedEntriesFollowTheirPartitionToAnotherLogDirectory(t *testing.T) {
	d, _ := withSavedEntries(t)
	other := New(d.Journal, "/other", slog.New(slog.DiscardHandler), func() bool { return false })
	must(t, errors.Join(vfs.EnsureDir(other, "/other"), other.Replay(), d.mem.Rename("/away", "/other/t-0")))
	must(t, other.Unapplied.Reapply("/other/t-0"))
	got, err := vfs.ReadFile(d.mem, "/other/t-0/0.log")
	if err != nil || string(got) != "only copy" {
		t.Errorf("the segment has %q, %v", got, err)
	}
}

func TestJournalIsKeptUntilTheSavedFileHasADurableName(t *testing.T) {
	d := withOnlyCopy(t)
	d.move(filepath.Dir(pathOf(0)), "/away")
	d.fail(root, syscall.EIO, vfs.OpSyncDir)
	d.replay()
	if d.count(fileNames[0]) != 1 || d.count(fileNames[1]) != 1 {
		t.Error("a journal file was removed")
	}
}

func TestSegmentOfAnUnmountedDirectoryDoesNotCountAsMissing(t *testing.T) {
	d := withOnlyCopy(t)
	d.once(vfs.OpOpenRW, pathOf(0), func() {
		err := errors.Join(d.mem.Rename(root, "/unmounted"), vfs.EnsureDir(d.mem, root))
		if err != nil {
			t.Error(err)
		}
	})
	err := d.Replay()
	if !errors.Is(err, vfs.ErrDisplaced) || d.count(unappliedPrefix) > 0 {
		t.Errorf("Replay returned %v, and saved %d files in the mount point", err, d.count(unappliedPrefix))
	}
}

// The saved entries continue those of a run that the replay could not write.
func TestReapplyRestoresTheSegmentFirst(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	source := newDisk(t)
	f := source.create(0)
	source.commit(f, "only copy")
	must(t, source.Rotate())
	source.commit(f, ", saved")
	source = source.cutPower()
	source.move(dir, "/away")
	saved := source.replay().Unapplied.files.of(dir)[0].path
	data, err := vfs.ReadFile(source.mem, saved)
	must(t, err)

	d := withOnlyCopy(t)
	must(t, vfs.WriteFileAtomic(d.mem, saved, data))
	d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
	err = d.replay().Unapplied.Reapply(dir)
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a full disk, Reapply returned %v", err)
	}
	d.setHook(nil)
	must(t, d.Unapplied.Reapply(dir))
	wantContent(t, d.cutPower().mem, 0, "only copy, saved")
}

// The directory was back when the log was first opened, and is gone again at the second time.
func TestSavedFileIsKeptUnlessTheLastReapplySucceeded(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d, saved := withSavedEntries(t)
	d.move("/away", dir)
	must(t, d.Unapplied.Reapply(dir))
	d.move(dir, "/away")
	d.fail(saved, syscall.EIO, vfs.OpOpen)
	err := d.Unapplied.Reapply(dir)
	d.Unapplied.Retire(dir)
	if !errors.Is(err, syscall.EIO) || d.count(retiredPrefix) != 1 {
		t.Errorf("got %v and %d kept files, want the disk's error and one file", err, d.count(retiredPrefix))
	}
}

// A commit acknowledges no entry that follows an unflushed change.
func TestEntriesThatWereNeverAcknowledgedAreNotSaved(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	must(t, errors.Join(f.Truncate(0), appendTo(f, "a")))
	d.commit(d.create(1), "commits the frame")
	d = d.cutPower()
	must(t, d.mem.Remove(pathOf(0)))
	if d.replay().Unapplied.Has(filepath.Dir(pathOf(0))) {
		t.Error("the entry was saved")
	}
}

func TestSavedEntriesConcernOnlyTheirPartition(t *testing.T) {
	d, _ := withSavedEntries(t)
	d.commit(d.create(1), "a")
	own, other := d.Unapplied.Has(filepath.Dir(pathOf(0))), d.Unapplied.Has(filepath.Dir(pathOf(1)))
	if !own || other {
		t.Errorf("their partition has saved entries: %t, and the other one: %t", own, other)
	}
}

func TestRetiredFileIsIgnored(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d, _ := withSavedEntries(t)
	d.Unapplied.Retire(dir)
	if d.cutPower().replay().Unapplied.Has(dir) {
		t.Error("a retired file counts as saved entries")
	}
}

func TestReapplyDoesNotUndoATruncation(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d, _ := withSavedEntries(t)
	d.move("/away", dir)
	must(t, d.Unapplied.Reapply(dir))
	f, err := d.OpenRW(pathOf(0))
	must(t, err)
	must(t, errors.Join(f.Truncate(4), f.Sync()))
	d = d.cutPower().replay()
	must(t, d.Unapplied.Reapply(dir))
	wantContent(t, d, 0, "only")
}

func TestOnlyAnAppendRetiresSavedEntries(t *testing.T) {
	dir := filepath.Dir(pathOf(0))
	d, _ := withSavedEntries(t)
	f := d.create(0)
	d.overwrite(pathOf(0), 0, "old")
	_, err := f.WriteAt([]byte("O"), 0)
	must(t, err)
	afterOverwrite := d.Unapplied.Has(dir)
	must(t, appendTo(f, "new"))
	if !afterOverwrite || d.Unapplied.Has(dir) {
		t.Errorf("in force after an overwrite: %t, and after an append: %t", afterOverwrite, d.Unapplied.Has(dir))
	}
}
