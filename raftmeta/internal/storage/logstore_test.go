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

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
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
	wantEnd(t, s, 5)
	if d.stale {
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
		"matching":                      {span{2, 120, 3}, 120, true},
		"behind":                        {span{2, 90, 3}, 100, false},
		"behind, in a later term":       {span{2, 90, 9}, 100, false},
		"one entry behind":              {span{2, 99, 3}, 100, false},
		"conflicting in its last entry": {span{2, 100, 2}, 100, true},
		"conflicting":                   {span{2, 120, 2}, 100, true},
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
	s.Log.opts.BeforeAppend = func([]*raft.Log) { got = append(got, s.Log.End()) }
	rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: 10, Term: 2}))
	if want := []EntryID{{Index: 10, Term: 2}}; !slices.Equal(got, want) {
		t.Errorf("end: %v, want %v", got, want)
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

// markStale makes a received snapshot overlap the log of entries 11 to 20.
func (d *disk) markStale(s *Stores) {
	rafttest.Must(d.t, d.receive(s, 10, 1))
	rafttest.Must(d.t, s.Log.StoreLogs(cmds(11, 20)))
	rafttest.Must(d.t, d.receive(s, 15, 1))
}

func TestStaleLogDeletesNothing(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.markStale(s)
	for _, c := range []struct {
		lo, hi uint64
		want   error
	}{{1, 10, nil}, {21, 30, nil}, {1, 11, errStale}, {20, 30, errStale}} {
		err := s.Log.DeleteRange(c.lo, c.hi)
		if !errors.Is(err, c.want) {
			t.Errorf("deleting %d..%d: %v, want %v", c.lo, c.hi, err, c.want)
		}
	}
	rafttest.Must(t, readable(s.Log, 11, 20))
}

// The end marker names the last entry, so that entry stays even if the snapshot covers it.
func TestCompactionKeepsTheLastEntry(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.applied = 5
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	rafttest.Must(t, writeSnap(s.Snapshots, 5, 1, nil))
	rafttest.Must(t, s.Log.DeleteRange(1, 5))
	first, last, err := bounds(s.Log)
	if err != nil || first != 5 || last != 5 {
		t.Errorf("the log is %d..%d, %v", first, last, err)
	}
}

// An end marker that outlived a truncation would look like a loss.
func TestTruncationIsNoLossAfterAPowerCut(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	s = d.restart(s)
	rafttest.Must(t, s.wal.end.f.Sync())
	rafttest.Must(t, s.Log.DeleteRange(4, 5))
	wantEnd(t, d.powerCut(), 3)
}

func TestTruncatedConfigurationIsForgotten(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, s.Log.StoreLogs(entries(servers("a"))))
	rafttest.Must(t, s.Log.StoreLog(configurationEntry(2, "a", "b")))
	rafttest.Must(t, s.Log.StoreLogs(nil))
	if got := s.Log.Configuration(); got.Index != 2 {
		t.Errorf("before the truncation: %+v", got)
	}
	rafttest.Must(t, s.Log.DeleteRange(2, 2))
	if got := s.Log.Configuration(); got.Index != 1 {
		t.Errorf("after the truncation: %+v", got)
	}
}

func configurationEntry(index uint64, voters ...string) *raft.Log {
	data := raft.EncodeConfiguration(servers(voters...))
	return &raft.Log{Index: index, Term: 1, Type: raft.LogConfiguration, Data: data}
}

func TestConfigurationIsStoredOnlyAfterItsVoters(t *testing.T) {
	for _, leaderTerm := range []uint64{0, 1} {
		d := newDisk(t)
		s := d.open()
		s.Log.opts.LeaderTerm = func() uint64 { return leaderTerm }
		d.failing(vfs.OpSync, stateFile, func() error { return s.Log.StoreLog(configurationEntry(1, "a")) })
		wantEnd(t, s, 0)
		if d.stale != (leaderTerm > 0) { // only a leader adopts a configuration that it could not store
			t.Errorf("leader term %d: reopen requested: %t", leaderTerm, d.stale)
		}
	}
}

// edit changes the only log segment in place.
func (d *disk) edit(change func(segment []byte)) {
	names, err := d.mem.ReadDir("/raft/wal")
	rafttest.Must(d.t, err)
	name := filepath.Join("/raft/wal", segmentFiles(names)[0])
	segment, err := vfs.ReadFile(d.mem, name)
	rafttest.Must(d.t, err)
	change(segment)
	f, err := d.mem.OpenRW(name)
	rafttest.Must(d.t, err)
	_, err = f.WriteAt(segment, 0)
	rafttest.Must(d.t, errors.Join(err, f.Sync(), f.Close()))
}

