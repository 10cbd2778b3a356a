package log

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const recoveryPath = "data/" + recoveryFile

// capture returns a DescriptionStore that has captured l, if that is ready.
func capture(l *Log) *DescriptionStore {
	c := NewDescriptionStore(l.files.fs, "data")
	c.Load()
	c.Capture(l, 0)
	c.Capture(l, 0)
	return c
}

// saveDescription writes a saved description, and syncs it as the kernel's writeback would.
func saveDescription(l *Log) error {
	c := capture(l)
	err := c.Flush()
	if err != nil || c.file.size == 0 {
		return err
	}
	return errors.Join(syncFile(l.files.fs, recoveryPath), l.files.fs.SyncDir("data"))
}

func writeAt(t *testing.T, fsys vfs.FS, path string, at int64, data []byte) {
	t.Helper()
	f, err := fsys.OpenRW(path)
	must(t, err)
	_, err = f.WriteAt(data, at)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

func TestRecoveryReadsOnlyAppendsSinceTheSavedDescription(t *testing.T) {
	for _, torn := range []bool{false, true} {
		disk := vfs.NewMem(nil)
		cfg := Config{SegmentBytes: 500_000}
		l, _ := open(t, disk, cfg)
		appendTransactions(t, l, 350, 4000, 1)
		_, err := l.AppendAsLeader(txnBatch(t, 9, 0, 0, 1), 1, now)
		must(t, err)
		appendTransactions(t, l, 1, 10, 1)
		must(t, saveDescription(l))
		for crash := range 2 {
			appendTransactions(t, l, 2, 4000, 2)
			cfg.DurableTo = l.LogEnd()
			scanned, _ := open(t, disk.CrashClone(newRand(1), vfs.Crash{}), cfg)
			want := derivedState(t, scanned) + contents(t, l)
			if a := &l.segments.current.Load().active; torn {
				writeAt(t, disk, a.log.Name(), a.size, batch(t, 1, 100, "torn", nil)[:90])
			}
			disk = disk.CrashClone(newRand(1), vfs.Crash{})
			var read int64
			l, _, err = openAgain(countReads(disk, logSuffix, &read), "data/t-0", cfg)
			must(t, err)
			if read > l.Size()/20 {
				t.Errorf("torn %t, crash %d: read %d bytes of %d", torn, crash, read, l.Size())
			}
			if got := derivedState(t, l) + contents(t, l); got != want {
				t.Errorf("torn %t, crash %d: recovered %s, want %s", torn, crash, got, want)
			}
		}
	}
}

func TestSavedDescriptionWaitsUntilTheLogIsDurable(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{SegmentBytes: 1000, BackgroundRolls: true})
	l.rolls.manual = true
	wantWritten := func(c *DescriptionStore, when string, want bool) {
		t.Helper()
		must(t, c.Flush())
		if got := c.file.lookup("t-0") != nil; got != want {
			t.Fatalf("%s: written is %t", when, got)
		}
	}
	commitBatches(t, l, 15, "v")
	wantWritten(capture(l), "during a roll", false)
	must(t, l.rolls.finish())
	c := NewDescriptionStore(disk, "data")
	c.Capture(l, 0)
	wantWritten(c, "just after a change of the directory", false)
	appendN(t, l, 1, 0)
	c = capture(l)
	_, err := l.TruncateTo(15)
	must(t, err)
	commitBatches(t, l, 1, "other")
	wantWritten(c, "after a truncation", false)
	appendN(t, l, 1, 0)
	c = capture(l)
	wantWritten(c, "before the sync", false)
	_, err = l.Sync()
	must(t, err)
	wantWritten(c, "after the sync", true)
}

