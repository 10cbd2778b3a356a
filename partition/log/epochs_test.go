package log

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Rewriting the epoch file costs two syncs per partition, which dominates the restart of a broker with many small partitions.
func TestRecoveryDefersEpochsOfTheActiveSegment(t *testing.T) {
	fsys, cfg := vfs.NewMem(nil), Config{SegmentBytes: 400}
	l, _ := open(t, fsys, cfg)
	var want []EpochStart
	for i := range 12 {
		_, err := l.AppendAsLeader(txnBatch(t, 1, 0, int32(i), 1), id.LeaderEpoch(i), now)
		must(t, err)
		_, err = l.Sync()
		must(t, err)
		want = append(want, EpochStart{id.LeaderEpoch(i), id.Offset(i)})
		before, _ := readEpochs(fsys, l.files.dir)
		for range 2 {
			fsys = fsys.CrashClone(newRand(1), vfs.Crash{})
			l, _ = open(t, fsys, cfg)
			if !slices.Equal(l.Epochs(), want) {
				t.Fatalf("epochs after a crash: %v, want %v", l.Epochs(), want)
			}
		}
		if after, _ := readEpochs(fsys, l.files.dir); !slices.Equal(after, before) {
			t.Errorf("recovery changed the epoch file from %v to %v", before, after)
		}
	}
	if len(l.segments.current.Load().sealed) == 0 {
		t.Fatal("the log never rolled")
	}
	must(t, l.Close())
	if stored, err := readEpochs(fsys, l.files.dir); err != nil || !slices.Equal(stored, want) {
		t.Errorf("epoch file after Close: %v, %v, want %v", stored, err, want)
	}
}

func TestEpochBeforeTheStartIsSetOnlyInAnEmptyLog(t *testing.T) {
	withoutEpoch := func(f *fixture) { f.follow(numbered(t, 5, -1)) }
	for name, c := range map[string]struct {
		resetTo, start id.Offset
		epoch          id.LeaderEpoch
		prepare        func(*fixture)
		want           string
	}{
		"an empty log":      {5, 5, 2, nil, "[{2 4}]"},
		"the first epoch":   {5, 5, 0, nil, "[{0 4}]"},
		"an unknown epoch":  {5, 5, -1, nil, "[]"},
		"no earlier record": {0, 0, 2, nil, "[]"},
		"records before it": {5, 6, 2, withoutEpoch, "[]"},
		"records behind it": {5, 5, 2, withoutEpoch, "[]"},
		"a leader":          {5, 5, 2, func(f *fixture) { must(t, f.BeginEpoch(3)) }, "[{3 5}]"},
	} {
		f := newFixture(t)
		must(t, f.TruncateFullyAndStartAt(c.resetTo, now))
		if c.prepare != nil {
			c.prepare(f)
		}
		must(t, f.SetEpochBefore(c.start, c.epoch))
		wantPrinted(t, name, f.Epochs(), c.want)
	}
}

func TestLeaderMayBeginItsEpochAgain(t *testing.T) {
	f := newFixture(t)
	must(t, errors.Join(f.BeginEpoch(3), f.BeginEpoch(3)))
	wantPrinted(t, "epochs", f.Epochs(), "[{3 0}]")
}

func TestEpochFileMustRiseInBothColumns(t *testing.T) {
	f := newFixture(t)
	for _, epochs := range [][]EpochStart{{{1, 0}, {1, 5}}, {{1, 5}, {2, 5}}} {
		must(t, f.files.writeEpochs(epochs))
		_, err := readEpochs(f.disk, logDir)
		wantError(t, err, errBadEpochs)
	}
}

