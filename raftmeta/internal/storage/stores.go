// Package storage implements the stores of hashicorp/raft: log, term and vote, and snapshots.
//
// Open returns a node's Stores, which Raft's goroutines use concurrently. The log is a raft-wal with
// per-entry checksums. Small records are kept in dual-copy files, which survive a torn write or the
// corruption of one copy.
//
// Missing state that the node may have acknowledged is a loss (Record.Lost), after which package recovery decides
// how the node continues. Damaged files are set aside: renamed or copied, and never deleted.
//
// Invariants:
//   - Everything that Raft reads is durable and has passed a checksum.
//   - The log continues the latest snapshot, and returns only entries that were stored.
//   - A loss is recorded in the recovery state before any file is changed because of it.
//   - When a store no longer matches Raft's cache of it, appends fail until Raft is reopened, as a new instance
//     on the same Stores.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const (
	// DefaultSegmentBytes bounds startup time: raft-wal scans the last segment with two reads per entry.
	DefaultSegmentBytes = 16 << 20

	setAsideSuffix = ".damaged"
)

// EntryID identifies a log entry.
type EntryID = recovery.EntryID

// Options configures Open. Only Dir is required. No callback may block.
type Options struct {
	Dir          string
	FS           vfs.FS
	SegmentBytes int
	Logger       *slog.Logger
	// Stopped is closed when the node stops. If it is nil, snapshot writes are not throttled.
	Stopped <-chan struct{}
	// Describe extracts the feature level and cluster ID for a snapshot's header.
	Describe func(body io.Reader) (level uint32, cluster string, err error)

	Applied    func() uint64 // the last index passed to the state machine
	Installing func() uint64 // the index of the snapshot being received, or 0
	LeaderTerm func() uint64 // 0 unless this node leads

	BeforeAppend      func(entries []*raft.Log)
	OnStale           func()      // Raft must handle no more requests, and be reopened after Reload
	OnWriteError      func(error) // Raft itself only logs a failed log write
	OnCorruptSnapshot func()      // a snapshot was set aside, so a new one is needed
	OnFatal           func(error) // the node must stop
}

