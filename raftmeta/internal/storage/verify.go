package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// errWrite marks a failed write or sync, which says nothing about the data that is already stored.
var errWrite = errors.New("raftmeta: write")

// isCorruption distinguishes bad or missing data from failed writes and from a lack of resources or
// permissions.
func isCorruption(err error) bool {
	var errno syscall.Errno
	switch {
	case errors.Is(err, errWrite), errors.Is(err, vfs.ErrRewrite):
		return false // even with EIO, the stored data may be intact
	case errors.Is(err, vfs.ErrLocked):
		return false
	case !errors.As(err, &errno):
		return true // a checksum or a decoder has failed
	}
	return errno == syscall.EIO || errors.Is(err, vfs.ErrNotExist)
}

// verify reads the latest snapshot and the whole log, and records any loss. It changes files only after
// that, because a repaired directory would no longer show the loss at the next start.
func (s *Stores) verify() error {
	snapshot, corruptSnapshots, err := s.Snapshots.newest()
	if err != nil {
		return err
	}
	s.Log.snapshot = snapshot
	scan, err := s.scanLog(snapshot.end.Index)
	if err != nil {
		return err
	}

	loss := scan.loss
	if len(corruptSnapshots) > 0 {
		// A corrupt snapshot is no loss if an older one and the log reach as far. Its name has its index.
		var index uint64
		_, err := fmt.Sscanf(corruptSnapshots[0], "%d-", &index)
		if err != nil || scan.intactTo < index {
			loss = fmt.Sprintf("snapshot %s is corrupt", corruptSnapshots[0])
		}
	}
	// raft-wal takes a corrupt last batch for a torn write. Only the end marker shows the difference.
	if stored := s.wal.stored.Index; loss == "" && scan.intactTo < stored {
		loss = fmt.Sprintf("the log ends at %d, but %d was stored", scan.intactTo, stored)
	}
	if s.wal.endCorrupt {
		err = s.State.recordLoss("the record of the Raft log's end is corrupt", false)
		if err != nil {
			return err
		}
	}
	if loss != "" {
		err = s.State.recordLoss(loss, true)
		if err != nil {
			return err
		}
		s.wal.hidden.Store(scan.intactTo + 1)
	}

	if scan.lastCovered > 0 {
		s.opts.Logger.Warn("deleting corrupt log entries that a snapshot covers", "up to", scan.lastCovered)
		err = s.wal.DeleteRange(1, scan.lastCovered)
		if err != nil {
			return err
		}
	}
	err = s.Snapshots.setAside(corruptSnapshots...)
	if err != nil {
		return err
	}
	if s.State.Load().Lost != "" {
		// reconcile would overwrite the end marker, and may delete entries that no peer has.
		return s.Log.refresh()
	}
	return s.Log.reconcile()
}

// logScan is the result of reading every entry.
type logScan struct {
	intactTo    uint64 // the index up to which snapshot and log are intact
	loss        string // what is wrong after intactTo, or empty
	lastCovered uint64 // the last corrupt entry that the snapshot makes unnecessary, or 0
}

// scanLog verifies the log against a snapshot that ends at the given index. It also collects the log's
// configurations.
func (s *Stores) scanLog(snapshot uint64) (logScan, error) {
	scan := logScan{intactTo: snapshot}
	first, last, err := bounds(s.wal)
	if err != nil || last == 0 {
		return scan, err
	}
	if first > snapshot+1 {
		scan.loss = fmt.Sprintf("the log begins at %d, and no intact snapshot reaches that far", first)
		return scan, nil
	}
	var term uint64 // of the last intact entry
	for i := first; i <= last; i++ {
		var e raft.Log
		err := s.readInOrder(i, term, &e)
		switch {
		case err == nil:
			term = e.Term
			s.Log.configs = append(s.Log.configs, configurations(&e)...)
		case i <= snapshot:
			scan.lastCovered = i
		default:
			scan.intactTo = i - 1
			scan.loss = err.Error()
			return scan, nil
		}
	}
	scan.intactTo = max(last, snapshot)
	return scan, nil
}

// readInOrder reads an entry and checks its term. An entry that was truncated and has reappeared passes
// its checksum.
func (s *Stores) readInOrder(index, previousTerm uint64, e *raft.Log) error {
	err := s.wal.GetLog(index, e)
	switch stored := s.wal.stored; {
	case err != nil:
		return err
	case e.Term < previousTerm:
		return fmt.Errorf("%w: %d: its term is %d after %d", errEntryCorrupt, index, e.Term, previousTerm)
	case index == stored.Index && e.Term != stored.Term:
		return fmt.Errorf("%w: %d: its term is %d, one of term %d was stored",
			errEntryCorrupt, index, e.Term, stored.Term)
	}
	return nil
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
		err = l.GetLog(i, &e)
		if err == nil {
			err = fn(&e)
		}
	}
	return errors.Join(err, l.Close())
}
