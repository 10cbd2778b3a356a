package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// stored is what a node has on its disk, as raft reads it.
type stored struct {
	log  map[uint64]string
	snap EntryID
	vote Record
}

func readStored(t testing.TB, dir string) stored {
	t.Helper()
	s, err := Open(Options{Dir: dir, SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	defer func() { rafttest.Must(t, s.Close()) }()
	got := stored{map[uint64]string{}, s.Log.Snapshot(), s.State.Load()}
	first, last, err := bounds(s.Log)
	rafttest.Must(t, err)
	for i := first; i > 0 && i <= last; i++ {
		var e raft.Log
		rafttest.Must(t, s.Log.GetLog(i, &e))
		got.log[i] = fmt.Sprintf("%d/%d/%d/%s/%s", e.Index, e.Term, e.Type, e.Data, e.Extensions)
	}
	return got
}

// After any corruption, truncation or removal of a file, reads return only what was stored, and any
// loss is detected.
func TestAnyCorruptionIsDetected(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testtool.Seed(t), 1))
	intact := filepath.Join(t.TempDir(), "sound")
	s, err := Open(Options{Dir: intact, SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	es := cmds(1, 60)
	for i, e := range es {
		e.Data, e.Term = bytes.Repeat([]byte(fmt.Sprintf("topic-%d.", i)), 40), 1+e.Index/20
	}
	es[31].Type, es[31].Data = raft.LogConfiguration, raft.EncodeConfiguration(servers("A", "B", "C"))
	for at := 0; at < len(es); at += 3 {
		rafttest.Must(t, s.Log.StoreLogs(es[at:at+3]))
	}
	rafttest.Must(t, s.State.SetUint64([]byte(keyTerm), 7))
	rafttest.Must(t, s.State.SetUint64([]byte(keyVotedIn), 7))
	rafttest.Must(t, s.State.Set([]byte(keyVotedFor), []byte("B")))
	rafttest.Must(t, writeSnap(s.Snapshots, 30, es[29].Term, []byte("state")))
	rafttest.Must(t, s.Log.DeleteRange(1, 20))
	rafttest.Must(t, s.Close())
	want := readStored(t, intact)
	if len(want.log) != 40 || want.vote.Lost != "" {
		t.Fatalf("%d entries, %+v", len(want.log), want.vote)
	}
	var files []string
	rafttest.Must(t, filepath.WalkDir(intact, func(p string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != ".lock" {
			files = append(files, p[len(intact)+1:])
		}
		return err
	}))
	losses := 0
	for round := range 400 {
		dir := filepath.Join(t.TempDir(), strconv.Itoa(round))
		rafttest.Must(t, os.CopyFS(dir, os.DirFS(intact)))
		file := files[round%len(files)]
		what := corruptFile(t, rng, filepath.Join(dir, file))
		got := readStored(t, dir)
		lost := got.vote.Lost != ""
		for i, e := range got.log {
			if e != want.log[i] {
				t.Fatalf("%s of %s: entry %d is %.40q, was %.40q", what, file, i, e, want.log[i])
			}
		}
		if !lost && (len(got.log) == 0 || got.log[60] != want.log[60]) {
			t.Fatalf("%s of %s: undetected loss of entries, %d remain", what, file, len(got.log))
		}
		if v := got.vote; !lost && (v.Term != 7 || v.VotedIn != 7 || string(v.VotedFor) != "B") {
			t.Fatalf("%s of %s: undetected change of the vote to %+v", what, file, v)
		}
		if !lost && got.snap.Index != 30 && got.log[1] == "" {
			t.Fatalf("%s of %s: undetected loss of the snapshot", what, file)
		}
		if lost {
			losses++
			refetch(t, dir, what+" of "+file)
		}
		rafttest.Must(t, os.RemoveAll(dir))
	}
	t.Logf("%d of 400 damaged files caused a loss", losses)
	if losses == 0 {
		t.Error("no corruption caused a loss, so the test proves nothing")
	}
}

// refetch truncates a corrupt log and appends to it, as a recovering node does.
func refetch(t testing.TB, dir, what string) {
	t.Helper()
	s, err := Open(Options{Dir: dir, SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	rafttest.Must(t, s.TruncateCorrupt())
	first, last, err := bounds(s.Log)
	rafttest.Must(t, err)
	end := s.Log.End()
	if last > 0 {
		rafttest.Must(t, readable(s.Log, first, last))
	}
	next := cmds(max(last, s.Log.Snapshot().Index)+1, end.Index+60)
	for _, e := range next {
		e.Term = 9
	}
	rafttest.Must(t, s.Log.StoreLogs(next))
	rafttest.Must(t, s.Close())
	s, err = Open(Options{Dir: dir, SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	defer func() { rafttest.Must(t, s.Close()) }()
	if now := s.Log.End(); now != (EntryID{Index: end.Index + 60, Term: 9}) || s.wal.hidden.Load() != 0 {
		t.Fatalf("%s: the log ended at %v, 60 entries later at %v (hidden from %d)", what, end, now, s.wal.hidden.Load())
	}
}

// corruptFile changes, truncates or removes a file.
func corruptFile(t testing.TB, rng *rand.Rand, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	rafttest.Must(t, err)
	used := len(bytes.TrimRight(b, "\x00"))
	at := rng.IntN(max(used, 1))
	if rng.IntN(10) > 0 { // usually pick a non-zero byte rather than preallocated space
		for range rng.IntN(max(used-bytes.Count(b[:used], []byte{0}), 1)) + 1 {
			at++
			for at %= max(used, 1); used > 0 && b[at] == 0; at = (at + 1) % used {
			}
		}
	}
	var what string
	switch k := rng.IntN(10); {
	case k < 7 && used > 0:
		bit := byte(1) << rng.IntN(8)
		b[at] ^= bit
		what = fmt.Sprintf("byte %d changed by %#x", at, bit)
	case k == 7:
		clear(b[at:min(at+512, len(b))])
		what = fmt.Sprintf("512 bytes zeroed at %d", at)
	case k == 8:
		b = b[:at]
		what = fmt.Sprintf("truncation to %d bytes", at)
	default:
		rafttest.Must(t, os.Remove(name))
		return "removal"
	}
	rafttest.Must(t, os.WriteFile(name, b, 0o600))
	return what
}

// Corruption makes the node give up state, so errors that say nothing about the data must not count.
func TestOnlyBadOrMissingDataIsCorruption(t *testing.T) {
	for err, want := range map[error]bool{
		errBothCopiesCorrupt:                     true,
		syscall.EIO:                              true,
		syscall.ENOENT:                           true,
		syscall.EMFILE:                           false,
		syscall.EACCES:                           false,
		vfs.ErrLocked:                            false,
		errors.Join(errWrite, syscall.EIO):       false,
		errors.Join(vfs.ErrRewrite, syscall.EIO): false,
	} {
		if got := isCorruption(err); got != want {
			t.Errorf("%q: got %t", err, got)
		}
	}
}

func TestScanDetectsEntriesOfTheWrongTerm(t *testing.T) {
	for name, c := range map[string]struct {
		log        []*raft.Log
		checkpoint EntryID
	}{
		"the term decreases":     {entries(servers("a"), span{2, 3, 3}, span{4, 4, 2}), EntryID{Index: 4, Term: 2}},
		"the end marker differs": {entries(servers("a"), span{2, 4, 2}), EntryID{Index: 4, Term: 3}},
	} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(s.Log.StoreLogs(c.log), s.wal.markEnd(c.checkpoint, true)))
		s = d.restart(s)
		if !s.State.Load().EntriesLost || s.Log.End().Index != 3 {
			t.Errorf("%s: the log ends at %v; loss: %q", name, s.Log.End(), s.State.Load().Lost)
		}
	}
}

// The snapshot ends at index 10.
func TestLogMustContinueItsSnapshot(t *testing.T) {
	for first, lost := range map[uint64]bool{11: false, 12: true} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.wal.StoreLogs(cmds(first, 15))))
		if r := d.restart(s).State.Load(); r.EntriesLost != lost {
			t.Errorf("the log begins at %d; loss: %q", first, r.Lost)
		}
	}
}

func TestCorruptEntryIsALossOnlyBeyondTheSnapshot(t *testing.T) {
	for word, lost := range map[string]bool{"two": false, "three": true} {
		d := newDisk(t)
		s := d.open()
		storeWords(t, s, "one", "two", "three", "four")
		rafttest.Must(t, writeSnap(s.Snapshots, 2, 1, nil))
		d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte(word))]++ })
		s = d.restart(s)
		if r := s.State.Load(); r.EntriesLost != lost || d.fatal != nil {
			t.Errorf("entry %s is corrupt; loss: %q; fatal error: %v", word, r.Lost, d.fatal)
		}
	}
}

