package log

import (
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
