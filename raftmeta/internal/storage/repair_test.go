package storage

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

func (d *disk) createAcceptLossFile() {
	rafttest.Must(d.t, vfs.WriteFileAtomic(d.mem, "/raft/"+AcceptLossFile, nil))
}

func acceptLoss(s *Stores) error {
	_, err := s.AcceptLoss()
	return err
}

// openCorrupt returns stores whose first entry is corrupt, and whose second contains "only copy".
func (d *disk) openCorrupt() *Stores {
	s := d.open()
	storeWords(d.t, s, "first", "only copy", "last")
	rafttest.Must(d.t, s.Peers.Record("b", recovery.Progress{Starts: 1}))
	d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte("first"))]++ })
	return d.restart(s)
}

func TestAcceptedLossIsDurableAndAppliesOnce(t *testing.T) {
	d := newDisk(t)
	s := d.openCorrupt()
	d.createAcceptLossFile()
	rafttest.Must(t, acceptLoss(s))
	s = d.powerCut()
	wantEnd(t, s, 0)
	if r := s.State.Load(); r.Generation != 1 || r.EntriesLost || len(s.Peers.IDs()) > 0 {
		t.Errorf("record %+v, peers %v", r, s.Peers.IDs())
	}
	if !d.contains("/raft/wal.damaged-0", "only copy") {
		t.Error("the entries behind the corruption were not kept")
	}
	again, err := s.AcceptLoss()
	if again || err != nil {
		t.Errorf("at the next start: %t, %v", again, err)
	}
}

// The loser of a conflict must not continue with its log.
func TestAcceptedLossOfAConflictDiscardsTheLog(t *testing.T) {
	for _, lost := range []RecoveryState{{Overtaken: "b"}, {Discard: true}} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.State.Update(func(r *Record) { r.RecoveryState = lost }))
		d.createAcceptLossFile()
		rafttest.Must(t, acceptLoss(s))
		s = d.powerCut()
		again, err := s.AcceptLoss()
		rafttest.Must(t, err)
		if r := s.State.Load(); again || !r.Discard || r.Overtaken != "" || r.Generation != 0 {
			t.Errorf("%+v became %+v; accepted again: %t", lost, r, again)
		}
	}
}

func TestDiscardIsDurable(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs(entries(servers("a"), span{2, 5, 1})))
	rafttest.Must(t, writeSnap(s.Snapshots, 3, 1, []byte("only state")))
	rafttest.Must(t, s.State.Update(func(r *Record) { r.Discard = true }))
	rafttest.Must(t, s.Discard())
	s = d.powerCut()
	r := s.State.Load()
	if s.Log.End().Index != 0 || !r.EntriesLost || r.Discard || r.Generation != 1 || r.Voters != nil {
		t.Errorf("the log ends at %v; record %+v", s.Log.End(), r)
	}
	if !d.contains("/raft/wal.damaged-0", "only state") {
		t.Error("the copy of the log lacks its snapshot")
	}
}

func TestUnreadableFileDoesNotPreventACopyOfTheLog(t *testing.T) {
	for readError, copied := range map[error]bool{syscall.EIO: true, syscall.ENOMEM: false} {
		d := newDisk(t)
		s := d.openCorrupt()
		d.fail = func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && strings.HasSuffix(op.Name, walSegmentsFile) {
				return readError
			}
			return nil
		}
		err := s.preserveLog()
		if (err == nil) != copied || copied != d.keeps("only copy") {
			t.Errorf("%v: the copy returned %v", readError, err)
		}
	}
}

// keeps reports whether the first copy of the log contains a text.
func (d *disk) keeps(text string) bool {
	const dir = "/raft/wal.damaged-0"
	_, err := d.mem.Stat(dir)
	return err == nil && d.contains(dir, text)
}

// Each write, sync or rename of an operation fails in turn, and the power is cut afterwards. An operation
// that reports success is complete, and no failure loses the abandoned entries.
func TestRepairsSurviveAFailureAtAnyStep(t *testing.T) {
	for name, c := range map[string]struct {
		run  func(*Stores) error
		done func(*Stores) bool
	}{
		"accept loss": {acceptLoss, func(s *Stores) bool {
			return s.State.Load().Lost == "" && len(s.Peers.IDs()) == 0
		}},
		"discard": {(*Stores).Discard, func(s *Stores) bool { return s.State.Load().Generation == 1 }},
		"replace": {
			func(s *Stores) error {
				return s.Replace(EntryID{Index: 100, Term: 2}, raft.Configuration{}, strings.NewReader("state"))
			},
			func(s *Stores) bool { return s.Log.End().Index == 100 },
		},
	} {
		for step := int32(1); ; step++ {
			d := newDisk(t)
			s := d.openCorrupt()
			d.createAcceptLossFile()
			var writes atomic.Int32
			d.fail = func(op vfs.Op) error {
				switch op.Kind {
				case vfs.OpCreate, vfs.OpWriteAt, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename:
					count := writes.Add(1)
					if count == step {
						return syscall.EIO
					}
				}
				return nil
			}
			err := c.run(s)
			injected := writes.Load() >= step
			d.mem = afterPowerCut(d.mem)
			if !d.contains("/raft/wal", "only copy") && !d.keeps("only copy") {
				t.Fatalf("%s: the entries are gone after a failure at step %d", name, step)
			}
			if err != nil && !errors.Is(err, syscall.EIO) {
				t.Fatalf("%s, step %d: %v", name, step, err)
			}
			s = d.open()
			if err == nil && !c.done(s) {
				t.Fatalf("%s: the failure at step %d was not reported", name, step)
			}
			if !injected {
				break
			}
		}
	}
}