// Without the end marker, the node cannot tell whether it has lost its last entries.
func TestCorruptEndCheckpointIsALoss(t *testing.T) {
	d := newDisk(t)
	rafttest.Must(t, d.open().Close())
	rafttest.Must(t, vfs.WriteFileAtomic(d.mem, "/raft/wal/"+walEndFile, []byte("corrupt")))
	if r := d.open().State.Load(); r.Lost == "" || r.EntriesLost {
		t.Errorf("%+v", r)
	}
}

func TestReadLogReturnsEachEntryOnce(t *testing.T) {
	dir := t.TempDir()
	seedWAL(t, dir, cmds(3, 5))
	var indexes []uint64
	rafttest.Must(t, ReadLog(dir, func(e *raft.Log) error {
		indexes = append(indexes, e.Index)
		return nil
	}))
	if !slices.Equal(indexes, []uint64{3, 4, 5}) {
		t.Errorf("read %v", indexes)
	}
}

// The end marker is the evidence of the loss, and must outlast any number of restarts.
func TestLostTailIsDetectedUntilItIsRepaired(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one", "two", "three")
	d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte("three"))]++ })
	for range 2 {
		s = d.restart(s)
		if r := s.State.Load(); !r.EntriesLost || s.wal.stored.Index != 3 {
			t.Errorf("checkpoint %v; loss: %q", s.wal.stored, r.Lost)
		}
	}
}

