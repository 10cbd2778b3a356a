package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// disk is an in-memory directory with injectable errors.
type disk struct {
	t    *testing.T
	mem  *vfs.Mem
	fail func(vfs.Op) error

	applied, installing uint64
	stale               bool
	fatal               error
}

func newDisk(t *testing.T) *disk { return &disk{t: t, mem: vfs.NewMem(nil)} }

func (d *disk) open() *Stores {
	d.t.Helper()
	d.fail = func(vfs.Op) error { return nil }
	s, err := Open(Options{
		Dir: "/raft", SegmentBytes: 64 << 10, FS: vfs.WithFaults(d.mem, func(op vfs.Op) error { return d.fail(op) }),
		Applied: func() uint64 { return d.applied }, Installing: func() uint64 { return d.installing },
		OnStale: func() { d.stale = true }, OnFatal: func(err error) { d.fatal = err },
	})
	rafttest.Must(d.t, err)
	d.t.Cleanup(func() { _ = s.Close() }) // the test may have closed it
	return s
}

// failing runs a write, which must fail, while one kind of operation fails on matching files.
func (d *disk) failing(kind vfs.OpKind, suffix string, write func() error) {
	d.t.Helper()
	defer func(previous func(vfs.Op) error) { d.fail = previous }(d.fail)
	d.fail = func(op vfs.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Name, suffix) {
			return syscall.ENOSPC
		}
		return nil
	}
	if write() == nil {
		d.t.Fatal("the write succeeded")
	}
}

func (d *disk) restart(s *Stores) *Stores {
	rafttest.Must(d.t, s.Close())
	return d.open()
}

func (d *disk) powerCut() *Stores {
	d.mem = d.mem.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{})
	return d.open()
}

func (d *disk) receive(s *Stores, index, term uint64) error {
	d.installing = index
	return writeSnap(s.Snapshots, index, term, []byte("state"))
}

func wantEnd(t *testing.T, s *Stores, index uint64) {
	t.Helper()
	if end, lost := s.Log.End(), s.State.Load().Lost; end.Index != index || lost != "" {
		t.Errorf("the log ends at %d, want %d; loss: %q", end.Index, index, lost)
	}
}

// Raft acknowledges what it finds at startup without another write.
func TestReopenedStoresAreDurable(t *testing.T) {
	for name, c := range map[string]struct {
		kind  vfs.OpKind
		file  string
		write func(*Stores) error
	}{
		"segment":       {vfs.OpSync, ".wal", func(s *Stores) error { return s.Log.StoreLogs(cmds(6, 9)) }},
		"segment name":  {vfs.OpSyncDir, "wal", func(s *Stores) error { return errors.Join(s.Log.DeleteRange(5, 5), s.Log.StoreLogs(cmds(5, 9))) }},
		"snapshot name": {vfs.OpSyncDir, "snapshots", func(s *Stores) error { return writeSnap(s.Snapshots, 9, 1, nil) }},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			s := d.open()
			rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
			d.failing(c.kind, c.file, func() error { return c.write(s) })
			wantEnd(t, d.restart(s), 9)
			wantEnd(t, d.powerCut(), 9)
		})
	}
}

// The first start was killed after it had created a directory, but before it had synced the name.
func TestReopenedDirectoriesAreDurable(t *testing.T) {
	for _, dir := range []string{"/raft", "/raft/snapshots"} {
		d := newDisk(t)
		rafttest.Must(t, errors.Join(d.open().Close(), vfs.RemoveAll(d.mem, dir), d.mem.SyncDir(filepath.Dir(dir)), d.mem.MkdirAll(dir)))
		rafttest.Must(t, d.receive(d.open(), 9, 1))
		wantEnd(t, d.powerCut(), 9)
	}
}

func TestLossOfAReceivedSnapshotIsDetected(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, d.receive(s, 9, 1))
	rafttest.Must(t, d.mem.Remove(s.Snapshots.Path(s.Log.Snapshot())))
	if s.Reload() == nil {
		t.Error("Raft may be reopened without its snapshot")
	}
	if !d.restart(s).State.Load().EntriesLost {
		t.Error("no loss is recorded")
	}
}

func TestFailedAppendAfterTruncationReopensRaft(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	d.failing(vfs.OpWriteAt, ".wal", func() error { return s.Log.StoreLogs(cmds(6, 6)) })
	if wantEnd(t, s, 5); d.stale {
		t.Fatal("a failed append alone reopens Raft")
	}
	rafttest.Must(t, s.Log.DeleteRange(4, 5))
	d.failing(vfs.OpWriteAt, ".wal", func() error { return s.Log.StoreLogs(cmds(4, 4)) })
	if err := s.Log.StoreLogs(cmds(4, 4)); !d.stale || !errors.Is(err, errStale) {
		t.Fatalf("reopen requested: %v; the next append returned %v", d.stale, err)
	}
	rafttest.Must(t, s.Reload())
	rafttest.Must(t, s.Log.StoreLogs(cmds(4, 4)))
}

func TestFailedTruncationDoesNotHideLaterAppends(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	d.failing(vfs.OpSync, walSegmentsFile, func() error { return s.Log.DeleteRange(4, 5) })
	rafttest.Must(t, s.Log.StoreLogs(cmds(6, 7)))
	wantEnd(t, d.restart(s), 7)
}