func (o Options) withDefaults() Options {
	o.FS = cmp.Or(o.FS, vfs.OS())
	o.SegmentBytes = cmp.Or(o.SegmentBytes, DefaultSegmentBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	for _, f := range []*func() uint64{&o.Applied, &o.Installing, &o.LeaderTerm} {
		if *f == nil {
			*f = func() uint64 { return 0 }
		}
	}
	for _, f := range []*func(){&o.OnStale, &o.OnCorruptSnapshot} {
		if *f == nil {
			*f = func() {}
		}
	}
	if o.OnFatal == nil {
		o.OnFatal = func(error) {}
	}
	return o
}

// Stores is the Raft directory of one node.
type Stores struct {
	State     *StateStore
	Peers     *PeerStore
	Log       *LogStore
	Snapshots *SnapshotStore

	opts Options
	lock io.Closer
	wal  *walLog
}

// Open locks, creates and verifies a directory, and completes what a crash interrupted. Corruption
// is no error: it sets Record.Lost, and the log ends before it until TruncateCorrupt is called.
func Open(o Options) (_ *Stores, err error) {
	o = o.withDefaults()
	s := &Stores{opts: o}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := vfs.EnsureDir(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("raftmeta: directory: %w", err)
	}
	s.lock, err = o.FS.Lock(s.path(".lock"))
	if err != nil {
		return nil, fmt.Errorf("raftmeta: open %s (is another process using it?): %w", o.Dir, err)
	}
	// A killed process may have left names that are visible but not durable.
	if err := errors.Join(o.FS.SyncDir(filepath.Dir(o.Dir)), o.FS.SyncDir(o.Dir)); err != nil {
		return nil, fmt.Errorf("raftmeta: directory: %w", err)
	}
	if err := migrateWAL(o.FS, s.path("wal"), o.SegmentBytes, o.Logger); err != nil {
		if !isCorruption(err) {
			return nil, err
		}
		o.Logger.Warn("the metadata log written by an older version is corrupt", "error", err)
	}
	s.State, err = openStateStore(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	s.Peers, err = openPeerStore(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	if err := s.openLog(); err != nil {
		return nil, err
	}
	s.Snapshots, err = openSnapshotStore(o, s.Log.snapshotStored)
	if err != nil {
		return nil, err
	}
	return s, s.verify()
}

func (s *Stores) path(name string) string { return filepath.Join(s.opts.Dir, name) }

// openLog opens the log, or sets an unreadable one aside and starts an empty one.
func (s *Stores) openLog() (err error) {
	o := s.opts
	dir := s.path("wal")
	if err := vfs.EnsureDir(o.FS, dir); err != nil {
		return fmt.Errorf("raftmeta: log directory: %w", err)
	}
	s.wal, err = openWAL(o.FS, dir, o.SegmentBytes, o.Logger)
	if err != nil && isCorruption(err) {
		// The loss is recorded first. After a crash, the empty log would otherwise look like a new one.
		aside := s.setAsideDir()
		err = s.State.recordLoss(fmt.Sprintf("the log cannot be read (%v) and is kept as %s", err, aside), true)
		if err != nil {
			return err
		}
		err = errors.Join(o.FS.Rename(dir, aside), vfs.EnsureDir(o.FS, dir))
		if err != nil {
			return fmt.Errorf("raftmeta: rename the corrupt log: %w", err)
		}
		s.wal, err = openWAL(o.FS, dir, o.SegmentBytes, o.Logger)
	}
	if err != nil {
		return err
	}
	s.wal.onWriteError = o.OnWriteError
	s.Log, err = newLogStore(o, s.wal, s.State)
	return err
}

// Exists reports whether dir holds a log segment or a snapshot.
func Exists(fs vfs.FS, dir string) bool {
	segments, _ := fs.ReadDir(filepath.Join(dir, "wal")) // Open reports an unreadable directory
	snapshots, _ := fs.ReadDir(filepath.Join(dir, "snapshots"))
	return len(segmentFiles(segments))+len(snapshots) > 0
}

// Bootstrap writes the first configuration, unless the node has ever belonged to a cluster. Unlike
// raft.BootstrapCluster, it can be repeated after a crash between its two writes.
func (s *Stores) Bootstrap(c raft.Configuration) error {
	if s.wasMember() {
		return nil
	}
	if err := s.State.SetUint64([]byte(keyTerm), 1); err != nil {
		return err
	}
	return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)})
}

// wasMember reports whether the node has ever belonged to a cluster.
func (s *Stores) wasMember() bool {
	r := s.State.Load()
	switch {
	case r.Term > 1:
		return true // only a bootstrap sets term 1, and the first election is for term 2
	case r.Lost != "":
		return true // the evidence may be what is lost
	}
	return s.Log.End().Index > 0
}

// Reload prepares the stores for another Raft instance. None may be running.
func (s *Stores) Reload() error {
	latest, _, err := s.Snapshots.newest()
	if err != nil {
		return err
	}
	if want := s.Log.Snapshot(); latest.end != want {
		return fmt.Errorf("%w: expected the latest at index %d, found %d: restart this node to recover",
			ErrSnapshotCorrupt, want.Index, latest.end.Index)
	}
	return s.Log.reconcile()
}

// Full reports whether the log or the term is waiting for disk space.
func (s *Stores) Full() bool { return s.wal.full.Load() }

// Close releases the directory.
func (s *Stores) Close() (err error) {
	if s.wal != nil {
		err = s.wal.Close()
	}
	if s.Peers != nil {
		err = errors.Join(err, s.Peers.file.close())
	}
	if s.State != nil {
		err = errors.Join(err, s.State.close())
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}
