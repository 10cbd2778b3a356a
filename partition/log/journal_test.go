package log

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/record"
)

var discard = slog.New(slog.DiscardHandler)

func startJournal(t *testing.T, fsys vfs.FS) *journal.Journal {
	j := journal.New(fsys, "data", discard, func() bool { return false })
	must(t, errors.Join(vfs.EnsureDir(j, "data"), j.Replay(), j.Start(1<<20)))
	return j
}

// The workload of TestDiskFaultsAtEachMoment runs as in a broker, with a journal and background rolls.
func TestJournaledLogSurvivesAFaultAtEachStep(t *testing.T) {
	codecs := record.NewCodecs(0)
	for seed := range testtool.Sampled(8) {
		for _, fault := range []string{powerLoss, oneError, fullDisk} {
			for moment, over := 1, false; !over; moment++ {
				var err error
				if over, err = journaledFaultAt(t, codecs, seed, fault, moment); err != nil {
					t.Fatalf("seed %d, %s at operation %d: %v", seed, fault, moment, err)
				}
			}
		}
	}
}

// confirmedSyncDir fails a SyncDir during which a concurrent operation cut the power. It may have
// passed the fault hook before the cut, and taken effect after it.
type confirmedSyncDir struct{ *journal.Journal }

func (c confirmedSyncDir) SyncDir(name string) error {
	err := c.Journal.SyncDir(name)
	if err == nil {
		_, err = c.ReadDir(name)
	}
	return err
}

// journaledFaultAt is faultAt with a journal. Faults other than a power loss are followed by one.
func journaledFaultAt(t *testing.T, codecs *record.Codecs, seed uint64, fault string, moment int) (over bool, err error) {
	k := newKeyedLog(t, seed)
	k.codecs, k.cfg.SegmentBytes, k.keys, k.maxRecords = codecs, 600, 4, 2
	must(t, k.l.Close())
	var mu sync.Mutex
	var left *vfs.Mem
	cut := func() {
		left = k.fs.CrashClone(newRand(seed+uint64(moment)), vfs.Crash{Keep: float64((seed+uint64(moment))%2) / 2, Torn: true})
	}
	n, armed := 0, false
	changes := []vfs.OpKind{vfs.OpCreate, vfs.OpRemove, vfs.OpRename, vfs.OpSyncDir, vfs.OpWriteAt, vfs.OpSync, vfs.OpTruncate}
	j := startJournal(t, vfs.WithFaults(k.fs, func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if !armed || left == nil && !slices.Contains(changes, op.Kind) {
			return nil
		}
		n++
		switch {
		case n < moment || fault == oneError && n > moment:
			return nil
		case fault == oneError:
			return unix.EIO
		case fault == fullDisk:
			return noWrites(op)
		case left == nil:
			cut()
		}
		return errors.New("power lost")
	}))
	k.cfg.BackgroundRolls = true
	k.l, _ = open(t, confirmedSyncDir{j}, k.cfg)
	commit := func(w *workload) error { return errors.Join(w.append(), w.sync()) }
	all := append(slices.Clone(steps), commit, commit, commit, commit, commit, commit,
		func(*workload) error { return j.Rotate() }, func(w *workload) error { return w.l.rolls.finish() })
	w := &workload{keyedLog: k}
	armed = true
	for i := 0; i < 16 && w.canContinue(err); i++ {
		w.l.rolls.manual = true
		err = all[k.rng.IntN(len(all))](w)
	}
	if left == nil {
		cut()
	}
	if err := ReplayJournal(left, "data", discard); err != nil {
		return false, err
	}
	return n < moment, w.verifyRecovery(left)
}

// commitBatches appends and syncs batches of one record.
func commitBatches(t *testing.T, l *Log, n int, value string) {
	for range n {
		_, err := l.AppendAsLeader(batch(t, 1, 10, value, nil), 0, now)
		must(t, err)
		_, err = l.Sync()
		must(t, err)
	}
}

// A log moves to another disk, is truncated there and moves back.
func TestJournalIgnoresALogThatMovedAway(t *testing.T) {
	mem := vfs.NewMem(nil)
	j := startJournal(t, mem)
	l, _ := open(t, j, Config{})
	commitBatches(t, l, 5, "first")
	move := func(root string) {
		m, err := BeginMove(j, l.Dir(), root, "x")
		must(t, err)
		must(t, errors.Join(l.Close(), m.End(func(int) error { return nil }), Discard(j, l.Dir(), "x")))
		l, _, err = Open(j, root+"/t-0", Config{}, now)
		must(t, err)
	}
	move("other")
	_, err := l.TruncateTo(2)
	must(t, err)
	move("data")
	left := mem.CrashClone(newRand(1), vfs.Crash{})
	must(t, ReplayJournal(left, "data", discard))
	if l, _ := open(t, left, Config{}); l.LogEnd() != 2 {
		t.Errorf("the log ends at %d, want 2", l.LogEnd())
	}
}

// After a crash, an operator has replaced a partition's directory with one that has other records.
func TestReplayKeepsAReplacedSegment(t *testing.T) {
	mem := vfs.NewMem(nil)
	l, _ := open(t, startJournal(t, mem), Config{})
	commitBatches(t, l, 5, "journaled")
	left := mem.CrashClone(newRand(1), vfs.Crash{})
	must(t, vfs.RemoveAll(left, "data/t-0"))
	l, _ = open(t, left, Config{})
	commitBatches(t, l, 3, "restored")
	must(t, errors.Join(l.Close(), ReplayJournal(left, "data", discard)))
	names, _ := left.ReadDir("data")
	if found, err := Inspect(left, "data/t-0", nil); err != nil || found.End != 3 || len(found.Damaged) > 0 || !strings.Contains(fmt.Sprint(names), ".damaged") {
		t.Errorf("%+v, %v, beside %v", found, err, names)
	}
}

