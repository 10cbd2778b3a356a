package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// ErrSnapshotCorrupt reports a snapshot file that fails verification.
var ErrSnapshotCorrupt = errors.New("raftmeta: snapshot file is corrupt")

// errSnapshotStale rejects a snapshot that would move the state backwards.
var errSnapshotStale = errors.New("raftmeta: snapshot is outdated")

const (
	snapFormat  = 1
	snapMagic   = "BNBSNAP1"
	snapSuffix  = ".snap"
	snapTmp     = ".tmp"
	snapFixed   = 16   // magic, length of the JSON, its checksum
	snapBlock   = 4096 // a written snapshot's body begins at a multiple of this
	snapMaxHead = 1 << 20
	snapKeep    = 2

	snapSyncEvery  = 4 << 20              // bytes of a local snapshot between two syncs
	snapPauseRatio = 2                    // ratio of pause to work
	snapMaxPause   = 5 * time.Millisecond // writing 64 KiB takes a fraction of this
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SnapshotStore keeps the latest two snapshots as files named <index>-<term>.snap. A file gets that
// name only when it is complete and synced.
type SnapshotStore struct {
	fs       vfs.FS
	dir      string
	log      *slog.Logger
	opts     Options
	onStored func(s snapshotInfo, received bool) error // called once the file is durable
	seq      atomic.Uint64                             // makes the names of temporary files unique
}

var _ raft.SnapshotStore = (*SnapshotStore)(nil)

// openSnapshotStore creates the directory if necessary, and removes unfinished snapshots.
func openSnapshotStore(o Options, onStored func(snapshotInfo, bool) error) (*SnapshotStore, error) {
	fs, dir := o.FS, filepath.Join(o.Dir, "snapshots")
	if err := vfs.EnsureDir(fs, dir); err != nil {
		return nil, fmt.Errorf("raftmeta: snapshot directory: %w", err)
	}
	names, err := fs.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: list snapshots: %w", err)
	}
	for _, n := range names {
		if strings.HasSuffix(n, snapSuffix+snapTmp) {
			if err := fs.Remove(filepath.Join(dir, n)); err != nil {
				return nil, fmt.Errorf("raftmeta: remove unfinished snapshot: %w", err)
			}
		}
	}
	if err := fs.SyncDir(dir); err != nil { // the previous process may have been killed after a rename
		return nil, fmt.Errorf("raftmeta: snapshot directory: %w", err)
	}
	return &SnapshotStore{fs: fs, dir: dir, log: o.Logger, opts: o, onStored: onStored}, nil
}

// snapshotInfo is what the log needs to know of a snapshot.
type snapshotInfo struct {
	end    EntryID
	config Configuration
}

// Path returns the file of the snapshot that ends at an entry.
func (s *SnapshotStore) Path(end EntryID) string {
	return filepath.Join(s.dir, snapName(end.Index, end.Term))
}

// setAside renames snapshots, so that they are neither used nor deleted.
func (s *SnapshotStore) setAside(names ...string) error {
	for _, name := range names {
		path := filepath.Join(s.dir, name)
		if err := errors.Join(s.fs.Rename(path, path+setAsideSuffix), s.fs.SyncDir(s.dir)); err != nil {
			return fmt.Errorf("raftmeta: set snapshot aside: %w", err)
		}
	}
	return nil
}

// replaceCorrupt handles corruption found while the node runs. The state in memory is intact.
func (s *SnapshotStore) replaceCorrupt(name string, cause error) {
	s.log.Error("snapshot is corrupt; taking a new one", "file", name, "error", errors.Join(cause, s.setAside(name)))
	s.opts.OnCorruptSnapshot()
}

func snapName(index, term uint64) string { return fmt.Sprintf("%020d-%d%s", index, term, snapSuffix) }

