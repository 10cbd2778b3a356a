package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// olderDir creates a directory in the old format: entries without checksums, and the segment list,
// term and vote in bolt.
func olderDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "raft")
	rafttest.Must(t, vfs.EnsureDir(vfs.OS(), filepath.Join(dir, "wal")))
	seedSnapshot(t, dir, servers("A", "B"), 120, 1, []byte("state"))
	rafttest.Must(t, os.Remove(filepath.Join(dir, stateFile)))
	b, err := boltdb.NewBoltStore(filepath.Join(dir, legacyBoltFile))
	rafttest.Must(t, err)
	rafttest.Must(t, b.SetUint64([]byte(keyTerm), 7))
	rafttest.Must(t, b.SetUint64([]byte(keyVotedIn), 6))
	rafttest.Must(t, b.Set([]byte(keyVotedFor), []byte("B")))
	rafttest.Must(t, b.Close())
	meta := &metadb.BoltMetaDB{}
	w, err := wal.Open(filepath.Join(dir, "wal"), wal.WithMetaStore(meta), wal.WithSegmentSize(smallSegment), wal.WithLogger(hclog.NewNullLogger()))
	rafttest.Must(t, err)
	rafttest.Must(t, w.StoreLogs(cmds(1, 400)[:10]))
	for i := uint64(11); i <= 400; i += 10 {
		rafttest.Must(t, w.StoreLogs(cmds(i, i+9)))
	}
	rafttest.Must(t, w.DeleteRange(1, 100))
	rafttest.Must(t, w.Close())
	rafttest.Must(t, meta.Close())
	return dir
}

// Migration from the old format loses nothing if killed at any step, and adds checksums.
func TestOlderBuildsDirectory(t *testing.T) {
	dir := olderDir(t)
	base := filepath.Dir(dir)
	rafttest.Must(t, os.CopyFS(filepath.Join(base, "before"), os.DirFS(dir)))
	check := func(what, dir string) {
		t.Helper()
		s, err := Open(Options{Dir: dir, SegmentBytes: smallSegment})
		rafttest.Must(t, err)
		defer func() { rafttest.Must(t, s.Close()) }()
		if first, last, err := bounds(s.Log); err != nil || first != 101 || last != 400 {
			t.Fatalf("%s: log %d..%d, %v", what, first, last, err)
		}
		rafttest.Must(t, readable(s.Log, 101, 400))
		if p := s.State.Load(); p.Lost != "" || p.Term != 7 || p.VotedIn != 6 || string(p.VotedFor) != "B" {
			t.Errorf("%s: vote %+v", what, p)
		}
		names, err := os.ReadDir(dir)
		rafttest.Must(t, err)
		for _, n := range names {
			if strings.HasPrefix(n.Name(), "wal.") || n.Name() == legacyBoltFile {
				t.Errorf("%s: %s is left", what, n.Name())
			}
		}
	}
	check("opened", dir)
	check("opened again", dir)
	for what, kill := range map[string]func(dir, wal string){
		"during the copy": func(_, wal string) {
			rafttest.Must(t, os.CopyFS(wal+walNewSuffix, os.DirFS(filepath.Join(dir, "wal"))))
		},
		"between the renames": func(_, wal string) {
			rafttest.Must(t, os.Rename(wal, wal+walOldSuffix))
			rafttest.Must(t, os.CopyFS(wal+walNewSuffix, os.DirFS(filepath.Join(dir, "wal"))))
		},
		"before the old log was removed": func(_, wal string) {
			rafttest.Must(t, os.Rename(wal, wal+walOldSuffix))
			rafttest.Must(t, os.CopyFS(wal, os.DirFS(filepath.Join(dir, "wal"))))
		},
	} {
		d := filepath.Join(base, strings.ReplaceAll(what, " ", "-"))
		rafttest.Must(t, os.CopyFS(d, os.DirFS(filepath.Join(base, "before"))))
		kill(d, filepath.Join(d, "wal"))
		check("killed "+what, d)
	}
}

// emptyOlderLog creates a log of the old format without entries, and returns its Raft directory.
func emptyOlderLog(t *testing.T) string {
	dir := t.TempDir()
	seedState(t, dir)
	rafttest.Must(t, os.Mkdir(filepath.Join(dir, "wal"), 0o755))
	meta := &metadb.BoltMetaDB{}
	w := openBareWAL(t, filepath.Join(dir, "wal"), meta)
	rafttest.Must(t, errors.Join(w.Close(), meta.Close()))
	return dir
}

func TestEmptyOlderLogIsMigrated(t *testing.T) {
	s, err := Open(Options{Dir: emptyOlderLog(t), SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	defer s.Close()
	wantEnd(t, s, 0)
}

// The old log is removed only when the new one has durably taken its place.
func TestFailedMigrationKeepsTheOlderLog(t *testing.T) {
	dir := emptyOlderLog(t)
	var renamed atomic.Bool
	fs := vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && strings.HasSuffix(op.Name, walNewSuffix) {
			renamed.Store(true)
		}
		if op.Kind == vfs.OpSyncDir && renamed.Load() {
			renamed.Store(false)
			return syscall.ENOSPC
		}
		return nil
	})
	_, err := Open(Options{Dir: dir, FS: fs, SegmentBytes: smallSegment})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Open returned %v", err)
	}
	_, err = os.Stat(filepath.Join(dir, "wal"+walOldSuffix, metadb.FileName))
	rafttest.Must(t, err)
}

func TestCorruptOlderLogIsALossAndIsSetAside(t *testing.T) {
	dir := emptyOlderLog(t)
	rafttest.Must(t, os.WriteFile(filepath.Join(dir, "wal", metadb.FileName), []byte("corrupt"), 0o600))
	s, err := Open(Options{Dir: dir, SegmentBytes: smallSegment})
	rafttest.Must(t, err)
	defer s.Close()
	if r := s.State.Load(); !r.EntriesLost {
		t.Errorf("%+v", r)
	}
	onlySegment(t, filepath.Join(dir, "wal"+setAsideSuffix+"-0"))
}