// Nothing here revokes the saved description, and neither would an earlier release.
func TestOutdatedSavedDescriptionIsNotUsed(t *testing.T) {
	for name, change := range map[string]func(*Log){
		"truncated and refilled with the same last batch": func(l *Log) {
			_, err := l.TruncateTo(1)
			must(t, err)
			commitBatches(t, l, 1, "b")
			commitBatches(t, l, 1, "a")
		},
		"records deleted": func(l *Log) { must(t, l.Retention().SetLogStart(1, now)) },
		"rolled":          func(l *Log) { must(t, l.Roll(now)) },
		"shortened":       func(l *Log) { must(t, l.segments.current.Load().active.log.Truncate(l.Size()/3)) },
		"overwritten in place": func(l *Log) {
			other := record.Batch(batch(t, 1, 10, "b", nil))
			other.Assign(2, 0)
			writeAt(t, l.files.fs, segmentPath(l.Dir(), 0, logSuffix), l.Size()/3*2, other)
			commitBatches(t, l, 1, "a")
		},
		"corrupt among later synced records": func(l *Log) {
			at := l.Size()
			commitBatches(t, l, 2, "a")
			flipBits(t, l.files.fs, segmentPath(l.Dir(), 0, logSuffix), at+7, 8)
		},
	} {
		disk := vfs.NewMem(nil)
		l, _ := open(t, disk, Config{})
		commitBatches(t, l, 3, "a")
		c := capture(l)
		must(t, c.Flush())
		if c.Open(nil, l.Dir(), Config{}, now) == nil {
			t.Fatal("a current saved description was not used")
		}
		change(l)
		if c.Open(nil, l.Dir(), Config{DurableTo: l.LogEnd()}, now) != nil {
			t.Errorf("%s: the saved description was used", name)
		}
	}
}

func TestCorruptionBelowASavedDescriptionIsNotServed(t *testing.T) {
	for _, at := range []int64{7, 11, 16, 70} { // offset, length, magic, record
		disk := vfs.NewMem(nil)
		l, _ := open(t, disk, Config{})
		appendTransactions(t, l, 20, 4000, 0)
		must(t, saveDescription(l))
		flipBits(t, disk, segmentPath(l.Dir(), 0, logSuffix), at, 4)
		l, r, err := openAgain(disk, l.Dir(), Config{})
		must(t, err)
		fetch := Fetch{UpTo: All, MaxBytes: 1 << 20}
		_, err = l.Read(fetch)
		if !r.Clean || !errors.Is(err, record.ErrCorrupt) || l.segments.current.Load().active.verified.holds(0, 1) {
			t.Errorf("byte %d: resumed is %t, and a read returns %v", at, r.Clean, err)
		}
	}
}

func TestCorruptSavedDescriptionsChangeNoState(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{})
	for range 2 {
		appendTransactions(t, l, 1, 10, 0)
		must(t, saveDescription(l))
	}
	want := derivedState(t, l)
	info, err := disk.Stat(recoveryPath)
	must(t, err)
	for at := range info.Size {
		left := disk.CrashClone(newRand(1), vfs.Crash{})
		flipBits(t, left, recoveryPath, at, 1<<(at%8))
		for start := range 2 {
			after, r, err := openAgain(left, l.Dir(), Config{})
			must(t, err)
			_, err = after.Sync()
			must(t, errors.Join(err, saveDescription(after)))
			hasIntactEntry := start > 0 || at > info.Size/2
			if got := derivedState(t, after); got != want || hasIntactEntry && !r.Clean {
				t.Fatalf("byte %d, start %d: resumed is %t, with %s, want %s", at, start, r.Clean, got, want)
			}
		}
	}
}

func TestStartFromASavedDescriptionRemovesOnlyLeftovers(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{})
	commitBatches(t, l, 3, "a")
	stays := map[string]bool{"0.log.tmp": false, "0" + deletedSuffix: false, "0.log.7.damaged": true}
	for name := range stays {
		must(t, vfs.WriteFileAtomic(disk, filepath.Join(l.Dir(), name), nil))
	}
	must(t, saveDescription(l))
	_, r, err := openAgain(disk, l.Dir(), Config{})
	must(t, err)
	for name, want := range stays {
		_, err := disk.Stat(filepath.Join(l.Dir(), name))
		if !r.Clean || (err == nil) != want {
			t.Errorf("%s: %v; resumed is %t", name, err, r.Clean)
		}
	}
}