// No checksum covers the epoch of the last batch, nor the epoch file of a log that has never rolled.
func TestRecoveryDropsAnEpochThatNoLeaderHasHad(t *testing.T) {
	for limit, want := range map[id.LeaderEpoch]string{4: "[{1 0} {3 1}]", 3: "[{1 0}]"} {
		f := newFixture(t)
		f.follow(numbered(t, 0, 1), numbered(t, 1, 3))
		f.roll()
		f.reopen(Config{EpochsBelow: limit})
		wantPrinted(t, fmt.Sprint("epochs below ", limit), f.Epochs(), want)
	}
}

func TestEpochScanGivesASingleOutlierTheEpochOfItsNeighbors(t *testing.T) {
	const limit = 10
	for name, c := range map[string]struct {
		batches []id.LeaderEpoch
		want    string
	}{
		"no outlier":                      {[]id.LeaderEpoch{0, 0, 2, 3}, "[{0 0} {2 2} {3 3}]"},
		"too high, within an epoch":       {[]id.LeaderEpoch{1, 9, 1}, "[{1 0}]"},
		"too high, between epochs":        {[]id.LeaderEpoch{1, 1, 9, 2}, "[{1 0} {2 2}]"},
		"too high, at the start":          {[]id.LeaderEpoch{9, 2}, "[{2 0}]"},
		"below an epoch of two batches":   {[]id.LeaderEpoch{4, 4, 1, 4}, "[{4 0}]"},
		"below the last two epochs":       {[]id.LeaderEpoch{3, 4, 1, 4}, "[{3 0} {4 1}]"},
		"no epoch at the start":           {[]id.LeaderEpoch{-1, -1, 2}, "[{2 0}]"},
		"no epoch in the middle":          {[]id.LeaderEpoch{2, 2, -1, 1, 3}, "[{2 0} {3 4}]"},
		"no epoch after a single batch":   {[]id.LeaderEpoch{1, -1, 2}, "[{1 0} {2 2}]"},
		"no epoch at all":                 {[]id.LeaderEpoch{-1}, "[]"},
		"the last is below the limit":     {[]id.LeaderEpoch{1, limit - 1}, "[{1 0} {9 1}]"},
		"the last reaches the limit":      {[]id.LeaderEpoch{1, limit}, "[{1 0}]"},
		"the last two reach the limit":    {[]id.LeaderEpoch{1, limit, limit}, "[{1 0} {10 1}]"},
		"the only one reaches the limit":  {[]id.LeaderEpoch{limit}, "[{0 0}]"},
		"no epoch, then one at the limit": {[]id.LeaderEpoch{-1, limit}, "[{0 0}]"},
	} {
		var s epochScan
		for offset, epoch := range c.batches {
			s.add(numbered(t, id.Offset(offset), epoch))
		}
		wantPrinted(t, name, s.below(limit), c.want)
	}
}

func TestNewEpochReplacesOnlyEpochsWithoutRecords(t *testing.T) {
	for name, c := range map[string]struct {
		added EpochStart
		want  string
		err   error
	}{
		"a later epoch":             {EpochStart{5, 6}, "[{2 0} {4 5} {5 6}]", nil},
		"the same epoch":            {EpochStart{4, 3}, "[{2 0} {4 5}]", nil},
		"no epoch":                  {EpochStart{-1, 6}, "[{2 0} {4 5}]", nil},
		"in place of an empty one":  {EpochStart{3, 5}, "[{2 0} {3 5}]", nil},
		"the previous one goes on":  {EpochStart{2, 5}, "[{2 0}]", nil},
		"below an epoch of records": {EpochStart{3, 6}, "[]", ErrStaleEpoch},
	} {
		epochs, err := addEpoch([]EpochStart{{2, 0}, {4, 5}}, c.added)
		wantError(t, err, c.err)
		wantPrinted(t, name, epochs, c.want)
	}
}

func TestEpochWithoutRecordsFencesEarlierLeaders(t *testing.T) {
	f := newFixture(t)
	must(t, f.BeginEpoch(3))
	wantError(t, f.BeginEpoch(2), ErrStaleEpoch)
	wantError(t, errorOf(f.AppendAsLeader(numbered(t, 0, 0), 2, now)), ErrStaleEpoch)
	wantPrinted(t, "epochs", f.Epochs(), "[{3 0}]")
}