// storeWords appends each word as an entry, from index 1 on.
func storeWords(t *testing.T, s *Stores, words ...string) {
	for i, word := range words {
		rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: []byte(word)}))
	}
}

// A misdirected write leaves an entry with a valid checksum in the place of another.
func TestMisplacedEntryStopsTheNode(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one", "two", "three")
	s = d.restart(s) // empties the cache
	d.edit(func(segment []byte) {
		encoded := func(word string) []byte { // index, term, type and length, then data and checksum
			at := bytes.Index(segment, []byte(word))
			return segment[at-4 : at+len(word)+5]
		}
		copy(encoded("one"), encoded("two"))
	})
	err := readable(s.Log, 1, 1)
	if !errors.Is(err, errEntryCorrupt) || d.fatal == nil || !s.State.Load().EntriesLost {
		t.Errorf("the read returned %v, and stopped the node with %v", err, d.fatal)
	}
}

func TestCorruptLogAcceptsNoEntriesUntilItIsTruncated(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one", "two", "three")
	d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte("two"))]++ })
	s = d.restart(s)
	err := s.Log.StoreLogs(cmds(2, 2))
	if err == nil || !strings.Contains(err.Error(), errEntryCorrupt.Error()) { // Raft's cache does not wrap it
		t.Errorf("the append returned %v", err)
	}
	rafttest.Must(t, s.TruncateCorrupt())
	rafttest.Must(t, s.Log.StoreLogs(cmds(2, 2)))
}

// Peers compare these terms to detect a rollback.
func TestTermIsKnownFromTheEndOfTheSnapshotOn(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(entries(servers("a"), span{2, 3, 2}, span{4, 4, 3})))
	rafttest.Must(t, writeSnap(s.Snapshots, 3, 2, nil))
	for index, want := range map[uint64]uint64{2: 0, 3: 2, 4: 3, 5: 0} {
		if got := s.Log.Term(index); got != want {
			t.Errorf("entry %d has term %d, want %d", index, got, want)
		}
	}
	rafttest.Must(t, d.receive(s, 10, 4))
	if got := s.Log.Term(10); got != 4 {
		t.Errorf("the received snapshot has term %d", got)
	}
	if got := s.Log.Configuration(); len(got.Servers) != 2 {
		t.Errorf("the deleted log still supplies the configuration %+v", got)
	}
}

func TestLogThatDirectlyFollowsTheSnapshotIsKept(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.Log.StoreLogs(cmds(11, 12))))
	wantEnd(t, d.restart(s), 12)
}

func TestDeletionWithinTheSnapshotIsNoCompaction(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.applied = 5
	rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, 5)), writeSnap(s.Snapshots, 5, 1, nil)))
	err := s.Log.DeleteRange(3, 5)
	if err == nil || d.fatal == nil {
		t.Errorf("the truncation returned %v, and stopped the node with %v", err, d.fatal)
	}
}

func TestLeaderSurvivesAFailedAppendOfCommands(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	s.Log.opts.LeaderTerm = func() uint64 { return 1 }
	d.failing(vfs.OpWriteAt, ".wal", func() error { return s.Log.StoreLogs(cmds(1, 1)) })
	if d.stale || !s.Full() {
		t.Errorf("reopen requested: %t; the disk is full: %t", d.stale, s.Full())
	}
}

func TestLogThatBeginsWithAConflictingEntryIsDeleted(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.Log.StoreLogs(cmds(11, 20)), d.receive(s, 11, 2)))
	wantEnd(t, s, 11)
}

func TestSnapshotIsStaleOnlyBelowTheLatest(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, 5)), writeSnap(s.Snapshots, 4, 1, nil)))
	rafttest.Must(t, writeSnap(s.Snapshots, 4, 1, nil))
	err := writeSnap(s.Snapshots, 3, 1, nil)
	if !errors.Is(err, errSnapshotStale) || s.Log.Snapshot().Index != 4 {
		t.Errorf("got %v; the latest snapshot is %v", err, s.Log.Snapshot())
	}
}

func TestCompactionEndsWithTheSnapshot(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.applied = 5
	rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, 5)), writeSnap(s.Snapshots, 3, 1, nil)))
	err := s.Log.DeleteRange(1, 4)
	if err == nil {
		t.Error("an entry beyond the snapshot was deleted")
	}
	rafttest.Must(t, readable(s.wal, 1, 5))
}