func TestAcceptedLossRaisesTheTermToThatOfTheLog(t *testing.T) {
	for stored, want := range map[uint64]uint64{0: 3, 5: 5} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.Log.StoreLog(&raft.Log{Index: 1, Term: 3}))
		rafttest.Must(t, errors.Join(s.State.SetUint64([]byte(keyTerm), stored), s.State.recordLoss("test", false)))
		d.createAcceptLossFile()
		rafttest.Must(t, acceptLoss(s))
		if got := s.State.Load().Term; got != want {
			t.Errorf("term %d became %d, want %d", stored, got, want)
		}
	}
}

// The file would accept the next loss as well.
func TestLossIsNotAcceptedUnlessTheFileIsDurablyRemoved(t *testing.T) {
	for kind, name := range map[vfs.OpKind]string{vfs.OpRemove: AcceptLossFile, vfs.OpSyncDir: "/raft"} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, s.State.recordLoss("test", true))
		d.createAcceptLossFile()
		d.failing(kind, name, func() error { return acceptLoss(s) })
		if s.State.Load().Lost == "" {
			t.Errorf("the loss was accepted after a failed %v", kind)
		}
	}
}

func TestDiscardForgetsTheRecoveryAndKeepsEarlierCopies(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	for _, word := range []string{"first log", "second log"} {
		storeWords(t, s, word)
		rafttest.Must(t, s.State.Update(func(r *Record) {
			r.Recovered = 5
			r.VotersIndex = 7
			r.PreviousVoters = Configuration{Configuration: servers("a")}.IDs().Voters
		}))
		rafttest.Must(t, s.Discard())
	}
	if r := s.State.Load(); r.Recovered != 0 || r.VotersIndex != 0 || r.PreviousVoters != nil {
		t.Errorf("record %+v", r)
	}
	if !d.keeps("first log") || !d.contains("/raft/wal.damaged-1", "second log") {
		t.Error("a copy of the log is missing")
	}
}

func TestDiscardFailsUnlessTheSnapshotsAreDurablySetAside(t *testing.T) {
	for _, c := range []struct {
		kind vfs.OpKind
		name string
	}{{vfs.OpReadDir, "/wal"}, {vfs.OpReadDir, "snapshots"}, {vfs.OpRename, snapSuffix}, {vfs.OpSyncDir, "snapshots"}} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.State.Update(func(r *Record) { r.Discard = true })))
		d.failing(c.kind, c.name, s.Discard)
		if !d.powerCut().State.Load().Discard {
			t.Errorf("%+v: the next start does not repeat the call", c)
		}
	}
}

func TestLogIsNotReplacedByAnIncompleteSnapshot(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one")
	body := bufio.NewReader(io.MultiReader(strings.NewReader("half"), iotest.ErrReader(syscall.EIO)))
	err := s.Replace(EntryID{Index: 100, Term: 2}, servers("a"), body)
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("Replace returned %v", err)
	}
	wantEnd(t, d.restart(s), 1)
}

func TestTruncationKeepsTheEntriesBeforeTheCorruptOne(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one", "two", "three")
	d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte("two"))]++ })
	s = d.restart(s)
	first, last, err := bounds(s.Log)
	if err != nil || first != 1 || last != 1 || readable(s.Log, 2, 2) != raft.ErrLogNotFound {
		t.Errorf("the log is %d..%d, %v; or the corrupt entry is not hidden", first, last, err)
	}
	rafttest.Must(t, s.TruncateCorrupt())
	rafttest.Must(t, readable(d.powerCut().Log, 1, 1))
}

func TestLogWhoseFirstEntryIsCorruptLooksEmpty(t *testing.T) {
	first, last, err := bounds(newDisk(t).openCorrupt().Log)
	if err != nil || first != 0 || last != 0 {
		t.Errorf("the log is %d..%d, %v", first, last, err)
	}
}