func TestFailedAppendLeavesNoRemains(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	failed := cmds(1, 3)
	failed[2].Data = []byte("remains")
	d.failing(vfs.OpSync, ".wal", func() error { return s.Log.StoreLogs(failed) })
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 1)))
	if d.contains("/raft/wal", "remains") {
		t.Error("the segment still has a part of the failed append")
	}
}

func (d *disk) contains(dir, text string) bool {
	names, err := d.mem.ReadDir(dir)
	rafttest.Must(d.t, err)
	return slices.ContainsFunc(names, func(name string) bool {
		data, err := vfs.ReadFile(d.mem, filepath.Join(dir, name))
		rafttest.Must(d.t, err)
		return bytes.Contains(data, []byte(text))
	})
}

func TestCompactedEntriesAreNotReturned(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 12)))
	rafttest.Must(t, writeSnap(s.Snapshots, 10, 1, nil))
	rafttest.Must(t, s.Log.DeleteRange(1, 10))
	var e raft.Log
	if err := s.Log.GetLog(10, &e); err != raft.ErrLogNotFound { // Raft compares with ==
		t.Errorf("the last entry of the snapshot reads as %+v, %v", e, err)
	}
	if _, ok := any(s.Log).(raft.MonotonicLogStore); ok {
		t.Error("Raft would delete the whole log after each InstallSnapshot")
	}
}

func TestReceivedSnapshotKeepsOnlyAMatchingLog(t *testing.T) {
	for name, c := range map[string]struct {
		log    span
		end    uint64
		reopen bool
	}{
		"matching":                {span{2, 120, 3}, 120, true},
		"behind":                  {span{2, 90, 3}, 100, false},
		"behind, in a later term": {span{2, 90, 9}, 100, false},
		"conflicting":             {span{2, 120, 2}, 100, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			s := d.open()
			rafttest.Must(t, s.Log.StoreLogs(entries(servers("a"), c.log)))
			rafttest.Must(t, d.receive(s, 100, 3))
			if kept := readable(s.Log, 2, 2) == nil; d.stale != c.reopen || kept != (c.end > 100) {
				t.Errorf("reopen requested: %v, log kept: %v", d.stale, kept)
			}
			rafttest.Must(t, s.Reload())
			wantEnd(t, s, c.end)
			for _, index := range []uint64{1, c.end + 2} {
				if err := s.Log.StoreLog(&raft.Log{Index: index, Term: 3}); !errors.Is(err, errGap) {
					t.Errorf("append of %d: %v", index, err)
				}
			}
			rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: c.end + 1, Term: 3}))
			wantEnd(t, d.restart(s), c.end+1)
		})
	}
}

func TestOvertakenLocalSnapshotFails(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	local, err := s.Snapshots.Create(1, 5, 1, servers("a"), 1, nil)
	rafttest.Must(t, err)
	rafttest.Must(t, d.receive(s, 100, 3))
	if err := local.Close(); !errors.Is(err, errSnapshotStale) {
		t.Errorf("Close returned %v", err)
	}
	wantEnd(t, s, 100)
}

func TestAppliedEntriesAreNotOverwritten(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	d.applied = 4
	rafttest.Must(t, s.Log.DeleteRange(5, 5))
	if err := s.Log.DeleteRange(4, 4); err == nil || d.fatal == nil || !s.State.Load().Diverged {
		t.Errorf("truncation returned %v, and stopped the node with %v", err, d.fatal)
	}
	wantEnd(t, s, 4)
}

func TestEndIncludesAnAppendInProgress(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, d.receive(s, 9, 1))
	var got []EntryID
	s.Log.opts.BeforeAppend = func(prev EntryID, _ []*raft.Log) { got = append(got, prev, s.Log.End()) }
	rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: 10, Term: 2}))
	if want := []EntryID{{Index: 9, Term: 1}, {Index: 10, Term: 2}}; !slices.Equal(got, want) {
		t.Errorf("previous entry and end: %v, want %v", got, want)
	}
}

func TestReplayDoesNotLowerRecordedVoters(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, s.State.recordVoters(Configuration{servers("a", "b", "c"), 7}.IDs()))
	rafttest.Must(t, s.State.recordLoss("test", true))
	rafttest.Must(t, s.Log.StoreLogs(entries(servers("a"))))
	if r := s.State.Load(); len(r.Voters) != 3 {
		t.Errorf("recorded voters: %v", r.Voters)
	}
}

func TestAbandonedLogIsSetAside(t *testing.T) {
	for name, abandon := range map[string]func(*Stores) error{
		"discard": (*Stores).Discard,
		"recover": func(s *Stores) error {
			return s.Replace(EntryID{Index: 100, Term: 2}, servers("a"), strings.NewReader("state"))
		},
		"accept loss": func(s *Stores) error {
			s.wal.hidden.Store(1)
			rafttest.Must(t, vfs.WriteFileAtomic(s.opts.FS, s.path(AcceptLossFile), nil))
			_, err := s.AcceptLoss()
			return err
		},
	} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("only copy")}))
		rafttest.Must(t, abandon(s))
		if readable(d.powerCut().Log, 1, 1) == nil || !d.contains("/raft/wal.damaged-0", "only copy") {
			t.Errorf("%s: the entry was not moved out of the log", name)
		}
	}
}
