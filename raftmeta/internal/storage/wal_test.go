package storage

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

const smallSegment = 8 << 10

func cmds(from, to uint64) (ls []*raft.Log) {
	for i := from; i <= to; i++ {
		ls = append(ls, &raft.Log{Index: i, Term: 1, Data: make([]byte, 400)})
	}
	return ls
}

// summed gives entries the checksums that walLog gives them.
func summed(ls []*raft.Log) []*raft.Log {
	for _, l := range ls {
		l.Extensions = entryChecksum(l)
	}
	return ls
}

// openBareWAL opens raft-wal without this package's workarounds. Tests use it to check that each
// workaround is still needed.
func openBareWAL(t *testing.T, dir string, meta types.MetaStore) *wal.WAL {
	t.Helper()
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentSize(smallSegment), wal.WithLogger(hclog.NewNullLogger()))
	rafttest.Must(t, err)
	return w
}

func readable(l raft.LogStore, from, to uint64) error {
	for i := from; i <= to; i++ {
		var e raft.Log
		if err := l.GetLog(i, &e); err != nil {
			return err
		}
	}
	return nil
}

// A truncated tail, then a restart.
func TestWALTruncatedSegmentAfterReopen(t *testing.T) {
	seed := func(dir string) {
		l, err := openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		rafttest.Must(t, l.StoreLogs(cmds(1, 10)))
		rafttest.Must(t, l.DeleteRange(8, 10))
		rafttest.Must(t, l.StoreLogs(cmds(8, 9)))
		rafttest.Must(t, l.Close())
	}
	bare := t.TempDir()
	seed(bare)
	meta := &walMeta{fs: vfs.OS()}
	w := openBareWAL(t, bare, meta)
	if readable(w, 1, 9) == nil {
		t.Error("raft-wal reads a segment without an index: walFiler.Open is obsolete")
	}
	rafttest.Must(t, w.Close())
	rafttest.Must(t, meta.Close())
	l, err := openWAL(vfs.OS(), bare, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, readable(l, 1, 9))
	if readable(l, 10, 10) == nil {
		t.Error("the truncated entry 10 is readable")
	}
	rafttest.Must(t, l.StoreLogs(cmds(10, 60))) // over more rotations
	rafttest.Must(t, l.Close())
	l, err = openWAL(vfs.OS(), bare, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, readable(l, 1, 60))
	rafttest.Must(t, l.Close())
}

// blockedMeta stops at the commit of a rotation, as a kill there would.
type blockedMeta struct {
	*walMeta
	on      bool
	reached chan struct{}
	resume  chan struct{}
}

func (m *blockedMeta) CommitState(s types.PersistentState) error {
	if m.on {
		m.reached <- struct{}{}
		<-m.resume
	}
	return m.walMeta.CommitState(s)
}

// A kill between a segment's last append and its rotation.
func TestWALKillBeforeRotation(t *testing.T) {
	dir := t.TempDir()
	m := &blockedMeta{walMeta: &walMeta{fs: vfs.OS()}, reached: make(chan struct{}, 1), resume: make(chan struct{})}
	w := openBareWAL(t, dir, m)
	m.on = true
	next := uint64(1)
	for sealed := false; !sealed; next++ {
		rafttest.Must(t, w.StoreLogs(summed(cmds(next, next))))
		files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
		rafttest.Must(t, err)
		if len(files) != 1 {
			t.Fatalf("segments: %v", files)
		}
		sealed = next*400 > smallSegment*3/4 && len(m.reached) == 1
		if next > 40 {
			t.Fatal("no rotation")
		}
		if next*400 > smallSegment-3*400 && !sealed { // give the rotation goroutine its turn
			rafttest.WaitBriefly(func() bool { return len(m.reached) == 1 })
			sealed = len(m.reached) == 1
		}
	}
	last := next - 1
	copies := []string{filepath.Join(t.TempDir(), "bare"), filepath.Join(t.TempDir(), "ours")}
	for _, c := range copies {
		rafttest.Must(t, os.CopyFS(c, os.DirFS(dir)))
	}
	close(m.resume)
	rafttest.Must(t, w.StoreLogs(summed(cmds(next, next)))) // waits for the rotation
	rafttest.Must(t, w.Close())
	rafttest.Must(t, m.Close())

	meta := &walMeta{fs: vfs.OS()}
	b := openBareWAL(t, copies[0], meta)
	if err := b.StoreLogs(cmds(last+1, last+1)); err == nil {
		t.Error("raft-wal's bug is fixed: finishRotation is obsolete")
	}
	rafttest.Must(t, b.Close())
	rafttest.Must(t, meta.Close())
	l, err := openWAL(vfs.OS(), copies[1], smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, readable(l, 1, last))
	rafttest.Must(t, l.StoreLogs(cmds(last+1, last+50)))
	rafttest.Must(t, l.Close())
	l, err = openWAL(vfs.OS(), copies[1], smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, readable(l, 1, last+50))
	rafttest.Must(t, l.Close())
}