func TestRecoveryFileKeepsTheNewestEntries(t *testing.T) {
	disk := vfs.NewMem(nil)
	must(t, errors.Join(vfs.EnsureDir(disk, "data/idle-0"), vfs.EnsureDir(disk, "data/busy-0")))
	f := &NewDescriptionStore(disk, "data").file
	must(t, f.add([]namedDescription{{"idle-0", []byte("idle")}, {"deleted-0", []byte("deleted")}}))
	for i := range 30 {
		busy := fmt.Append(make([]byte, 200_000), i)
		must(t, f.add([]namedDescription{{"busy-0", busy}}))
		if i%2 == 0 {
			f.load()
		}
		if !bytes.Equal(f.lookup("busy-0"), busy) || string(f.lookup("idle-0")) != "idle" || f.size > recoverySlack+500_000 {
			t.Fatalf("round %d: an entry is wrong, or %d bytes are too many", i, f.size)
		}
	}
	if f.lookup("deleted-0") != nil {
		t.Error("the entry of a deleted log was kept")
	}
}

// With flush.on.ack=false, an idle log stays in this state.
func TestUnsyncedLogIsNotPolledOnDisk(t *testing.T) {
	operations := 0
	disk := vfs.WithFaults(vfs.NewMem(nil), func(vfs.Op) error { operations++; return nil })
	l, _ := open(t, disk, Config{})
	c := NewDescriptionStore(disk, "data")
	for _, when := range []string{"without a saved description", "after a saved description"} {
		appendN(t, l, 1, 0)
		operations = 0
		_, again := c.Capture(l, 1)
		if again || operations > 0 {
			t.Errorf("%s: again is %t after %d file operations", when, again, operations)
		}
		_, err := l.Sync()
		must(t, err)
		first, _ := c.Capture(l, 1)
		second, _ := c.Capture(l, 1)
		must(t, c.Flush())
		if first+second == 0 {
			t.Errorf("%s: the synced log was not captured", when)
		}
	}
}

// A saved description omits an epoch without records, so it must not replace the state of a later Close.
func TestCloseAfterASavedDescriptionKeepsAnEmptyEpoch(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _ := open(t, disk, Config{})
	appendTransactions(t, l, 3, 10, 1)
	must(t, errors.Join(l.BeginEpoch(7), l.Close()))
	l, _ = open(t, disk, Config{})
	must(t, errors.Join(saveDescription(l), l.Close()))

	l, _, err := openAgain(disk, l.files.dir, Config{})
	must(t, err)
	if got := l.EpochAt(l.LogEnd()); got != 7 {
		t.Errorf("the last epoch is %d, want 7", got)
	}
}

// Each file exists before the saved description, so the directory's time does not reveal it.
func TestSavedDescriptionIsNotUsedBesideFilesThatNeedOpen(t *testing.T) {
	for path, want := range map[string]bool{
		logDir + "/other":      true,
		swapPath(logDir, 0, 2): false,
		pathOf(2, startSuffix): false,
		pathOf(9, logSuffix):   false,
	} {
		f := newFixture(t, 2, 2)
		f.overwrite(path, nil)
		must(t, saveDescription(f.Log))
		wantEqual(t, path, f.resumes(Config{}), want)
	}
}

func TestSavedDescriptionIsNotUsedForAHardLinkedActiveSegment(t *testing.T) {
	f := newFixture(t, 2)
	must(t, saveDescription(f.Log))
	f.disk.editStat = func(info *vfs.Info) { info.HardLinked = !info.IsDir }
	wantEqual(t, "resumes", f.resumes(Config{}), false)
}

func TestSavedDescriptionIsUsedWithoutAKnownChecksumOrEpoch(t *testing.T) {
	compacted := newFixture(t)
	compacted.follow(record.Emptied(nil, numbered(t, 0, 0)))
	compacted.sync()
	must(t, saveDescription(compacted.Log))
	wantEqual(t, "the last batch is compacted", compacted.resumes(Config{}), true)

	for _, c := range []struct {
		described, stored id.LeaderEpoch
		want              bool
	}{{-1, 3, true}, {0, 3, false}, {3, 0, false}} {
		f := newFixture(t)
		f.follow(numbered(t, 0, c.described))
		f.sync()
		must(t, saveDescription(f.Log))
		f.overwrite(pathOf(0, logSuffix), numbered(t, 0, c.stored))
		wantEqual(t, fmt.Sprint("epoch ", c.described, " is described, and ", c.stored, " stored"),
			f.resumes(Config{}), c.want)
	}
}

func TestCaptureNeedsABacklogAndAStableDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		aboveBacklog    int64
		prepare         func(*fixture)
		captured, again bool
	}{
		"the backlog is just enough": {captured: true},
		"the backlog is too small":   {aboveBacklog: 1},
		"times are in whole seconds": {prepare: func(f *fixture) { f.disk.editStat = inWholeSeconds }},
		"the directory changes meanwhile": {again: true, prepare: func(f *fixture) {
			change := func() { f.overwrite(logDir+"/other", nil) }
			f.disk.once(vfs.OpStat, logDir, func() { f.disk.once(vfs.OpStat, logDir, change) })
		}},
	} {
		f := newFixture(t, 2)
		store := NewDescriptionStore(f.disk, "data")
		store.Capture(f.Log, 0)
		if c.prepare != nil {
			c.prepare(f)
		}
		size, again := store.Capture(f.Log, f.Size()+c.aboveBacklog)
		wantEqual(t, name+": captured", size > 0, c.captured)
		wantEqual(t, name+": again", again, c.again)
	}
}

func TestFailedFlushRestoresTheBacklog(t *testing.T) {
	f := newFixture(t, 2)
	c := capture(f.Log)
	f.disk.fail(vfs.OpWriteAt, recoveryFile, syscall.EIO)
	wantError(t, c.Flush(), syscall.EIO)
	saved, _ := c.Backlog(f.Log)
	wantEqual(t, "backlog", saved, f.Size())
}

func TestFailedLogGetsNoSavedDescription(t *testing.T) {
	f := newFixture(t, 2)
	c := capture(f.Log)
	f.failSync()
	must(t, c.Flush())
	wantEqual(t, "written", f.has(recoveryPath), false)
}

func TestRecoveryFileIgnoresEntriesThatCannotBeRead(t *testing.T) {
	f := newFixture(t)
	file := &NewDescriptionStore(f.disk, "data").file
	must(t, file.add([]namedDescription{{"t-0", []byte("first")}}))
	firstEnd := file.size
	must(t, file.add([]namedDescription{{"t-0", []byte("later")}}))

	f.disk.before = func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && op.Off > 0 {
			return syscall.EIO
		}
		return nil
	}
	file.load()
	wantEqual(t, "valid bytes after a read error", file.valid, firstEnd)
	f.disk.before = nil

	must(t, truncateFile(f.disk.mem, recoveryPath, file.size-1))
	file.load()
	wantEqual(t, "valid bytes after a torn write", file.valid, firstEnd)

	flip(t, f.disk, recoveryPath, firstEnd-1)
	file.mu.Lock()
	defer file.mu.Unlock()
	synced := false
	f.disk.once(vfs.OpSync, ".tmp", func() { synced = true })
	must(t, file.rewriteLocked())
	wantEqual(t, "the new file is synced", synced, true)
	wantEqual(t, "bytes after rewriting a corrupt entry", len(f.content(recoveryPath)), 0)
}

func TestBacklogIsWhatTheLastSavedDescriptionDoesNotCover(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*fixture, *DescriptionStore)
		batches int
	}{
		"an append": {func(f *fixture, _ *DescriptionStore) { f.lead(numbered(t, 0, 0)) }, 1},
		"a roll":    {func(f *fixture, _ *DescriptionStore) { f.roll() }, 3},
		"a new file": {func(f *fixture, c *DescriptionStore) {
			f.overwrite(logDir+"/other", nil)
			c.Capture(f.Log, 0)
		}, 3},
	} {
		f := newFixture(t, 3)
		store := NewDescriptionStore(f.disk, "data")
		saved, _ := store.Backlog(f.Log)
		wantEqual(t, "without a saved description", saved, f.position(3))
		store = capture(f.Log)
		must(t, store.Flush())
		c.change(f, store)
		saved, _ = store.Backlog(f.Log)
		wantEqual(t, "after "+name, saved, f.position(c.batches))
	}
}