// newest returns the latest intact snapshot, and the names of corrupt later ones.
func (s *SnapshotStore) newest() (latest snapshotInfo, corrupt []string, err error) {
	names, err := s.names()
	if err != nil {
		return latest, nil, err
	}
	for _, n := range names {
		f, err := OpenSnapshotFile(s.fs, filepath.Join(s.dir, n))
		if err == nil {
			return f.header.info(), corrupt, f.Close()
		}
		if !errors.Is(err, ErrSnapshotCorrupt) {
			return latest, nil, err
		}
		s.log.Error("snapshot skipped", "file", n, "error", err)
		corrupt = append(corrupt, n)
	}
	return latest, corrupt, nil
}

// names lists the snapshot files, newest first.
func (s *SnapshotStore) names() ([]string, error) {
	all, err := s.fs.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: list snapshots: %w", err)
	}
	type named struct {
		index, term uint64
		name        string
	}
	var found []named
	for _, n := range all {
		var f named
		if _, err := fmt.Sscanf(n, "%d-%d"+snapSuffix, &f.index, &f.term); err == nil && snapName(f.index, f.term) == n {
			f.name = n
			found = append(found, f)
		}
	}
	slices.SortFunc(found, func(a, b named) int {
		return cmp.Or(cmp.Compare(b.index, a.index), cmp.Compare(b.term, a.term))
	})
	names := make([]string, len(found))
	for i, f := range found {
		names[i] = f.name
	}
	return names, nil
}

// List implements raft.SnapshotStore. It returns snapshots with a valid header, newest first. It sets aside
// those with a corrupt header, and requests a new snapshot.
func (s *SnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, n := range names {
		f, err := s.fs.Open(filepath.Join(s.dir, n))
		if errors.Is(err, vfs.ErrNotExist) {
			continue // pruned since the listing
		}
		if err != nil {
			return nil, fmt.Errorf("raftmeta: open snapshot: %w", err)
		}
		h, _, err := readSnapHeader(f)
		err = errors.Join(err, f.Close())
		if errors.Is(err, ErrSnapshotCorrupt) {
			s.replaceCorrupt(n, err)
			continue
		}
		if err != nil {
			return nil, err
		}
		metas = append(metas, h.meta(n))
	}
	return metas, nil
}

// Open implements raft.SnapshotStore.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	f, err := OpenSnapshotFile(s.fs, filepath.Join(s.dir, id))
	if errors.Is(err, ErrSnapshotCorrupt) {
		s.replaceCorrupt(id, err)
	}
	if err != nil {
		return nil, nil, err
	}
	return f.header.meta(id), f, nil
}

// Create implements raft.SnapshotStore. It rejects a received snapshot that is already applied. The
// transport filters those, but entries can be applied after its check.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	received := s.opts.Installing() == index
	if received && index <= s.opts.Applied() {
		return nil, fmt.Errorf("%w: it ends at %d, applied %d", errSnapshotStale, index, s.opts.Applied())
	}
	k := &snapSink{s: s, received: received, name: snapName(index, term), sum: crc32.New(castagnoli), head: snapHeader{
		Format: snapFormat, Index: index, Term: term, Version: int(version),
		Configuration: raft.EncodeConfiguration(conf), ConfigIndex: confIndex,
	}}
	js := mustJSON(k.head)
	// Reserve space for the fields that are known only at the end.
	k.bodyOffset = (snapFixed + len(js) + 256 + snapBlock - 1) / snapBlock * snapBlock
	k.path = filepath.Join(s.dir, k.name)
	k.tmp = fmt.Sprintf("%s.%d%s%s", strings.TrimSuffix(k.path, snapSuffix), s.seq.Add(1), snapSuffix, snapTmp)
	var err error
	k.f, err = s.fs.Create(k.tmp)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: create snapshot: %w", err)
	}
	k.w = vfs.NewWriter(k.f, int64(k.bodyOffset))
	return k, nil
}

// snapSink writes one snapshot. It is used by one goroutine.
//
// The body is written to tmp first, from bodyOffset on. Close then writes the header, which has the body's size
// and checksum, syncs the file and renames it to path.
type snapSink struct {
	s               *SnapshotStore
	received        bool
	name, path, tmp string
	bodyOffset      int
	head            snapHeader
	f               vfs.File
	w               *vfs.Writer
	sum             hash.Hash32
	done            bool      // f is closed, by Close or Cancel
	unsynced        int       // bytes
	last            time.Time // end of the last pause
}