// raft-wal would delete the segments that its list does not name.
func TestLogWithoutItsSegmentListIsSetAside(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "only copy")
	rafttest.Must(t, d.mem.Remove("/raft/wal/"+walSegmentsFile))
	d.restart(s)
	if r := d.powerCut().State.Load(); !r.EntriesLost || !d.keeps("only copy") {
		t.Errorf("loss: %q; the entry was kept: %t", r.Lost, d.keeps("only copy"))
	}
}

// Any write or sync of a start may fail. That must not count as a loss, or leave the directory locked.
func TestFailedStartIsNoLoss(t *testing.T) {
	for step := int32(1); ; step++ {
		d := newDisk(t)
		s := d.open()
		storeWords(t, s, "one")
		rafttest.Must(t, s.Close())
		var writes atomic.Int32
		fs := vfs.WithFaults(d.mem, func(op vfs.Op) error {
			switch op.Kind {
			case vfs.OpWriteAt, vfs.OpSync, vfs.OpSyncDir:
				count := writes.Add(1)
				if count == step {
					return syscall.EIO
				}
			}
			return nil
		})
		s, err := Open(Options{Dir: "/raft", FS: fs, SegmentBytes: 64 << 10})
		injected := writes.Load() >= step
		if injected != (err != nil) {
			t.Errorf("step %d: Open returned %v", step, err)
		}
		if err == nil {
			rafttest.Must(t, s.Close())
		}
		wantEnd(t, d.open(), 1)
		if !injected {
			return
		}
	}
}

// The newer of two snapshots ends at index 5.
func TestCorruptSnapshotIsALossUnlessTheLogReachesItsEnd(t *testing.T) {
	for last, lost := range map[uint64]bool{4: true, 5: false} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(s.Log.StoreLogs(cmds(1, last)), writeSnap(s.Snapshots, 2, 1, nil)))
		corrupt := s.Snapshots.Path(EntryID{Index: 5, Term: 1})
		rafttest.Must(t, vfs.WriteFileAtomic(d.mem, corrupt, []byte("corrupt")))
		if r := d.restart(s).State.Load(); r.EntriesLost != lost {
			t.Errorf("the log ends at %d; loss: %q", last, r.Lost)
		}
		_, err := d.mem.Stat(corrupt + setAsideSuffix)
		rafttest.Must(t, err)
	}
}