// Replacing it would postpone the saved description of a busy log for ever.
func TestPendingDescriptionIsNotReplaced(t *testing.T) {
	f := newFixture(t, 1)
	c := capture(f.Log)
	commitBatches(t, f.Log, 1, "v")
	size, again := c.Capture(f.Log, 0)
	wantPrinted(t, "size and again", fmt.Sprint(size, again), "0 true")
}

func TestShutdownSupersedesOnlyASavedDescriptionOfTheSameFilesAndNoMoreRecords(t *testing.T) {
	of := func(dirTime int64, end id.Offset) *description {
		return &description{dirStampWhenDescribed: stamp{time: dirTime}, version: version{end: end}}
	}
	wantEqual(t, "as many records", of(1, 5).supersedes(of(1, 5)), true)
	wantEqual(t, "fewer records", of(1, 4).supersedes(of(1, 5)), false)
	wantEqual(t, "other files", of(1, 5).supersedes(of(2, 5)), false)

	f := newFixture(t, 1)
	must(t, errors.Join(saveDescription(f.Log), f.BeginEpoch(7))) // only a shutdown describes an empty epoch
	f.shutDown()
	l, _, err := openAgain(f.disk, logDir, Config{})
	must(t, err)
	wantEqual(t, "latest epoch", l.LatestEpoch(), 7)
}

func TestIdleLogIsCapturedAfterARoll(t *testing.T) {
	wantEqual(t, "descriptions", len(capture(newFixture(t, 3, 0).Log).pending), 1)
}

func TestRefusedSavedDescriptionLeavesLeftoversToOpen(t *testing.T) {
	f := newFixture(t, 2)
	f.overwrite(pathOf(0, copySuffix), nil)
	must(t, saveDescription(f.Log))
	wantEqual(t, "resumes", f.resumes(Config{StartsAt: 1}), false)
	wantEqual(t, "the file stays", f.has(pathOf(0, copySuffix)), true)
}

func TestShutdownIsUsedInPlaceOfAnOutdatedSavedDescription(t *testing.T) {
	f := newFixture(t, 2)
	must(t, saveDescription(f.Log))
	f.truncateTo(1)
	f.shutDown()
	wantEqual(t, "resumes", f.resumes(Config{}), true)
}

// Without a stamp, the segment would appear to be as empty as it was described.
func TestSavedDescriptionIsNotUsedIfTheSegmentHasACoarseTime(t *testing.T) {
	f := newFixture(t, 1, 0)
	must(t, saveDescription(f.Log))
	f.lead(numbered(t, 0, 0))
	f.disk.editStat = func(info *vfs.Info) {
		if !info.IsDir {
			info.ModTime = info.ModTime.Truncate(time.Second)
		}
	}
	wantEqual(t, "resumes", f.resumes(Config{}), false)
}

func TestCloseKeepsAnEmptyEpochThatASavedDescriptionOmits(t *testing.T) {
	f := newFixture(t, 1)
	must(t, errors.Join(f.BeginEpoch(7), f.Close()))
	f.reopen(Config{})
	must(t, errors.Join(saveDescription(f.Log), f.Close()))
	l, _, err := openAgain(f.disk, logDir, Config{})
	must(t, err)
	wantEqual(t, "latest epoch", l.LatestEpoch(), 7)
}

func TestEntryWithACorruptNameIsOverwritten(t *testing.T) {
	f := newFixture(t)
	file := &NewDescriptionStore(f.disk, "data").file
	must(t, file.add([]namedDescription{{"t-0", []byte("a long description")}}))
	f.overwrite(recoveryPath, bytes.Replace(f.content(recoveryPath), []byte("t-0"), []byte("t-1"), 1))
	file.load()
	wantEqual(t, "description of the other log", string(file.lookup("t-1")), "")
	must(t, file.add([]namedDescription{{"t-0", []byte("short")}}))
	wantEqual(t, "bytes in the file", len(f.content(recoveryPath)), recoveryHeaderBytes+len("t-0short"))
}