var _ raft.SnapshotSink = (*snapSink)(nil)

// ID implements raft.SnapshotSink.
func (k *snapSink) ID() string { return k.name }

// Write implements raft.SnapshotSink.
func (k *snapSink) Write(p []byte) (int, error) {
	n, err := k.w.Write(p)
	_, _ = k.sum.Write(p[:n]) // a hash never fails
	k.head.BodySize += int64(n)
	// The leader waits for a received snapshot. Without a running node, there are no proposals to delay.
	unthrottled := k.received || k.s.opts.Stopped == nil
	if err != nil || unthrottled {
		return n, err
	}
	k.unsynced += n
	if k.unsynced >= snapSyncEvery {
		k.unsynced = 0
		err = k.f.Sync()
	}
	k.throttle()
	return n, err
}

// throttle pauses between the chunks of a local snapshot, to leave CPU for proposals. For the same
// reason Write syncs periodically: one large sync would delay the log's.
func (k *snapSink) throttle() {
	worked := snapMaxPause / snapPauseRatio
	if !k.last.IsZero() {
		worked = min(worked, time.Since(k.last))
	}
	pause := time.NewTimer(snapPauseRatio * worked)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-k.s.opts.Stopped:
	}
	k.last = time.Now()
}

// Cancel implements raft.SnapshotSink. It does nothing after Close or Cancel.
func (k *snapSink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.f.Close(), k.s.fs.Remove(k.tmp))
}

// Close implements raft.SnapshotSink. It makes the snapshot durable, then updates the log.
func (k *snapSink) Close() error {
	if k.done {
		return nil
	}
	err := k.finish()
	if err != nil {
		return errors.Join(fmt.Errorf("raftmeta: finish snapshot %s: %w", k.name, err), k.Cancel())
	}
	k.done = true
	err = k.f.Close()
	if err == nil {
		err = k.s.fs.Rename(k.tmp, k.path)
	}
	if err != nil {
		return fmt.Errorf("raftmeta: finish snapshot %s: %w", k.name, errors.Join(err, k.s.fs.Remove(k.tmp)))
	}
	err = k.s.fs.SyncDir(k.s.dir)
	if err != nil {
		// Raft could now list a snapshot that is not durable, so the node must stop.
		err = fmt.Errorf("raftmeta: finish snapshot %s: %w", k.name, err)
		k.s.opts.OnFatal(err)
		return err
	}
	k.s.prune()
	return k.s.onStored(k.head.info(), k.received)
}

// finish completes and writes the header, and syncs the temporary file.
func (k *snapSink) finish() error {
	if k.s.opts.Describe != nil {
		body := io.NewSectionReader(k.f, int64(k.bodyOffset), k.head.BodySize)
		var err error
		k.head.Level, k.head.Cluster, err = k.s.opts.Describe(body)
		if err != nil {
			return err
		}
	}
	k.head.BodyCRC = k.sum.Sum32()
	js := mustJSON(k.head)
	if snapFixed+len(js) > k.bodyOffset {
		return fmt.Errorf("header of %d bytes does not fit into %d", len(js), k.bodyOffset)
	}
	js = append(js, bytes.Repeat([]byte{' '}, k.bodyOffset-snapFixed-len(js))...)
	if _, err := k.f.WriteAt(frameSnapHeader(js), 0); err != nil {
		return err
	}
	return k.f.Sync()
}

// prune removes all but the latest snapshots. The next call retries a failure.
func (s *SnapshotStore) prune() {
	names, err := s.names()
	if err != nil || len(names) <= snapKeep {
		return
	}
	for _, n := range names[snapKeep:] {
		if err := s.fs.Remove(filepath.Join(s.dir, n)); err != nil {
			s.log.Warn("failed to remove an old snapshot", "file", n, "error", err)
		}
	}
}
