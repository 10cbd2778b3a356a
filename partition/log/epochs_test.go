package log

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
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
			if l, _ = open(t, fsys, cfg); !slices.Equal(l.Epochs(), want) {
				t.Fatalf("epochs after a crash: %v, want %v", l.Epochs(), want)
			}
		}
		if after, _ := readEpochs(fsys, l.files.dir); !slices.Equal(after, before) {
			t.Errorf("recovery changed the epoch file from %v to %v", before, after)
		}
	}
	if len(l.view.Load().sealed) == 0 {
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
