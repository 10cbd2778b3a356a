package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// errWrite marks a failed write or sync, which says nothing about the data that is already stored.
var errWrite = errors.New("raftmeta: write")

// isCorruption distinguishes bad or missing data from failed writes and from a lack of resources or
// permissions.
func isCorruption(err error) bool {
	if errors.Is(err, errWrite) || errors.Is(err, vfs.ErrRewrite) {
		return false
	}
	var errno syscall.Errno
	return !errors.Is(err, vfs.ErrLocked) && (!errors.As(err, &errno) || errno == syscall.EIO || errors.Is(err, vfs.ErrNotExist))
}

// verify reads the latest snapshot and the whole log, and records any loss.
func (s *Stores) verify() error {
	snapshot, corrupt, err := s.Snapshots.newest()
	if err != nil {
		return err
	}
	s.Log.snapshot = snapshot
	end, covered, loss, err := s.scanLog(snapshot.end.Index)
	if err != nil {
		return err
	}
	if len(corrupt) > 0 {
		var index uint64
		if _, err := fmt.Sscanf(corrupt[0], "%d-", &index); err != nil || end < index {
			loss = fmt.Sprintf("snapshot %s is corrupt", corrupt[0])
		}
	}
	if stored := s.wal.stored.Index; loss == "" && end < stored {
		loss = fmt.Sprintf("the log ends at %d, but %d was stored", end, stored)
	}
	if s.wal.endCorrupt {
		if err := s.State.recordLoss("the log end checkpoint is corrupt", false); err != nil {
			return err
		}
	}
	if loss != "" {
		if err := s.State.recordLoss(loss, true); err != nil {
			return err
		}
		s.wal.hidden.Store(end + 1)
	}
	if covered > 0 {
		s.opts.Logger.Warn("deleting corrupt log entries that a snapshot covers", "up to", covered)
		if err := s.wal.DeleteRange(1, covered); err != nil {
			return err
		}
	}
	if err := s.Snapshots.setAside(corrupt...); err != nil {
		return err
	}
	if s.State.Load().Lost != "" {
		return s.Log.refresh()
	}
	return s.Log.reconcile()
}

// scanLog returns the index up to which snapshot and log are intact, the last corrupt entry that the
// snapshot covers, and what is wrong after end, if anything.
func (s *Stores) scanLog(snapshot uint64) (end, covered uint64, loss string, err error) {
	first, last, err := bounds(s.wal)
	if err != nil || last == 0 {
		return snapshot, 0, "", err
	}
	if first > snapshot+1 {
		return snapshot, 0, fmt.Sprintf("the log begins at %d, and no intact snapshot reaches that far", first), nil
	}
	var term uint64
	for i := first; i <= last; i++ {
		var e raft.Log
		err := s.wal.GetLog(i, &e)
		if err == nil && e.Term < term {
			err = fmt.Errorf("%w: %d: its term is %d after %d", errEntryCorrupt, i, e.Term, term)
		}
		if stored := s.wal.stored; err == nil && i == stored.Index && e.Term != stored.Term {
			err = fmt.Errorf("%w: %d: its term is %d, one of term %d was stored", errEntryCorrupt, i, e.Term, stored.Term)
		}
		switch {
		case err == nil:
			term = e.Term
			s.Log.configs = append(s.Log.configs, configurations(&e)...)
		case i <= snapshot:
			covered = i
		default:
			return i - 1, covered, err.Error(), nil
		}
	}
	return max(last, snapshot), covered, "", nil
}

// ReadLog calls fn for each log entry in the directory of a stopped node, up to the first error.
func ReadLog(dir string, fn func(*raft.Log) error) (err error) {
	lock, err := vfs.OS().Lock(filepath.Join(dir, ".lock"))
	if err != nil {
		return fmt.Errorf("raftmeta: open %s (is a node using it?): %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	l, err := openWAL(vfs.OS(), filepath.Join(dir, "wal"), DefaultSegmentBytes, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	first, last, err := bounds(l)
	for i := max(first, 1); err == nil && i <= last; i++ {
		var e raft.Log
		if err = l.GetLog(i, &e); err == nil {
			err = fn(&e)
		}
	}
	return errors.Join(err, l.Close())
}