func TestMalformedEpochFileIsCorrupt(t *testing.T) {
	f := newFixture(t)
	for content, want := range map[string]error{
		"0\n0\n": nil, "0\n1\n2 5\n": nil,
		"0\n": errBadEpochs, "1\n0\n": errBadEpochs, "0\n2\n2 5\n": errBadEpochs,
		"0\n1\n2\n": errBadEpochs, "0\n1\nx 5\n": errBadEpochs, "0\n1\n2 x\n": errBadEpochs,
	} {
		f.overwrite(epochsPath, []byte(content))
		_, err := readEpochs(f.disk, logDir)
		wantEqual(t, fmt.Sprintf("%q", content), err, want)
	}
}

const epochsPath = logDir + "/" + epochsFile

func TestDeletionKeepsTheEpochOfTheLastDeletedRecord(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, 1), numbered(t, 1, 2), numbered(t, 2, 3))
	must(t, f.Retention().SetLogStart(2, now))
	wantPrinted(t, "epochs", f.Epochs(), "[{2 1} {3 2}]")
	wantEqual(t, "end of a forgotten epoch", f.EndOffsetForEpoch(1), EpochEnd{1, 2})
}

// No batch could restore that epoch, so no checksum may make recovery distrust its file.
func TestEpochBeforeAnEmptyLogSurvivesACrash(t *testing.T) {
	for name, empty := range map[string]func(*fixture){
		"after a reset": func(f *fixture) {
			must(t, errors.Join(f.TruncateFullyAndStartAt(1, now), f.SetEpochBefore(1, 2)))
		},
		"during a truncation": func(f *fixture) {
			f.follow(numbered(t, 0, 2))
			f.roll()
			f.follow(numbered(t, 1, 3))
			must(t, errors.Join(f.Checkpoint(), f.Retention().SetLogStart(1, now)))
			f.disk.fail(vfs.OpCreate, epochsFile+".tmp", syscall.EIO)
			wantError(t, errorOf(f.TruncateTo(1)), ErrFailed)
		},
	} {
		f := newFixture(t)
		empty(f)
		l, _ := open(t, f.disk.afterPowerLoss(), Config{})
		wantPrinted(t, name, l.Epochs(), "[{2 0}]")
	}
}

func TestRecoveryReplacesACorruptEpochFile(t *testing.T) {
	f := newFixture(t, 2)
	f.overwrite(epochsPath, []byte("corrupt"))
	f.reopen(Config{})
	stored, err := readEpochs(f.disk, logDir)
	must(t, err)
	wantPrinted(t, "stored epochs", stored, "[{0 0}]")
}

func TestRecoveryFindsEpochsBehindCorruptionInAnUnfinishedRoll(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, 1), numbered(t, 1, 1), numbered(t, 2, 2))
	must(t, f.files.writeEpochs([]EpochStart{{1, 0}}))
	f.overwrite(pathOf(3, logSuffix), nil)
	f.corruptRecord(0, 1)
	f.reopen(Config{})
	wantPrinted(t, "epochs", f.Epochs(), "[{1 0} {2 2}]")
}

func TestReadAndCompactionRestoreTheEpochOfABatch(t *testing.T) {
	f := newFixture(t)
	f.follow(keyed(t, 0, []byte("v")))
	f.roll()
	f.overwrite(pathOf(0, logSuffix), assigned(keyed(t, 0, []byte("v")), 0, 9))
	wantEqual(t, "read", readAll(t, f.Log)[0].LeaderEpoch(), 0)
	must(t, f.compactAll(nil))
	wantEqual(t, "compacted", record.Batch(f.content(pathOf(0, logSuffix))).LeaderEpoch(), 0)
}