func TestCorruptEntryWithinTheSnapshotIsDeleted(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	storeWords(t, s, "one", "two", "three")
	rafttest.Must(t, writeSnap(s.Snapshots, 2, 1, nil))
	d.edit(func(segment []byte) { segment[bytes.Index(segment, []byte("one"))]++ })
	first, last, err := bounds(d.restart(s).Log)
	if err != nil || first != 2 || last != 3 {
		t.Errorf("the log is %d..%d, %v", first, last, err)
	}
}

func TestConfigurationIsReadAtTheStart(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.Log.StoreLogs([]*raft.Log{configurationEntry(1, "a"), configurationEntry(2, "a", "b")}))
	if got := d.restart(s).Log.Configuration(); got.Index != 2 {
		t.Errorf("the configuration is %+v", got)
	}
}

// openFailing opens a directory while the n-th operation of the given kinds fails, and closes it again.
func openFailing(t *testing.T, mem *vfs.Mem, n int32, fault error, kinds ...vfs.OpKind) (injected bool, _ error) {
	var operations atomic.Int32
	fs := vfs.WithFaults(mem, func(op vfs.Op) error {
		if !slices.Contains(kinds, op.Kind) {
			return nil
		}
		count := operations.Add(1)
		if count == n {
			return fault
		}
		return nil
	})
	s, err := Open(Options{Dir: "/raft", FS: fs, SegmentBytes: 64 << 10})
	injected = operations.Load() >= n
	if err == nil {
		rafttest.Must(t, s.Close())
	}
	return injected, err
}

// A start repairs the directory, which removes the evidence. Whichever step fails, the loss must remain known.
func TestLossOutlastsAFailedStart(t *testing.T) {
	for _, name := range []string{"wal/" + walSegmentsFile, "wal/" + walEndFile, "snapshots/" + snapName(9, 1)} {
		d := newDisk(t)
		storeWords(t, d.open(), "only copy")
		rafttest.Must(t, vfs.WriteFileAtomic(d.mem, "/raft/"+name, nil))
		corrupted := d.mem
		for step, injected := int32(1), true; injected; step++ {
			mem := afterPowerCut(corrupted)
			var err error
			injected, err = openFailing(t, mem, step, syscall.ENOSPC, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename)
			if !injected {
				rafttest.Must(t, err)
			}
			d.mem = mem
			s := d.powerCut()
			kept := d.contains("/raft/wal", "only copy") || d.keeps("only copy")
			if lost := s.State.Load().Lost; lost == "" || !kept {
				t.Errorf("%s, step %d: the loss is %q; the entry was kept: %t", name, step, lost, kept)
			}
			rafttest.Must(t, s.Close())
		}
	}
}

func TestLackOfFileDescriptorsIsNoLoss(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.Log.StoreLogs(cmds(11, 12)), s.State.Maintain(true), s.Close()))
	intact := d.mem
	for step, injected := int32(1), true; injected; step++ {
		d.mem = afterPowerCut(intact)
		var err error
		injected, err = openFailing(t, d.mem, step, syscall.EMFILE, vfs.OpOpen, vfs.OpOpenRW, vfs.OpReadDir, vfs.OpLock)
		if injected != errors.Is(err, syscall.EMFILE) {
			t.Errorf("step %d: Open returned %v", step, err)
		}
		s = d.open()
		wantEnd(t, s, 12)
		rafttest.Must(t, s.Close())
	}
}

func TestReadLogStopsAtTheFirstError(t *testing.T) {
	dir := t.TempDir()
	seedWAL(t, dir, cmds(3, 5))
	calls := 0
	err := ReadLog(dir, func(*raft.Log) error {
		calls++
		return syscall.EPIPE
	})
	if !errors.Is(err, syscall.EPIPE) || calls != 1 {
		t.Errorf("ReadLog returned %v after %d entries", err, calls)
	}
}