// Truncations right after appends that seal a segment.
func TestWALDeleteDuringRotation(t *testing.T) {
	dir := t.TempDir()
	l, err := openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	last := uint64(0)
	for round := range 60 {
		rafttest.Must(t, l.StoreLogs(cmds(last+1, last+9)))
		last += 9
		if round%2 == 0 {
			rafttest.Must(t, l.DeleteRange(last-1, last))
			last -= 2
		}
		if got, _ := l.LastIndex(); got != last {
			t.Fatalf("round %d: last %d, want %d", round, got, last)
		}
	}
	rafttest.Must(t, readable(l, 1, last))
	rafttest.Must(t, l.Close())
	l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, readable(l, 1, last))
	rafttest.Must(t, l.StoreLogs(cmds(last+1, last+9)))
	rafttest.Must(t, l.Close())
}

// Entries deleted from the front of the tail segment.
func TestWALDeletedPrefix(t *testing.T) {
	l, err := openWAL(vfs.OS(), t.TempDir(), smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	defer func() { rafttest.Must(t, l.Close()) }()
	rafttest.Must(t, l.StoreLogs(cmds(1, 10)))
	rafttest.Must(t, l.DeleteRange(1, 6))
	if readable(l.WAL, 6, 6) != nil {
		t.Error("raft-wal's bug is fixed: the workaround in walLog.GetLog is obsolete")
	}
	if readable(l, 6, 6) == nil {
		t.Error("the deleted entry 6 is readable")
	}
	rafttest.Must(t, readable(l, 7, 10))
}

// The tail segment retains only entries that were already compacted.
func TestWALTailLosesAllLiveEntries(t *testing.T) {
	dir := t.TempDir()
	l, err := openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, l.StoreLogs(cmds(1, 5)))
	older, err := os.ReadFile(onlySegment(t, dir))
	rafttest.Must(t, err)
	rafttest.Must(t, l.StoreLogs(cmds(6, 10)))
	rafttest.Must(t, l.DeleteRange(1, 7))
	rafttest.Must(t, l.Close())
	rafttest.Must(t, os.WriteFile(onlySegment(t, dir), older, 0o600))
	l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	first, _ := l.FirstIndex()
	if last, _ := l.LastIndex(); first != 0 || last != 0 || l.stored.Index != 10 {
		t.Errorf("log %d..%d, %v was stored", first, last, l.stored)
	}
	rafttest.Must(t, l.StoreLogs(cmds(20, 25)))
	rafttest.Must(t, readable(l, 20, 25))
	rafttest.Must(t, l.Close())
}

func onlySegment(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	rafttest.Must(t, err)
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	return files[0]
}