// The snapshot names voters a and b.
func TestSnapshotReplacesTheConfigurationOfItsLastEntry(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, errors.Join(s.Log.StoreLog(configurationEntry(1, "a")), writeSnap(s.Snapshots, 1, 1, nil)))
	if got := s.Log.Configuration(); len(got.Servers) != 2 {
		t.Errorf("the configuration is %+v", got)
	}
}

func TestVotersOfAReceivedSnapshotAreDurable(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, d.receive(s, 10, 1))
	state, err := openStateStore(afterPowerCut(d.mem), "/raft")
	rafttest.Must(t, err)
	defer state.close()
	if r := state.Load(); len(r.Voters) != 2 {
		t.Errorf("the recorded voters are %v", r.Voters)
	}
}

func TestNonVoterIsNotRecordedAsAVoter(t *testing.T) {
	c := servers("a", "b")
	c.Servers[1].Suffrage = raft.Nonvoter
	got := Configuration{c, 7}.IDs()
	if len(got.Voters) != 1 || got.Voters[0] != "a" || len(got.Members) != 2 || got.Index != 7 {
		t.Errorf("got %+v", got)
	}
}

// The log must be deleted, and the end marker and the voters written.
func TestLogIsStaleUntilItMatchesAReceivedSnapshot(t *testing.T) {
	for _, file := range []string{walSegmentsFile, walEndFile, stateFile} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
		d.failing(vfs.OpWriteAt, file, func() error { return d.receive(s, 10, 1) })
		d.failing(vfs.OpWriteAt, file, s.Reload)
		err := s.Log.StoreLogs(cmds(11, 11))
		if !d.stale || !errors.Is(err, errStale) {
			t.Errorf("%s: reopen requested: %t; the next append returned %v", file, d.stale, err)
		}
		rafttest.Must(t, errors.Join(s.Reload(), s.Log.StoreLogs(cmds(11, 11))))
		wantEnd(t, d.powerCut(), 11)
	}
}

func TestTruncationIsForgottenAfterAnAppendOrAReload(t *testing.T) {
	for name, next := range map[string]func(*Stores) error{
		"append": func(s *Stores) error { return s.Log.StoreLogs(cmds(4, 4)) },
		"reload": (*Stores).Reload,
	} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, 5)), s.Log.DeleteRange(4, 5), next(s)))
		index := s.Log.End().Index + 1
		d.failing(vfs.OpWriteAt, ".wal", func() error { return s.Log.StoreLogs(cmds(index, index)) })
		if d.stale {
			t.Errorf("after the %s, a failed append reopens Raft", name)
		}
	}
}

func TestAppendFailsWhileAFailedTruncationMayBeOnDisk(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(cmds(1, 5)))
	d.failing(vfs.OpSync, walSegmentsFile, func() error { return s.Log.DeleteRange(4, 5) })
	d.failing(vfs.OpSync, walSegmentsFile, func() error { return s.Log.StoreLogs(cmds(6, 6)) })
	wantEnd(t, s, 5)
}

func TestAppendIsRepeatedUntilItsSegmentHasADurableName(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, 5)), s.Log.DeleteRange(5, 5), s.Reload()))
	d.failing(vfs.OpSyncDir, "wal", func() error { return s.Log.StoreLogs(cmds(5, 6)) })
	rafttest.Must(t, s.Log.StoreLogs(cmds(5, 6)))
	wantEnd(t, d.powerCut(), 6)
}

func TestChecksumCoversEveryFieldOfAnEntry(t *testing.T) {
	intact := entryChecksum(&raft.Log{})
	for _, e := range []*raft.Log{{Index: 1}, {Term: 1}, {Type: raft.LogNoop}, {Data: []byte{0}}} {
		if bytes.Equal(entryChecksum(e), intact) {
			t.Errorf("%+v has the checksum of an empty entry", e)
		}
	}
}

// A read that overlaps the deletion of a segment fails once.
func TestOneFailedReadIsNoLoss(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one")
	s = d.restart(s) // empties the cache
	failed := false
	d.fail = func(op vfs.Op) error {
		if failed || op.Kind != vfs.OpReadAt {
			return nil
		}
		failed = true
		return syscall.EBADF
	}
	rafttest.Must(t, readable(s.Log, 1, 1))
	wantEnd(t, s, 1)
	if !failed {
		t.Error("the entry was not read from its segment")
	}
}
