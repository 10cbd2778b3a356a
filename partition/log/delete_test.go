package log

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestStartRemovesOnlyUnfinishedDirectories(t *testing.T) {
	for name, want := range map[string]bool{
		"t-0":                   false,
		"t-0.id" + straySuffix:  false,
		KeptPath("t-0", "id"):   false,
		"t-0.id" + deleteSuffix: true,
		"t-0.id" + movingSuffix: true,
	} {
		wantEqual(t, name, IsUnfinished(name), want)
	}
}

func TestOnlyADirectoryWithoutFilesIsBlank(t *testing.T) {
	for file, want := range map[string]bool{"": true, metadataFile + ".tmp": true, metadataFile: false} {
		disk := vfs.NewMem(nil)
		must(t, vfs.EnsureDir(disk, logDir))
		if file != "" {
			must(t, writeUnsynced(disk, logDir+"/"+file, nil))
		}
		wantEqual(t, "with file "+file, IsBlank(disk, logDir), want)
	}
	wantEqual(t, "an unreadable directory", IsBlank(vfs.NewMem(nil), logDir), false)
}

func TestKeptLogIsDeletedOnlyOnceDiscarded(t *testing.T) {
	f := newFixture(t, 1)
	kept := KeptPath(logDir, "id")
	must(t, errors.Join(f.Close(), f.disk.Rename(logDir, kept)))
	removed, err := FinishDeletes(f.disk, "data")
	must(t, err)
	wantPrinted(t, "removed while kept", removed, "[]")
	must(t, Discard(f.disk, kept, "id"))
	removed, err = FinishDeletes(f.disk, "data")
	must(t, err)
	wantPrinted(t, "removed", removed, fmt.Sprintf("[{t-0.id-delete %d}]", f.position(1)))
}

func TestDeletedSegmentsAreKeptUntilTheirRemoval(t *testing.T) {
	f := newFixture(t, 1, 1, 1)
	f.reopen(Config{KeepsDeleted: true})
	must(t, f.Retention().SetLogStart(2, now))
	must(t, f.Retention().RemoveDeleted(1))
	kept, err := offsetsOf(f.disk, logDir, deletedSuffix)
	must(t, err)
	wantPrinted(t, "kept", kept, "[1]")
}

func TestOffsetsOutsideTheLogDeleteNothing(t *testing.T) {
	f := newFixture(t, 1, 1)
	wantError(t, f.Retention().SetLogStart(3, now), ErrOffsetOutOfRange)
	wantError(t, f.TruncateFullyAndStartAt(-1, now), ErrOffsetOutOfRange)
	_, err := f.TruncateAside(-1, "id", nil)
	wantError(t, err, ErrOffsetOutOfRange)
	wantEqual(t, "batches", len(readAll(t, f.Log)), 2)
}

func TestResetOfOneSegmentFailsOnAFullDisk(t *testing.T) {
	f := newFixture(t, 2)
	f.disk.fail(vfs.OpCreate, "", syscall.ENOSPC)
	wantError(t, f.TruncateFullyAndStartAt(5, now), syscall.ENOSPC)
	wantEqual(t, "batches", len(readAll(t, f.Log)), 2)
}

func TestUnsyncedStartMarkFailsTheLog(t *testing.T) {
	f := newFixture(t, 1, 1, 1)
	f.disk.before = func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate || op.Kind == vfs.OpSyncDir {
			return syscall.ENOSPC
		}
		return nil
	}
	wantError(t, f.Retention().SetLogStart(2, now), ErrFailed)
	wantEqual(t, "the second segment stays", f.has(pathOf(1, logSuffix)), true)
}

func TestLogStartStaysIfItsRollFailsTheLog(t *testing.T) {
	f := newFixture(t, 2)
	f.disk.before = func(op vfs.Op) error {
		if op.Name == pathOf(2, logSuffix) { // it can be neither created nor removed
			return syscall.EIO
		}
		return nil
	}
	wantError(t, f.Retention().SetLogStart(2, now), ErrFailed)
	wantEqual(t, "log start", f.LogStart(), 0)
}

func TestLogStartInsideTheFirstSegmentFailsOnAFullDisk(t *testing.T) {
	f := newFixture(t, 2, 1)
	f.disk.fail(vfs.OpCreate, "", syscall.ENOSPC)
	wantError(t, f.Retention().SetLogStart(1, now), syscall.ENOSPC)
	wantEqual(t, "batches", len(readAll(t, f.Log)), 3)
}

func TestLogStartFallsOnlyByTruncation(t *testing.T) {
	f := newFixture(t, 2, 2)
	must(t, errors.Join(f.Retention().SetLogStart(3, now), f.Retention().SetLogStart(2, now)))
	wantEqual(t, "log start", f.LogStart(), 3)
	wantEqual(t, "segments", len(f.SegmentRanges()), 1)
	f.truncateTo(1)
	f.follow(numbered(t, 1, 0))
	f.reopen(Config{})
	wantPrinted(t, "start and end", fmt.Sprint(f.LogStart(), f.LogEnd()), "1 2")
}

func TestOnlyTheLatestStartMarkStays(t *testing.T) {
	f := newFixture(t, 1, 1, 1)
	f.disk.fail(vfs.OpCreate, "", syscall.ENOSPC)
	must(t, errors.Join(f.Retention().SetLogStart(1, now), f.Retention().SetLogStart(2, now)))
	marks, err := offsetsOf(f.disk, logDir, startSuffix)
	must(t, err)
	wantPrinted(t, "marks", marks, "[2]")
}

func TestDeletedSegmentsOfADeletedLogNeedNoRemoval(t *testing.T) {
	f := newFixture(t)
	must(t, errors.Join(f.Abandon(), Discard(f.disk, logDir, "id")))
	wantError(t, f.Retention().RemoveDeleted(All), nil)
}

func TestFinishingDeletesSparesOtherLogs(t *testing.T) {
	f := newFixture(t, 1)
	must(t, f.disk.MkdirAll("data/t-1.id"+deleteSuffix))
	must(t, errorOf(FinishDeletes(f.disk, "data")))
	names, err := f.disk.ReadDir("data")
	must(t, err)
	wantPrinted(t, "directories", names, "[t-0]")
}