// If a segment cannot be created, appends fail until it can.
func TestWALSegmentCreationFails(t *testing.T) {
	next := func(dir string) string { // the second segment's file, once the first is full
		files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
		rafttest.Must(t, err)
		if len(files) < 2 {
			return ""
		}
		return filepath.Base(files[1])
	}
	probe, dir := t.TempDir(), t.TempDir()
	l, err := openWAL(vfs.OS(), probe, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	for i := uint64(1); i < 100 && next(probe) == ""; i++ {
		rafttest.Must(t, l.StoreLogs(cmds(i, i)))
		rafttest.Must(t, l.WAL.DeleteRange(i+1, i+1)) // deletes nothing, but waits for a rotation
	}
	rafttest.Must(t, l.Close())
	inTheWay := filepath.Join(dir, next(probe))
	for _, restart := range []bool{false, true} {
		rafttest.Must(t, os.RemoveAll(dir))
		rafttest.Must(t, os.Mkdir(dir, 0o755))
		l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		rafttest.Must(t, os.Mkdir(inTheWay, 0o755))
		last := uint64(0)
		for ; err == nil && last < 100; last++ {
			err = l.StoreLogs(cmds(last+1, last+1))
		}
		last--
		if err == nil {
			t.Fatal("no append needed a new segment")
		}
		if l.StoreLogs(cmds(last+1, last+1)) == nil {
			t.Error("an append succeeded without a segment file")
		}
		if got, err := l.LastIndex(); err != nil || got != last {
			t.Errorf("last entry %d, %v, want %d", got, err, last)
		}
		rafttest.Must(t, readable(l, 1, last))
		rafttest.Must(t, os.Remove(inTheWay))
		if restart {
			rafttest.Must(t, l.Close())
			l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
			rafttest.Must(t, err)
		}
		rafttest.Must(t, l.StoreLogs(cmds(last+1, last+50)))
		rafttest.Must(t, readable(l, 1, last+50))
		rafttest.Must(t, l.DeleteRange(last, last+50))
		rafttest.Must(t, l.Close())
		l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		rafttest.Must(t, readable(l, 1, last-1))
		rafttest.Must(t, l.Close())
	}
}

// fullMeta fails commits as a full disk does.
type fullMeta struct {
	*walMeta
	on atomic.Bool
}

func (m *fullMeta) CommitState(s types.PersistentState) error {
	if m.on.Load() {
		return syscall.ENOSPC
	}
	return m.walMeta.CommitState(s)
}

// After a failed rotation raft-wal must be reopened.
func TestWALRotationFails(t *testing.T) {
	dir := t.TempDir()
	m := &fullMeta{walMeta: &walMeta{fs: vfs.OS()}}
	l, err := openWALWith(vfs.OS(), dir, m, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	m.on.Store(true)
	last := uint64(0)
	for ; err == nil && last < 100; last++ {
		err = l.StoreLogs(cmds(last+1, last+1))
	}
	last--
	if !errors.Is(err, types.ErrSealed) || !l.full.Load() {
		t.Errorf("%v, and the disk counts as full: %v", err, l.full.Load())
	}
	m.on.Store(false)
	if l.StoreLogs(cmds(last+1, last+1)) == nil {
		t.Error("raft-wal's bug is fixed: reopening after a failed rotation is obsolete")
	}
	rafttest.Must(t, l.Close())
	l, err = openWAL(vfs.OS(), dir, smallSegment, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, l.StoreLogs(cmds(last+1, last+1)))
	rafttest.Must(t, readable(l, 1, last+1))
	rafttest.Must(t, l.Close())
}

// A failed checkpoint is reported to the node, but does not fail an append whose entries are
// stored.
func TestWALCheckpointFails(t *testing.T) {
	for _, disk := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		var broken atomic.Bool
		fs := vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
			if broken.Load() && op.Kind == vfs.OpWriteAt && filepath.Base(op.Name) == walEndFile {
				return disk
			}
			return nil
		})
		l, err := openWAL(fs, t.TempDir(), smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		var reported error
		l.onWriteError = func(err error) { reported = err }
		broken.Store(true)
		if err := l.StoreLogs(cmds(1, 3)); err != nil || !errors.Is(reported, disk) {
			t.Errorf("%v during an append: Raft got %v, the node %v", disk, err, reported)
		}
		reported = nil
		if err := l.DeleteRange(3, 3); err == nil || !errors.Is(reported, disk) {
			t.Errorf("%v during a truncation: Raft got %v, the node %v", disk, err, reported)
		}
		broken.Store(false)
		rafttest.Must(t, l.StoreLogs(cmds(4, 5)))
		rafttest.Must(t, readable(l, 1, 5))
		rafttest.Must(t, l.Close())
	}
}