func TestBackgroundRollDoesNotSyncInAppend(t *testing.T) {
	var mu sync.Mutex
	syncs := 0
	l, _ := open(t, vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
			syncs++
		}
		return nil
	}), Config{SegmentBytes: 100, BackgroundRolls: true})
	l.rolls.manual = true
	commitBatches(t, l, 1, "a")
	syncs = 0
	commitBatches(t, l, 1, "b")
	if sealed := len(l.segments.current.Load().sealed); sealed != 1 || syncs != 2 {
		t.Errorf("%d rolls took %d syncs, want one each for the new segment and its directory", sealed, syncs)
	}
}

func TestBackgroundRollsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		disk, slots := make(chan struct{}), make(chan struct{}, 1)
		for range 3 {
			l, _ := open(t, vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
				if op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, indexSuffix) {
					begun.Add(1)
					<-disk
				}
				return nil
			}), Config{SegmentBytes: 100, BackgroundRolls: true, RollSlots: slots})
			commitBatches(t, l, 2, "a")
		}
		synctest.Wait()
		atOnce := begun.Load()
		close(disk)
		synctest.Wait()
		if atOnce != 1 || begun.Load() != 3 {
			t.Errorf("%d rolls synced at once and %d in all, want 1 and 3", atOnce, begun.Load())
		}
	})
}

func TestCloseReportsAFailedRoll(t *testing.T) {
	l, _ := open(t, vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, indexSuffix) {
			return unix.EIO
		}
		return nil
	}), Config{SegmentBytes: 100, BackgroundRolls: true})
	l.rolls.manual = true
	commitBatches(t, l, 2, "a")
	if err := l.Close(); !errors.Is(err, unix.EIO) {
		t.Errorf("Close returned %v", err)
	}
}

// A producer's last batch is in a segment whose roll a crash interrupted, and which is then deleted.
func TestProducersSurviveAnUnfinishedRoll(t *testing.T) {
	k := newKeyedLog(t, 1)
	k.cfg.BackgroundRolls, k.l.rolls.manual = true, true
	must(t, k.l.SetConfig(k.cfg))
	for len(k.l.segments.current.Load().sealed) == 0 {
		k.write(1)
	}
	_, err := k.l.Sync()
	must(t, err)
	want := len(k.l.Producers().List())
	left := k.fs.CrashClone(newRand(1), vfs.Crash{})
	l, _ := open(t, left, k.cfg)
	must(t, l.Retention().SetLogStart(l.segments.current.Load().active.base, now))
	l, _ = open(t, left.CrashClone(newRand(1), vfs.Crash{}), k.cfg)
	if got := len(l.Producers().List()); got != want || want < 2 {
		t.Errorf("%d producers, want %d", got, want)
	}
}

// A rotation of the journal syncs a new segment's data, but not its name.
func TestJournalDoesNotCoverAnUnsyncedName(t *testing.T) {
	j := startJournal(t, vfs.NewMem(nil))
	l, _ := open(t, j, Config{BackgroundRolls: true})
	l.rolls.manual = true
	commitBatches(t, l, 1, "sealed")
	must(t, l.RollOlder(math.MaxInt64, now))
	for range 2 {
		j.Commit() // as for another partition
		must(t, j.Rotate())
		_, err := l.AppendAsLeader(batch(t, 1, 10, "active", nil), 0, now)
		must(t, err)
	}
	if l.Journaled() {
		t.Error("a commit would acknowledge records in a segment that a power loss may remove")
	}
	commitBatches(t, l, 1, "active")
	if !l.Journaled() {
		t.Error("the journal is not used after the name was synced")
	}
}

// A replica is assigned back to its broker before its log is deleted.
func TestAbandonedLogIsDurableOnceReopened(t *testing.T) {
	mem := vfs.NewMem(nil)
	j := startJournal(t, mem)
	l, _ := open(t, j, Config{})
	commitBatches(t, l, 3, "sealed")
	must(t, l.Roll(now))
	commitBatches(t, l, 3, "active")
	must(t, l.Abandon())
	open(t, j, Config{})
	left := mem.CrashClone(newRand(1), vfs.Crash{})
	must(t, ReplayJournal(left, "data", discard))
	if found, err := Inspect(left, "data/t-0", nil); err != nil || found.Batches != 6 {
		t.Errorf("%d of 6 batches are left: %v, %v", found.Batches, found.Damaged, err)
	}
}

// Retention never runs on a compacted topic, so only rolls remove the snapshots of merged segments.
func TestBackgroundRollPrunesProducerSnapshots(t *testing.T) {
	k := newKeyedLog(t, 1)
	k.cfg.BackgroundRolls, k.l.rolls.manual = true, true
	must(t, k.l.SetConfig(k.cfg))
	rollTwice := func() {
		for want := len(k.l.segments.current.Load().sealed) + 2; len(k.l.segments.current.Load().sealed) < want; {
			k.write(1)
		}
	}
	for range 6 {
		rollTwice()
		_, err := k.l.Cleaner().Compact(t.Context(), k.rules())
		must(t, err)
	}
	rollTwice()
	must(t, k.l.rolls.finish())
	segments, err := offsetsOf(k.fs, k.l.files.dir, logSuffix)
	must(t, err)
	if snapshots, err := offsetsOf(k.fs, k.l.files.dir, producersSuffix); err != nil || !slices.Equal(snapshots, segments[1:]) {
		t.Errorf("snapshots at %v for segments at %v, %v", snapshots, segments, err)
	}
}
