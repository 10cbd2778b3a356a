package storage

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// The operations in this file remove entries that may be committed. No Raft instance may be running.
//
// `cluster recover` makes one node the sole voter without consensus, so two such recoveries leave logs that
// conflict. The node that loses has Record.Overtaken set while it waits for an operator, and Record.Discard
// once its log is to be given up (package recovery decides). Record.Generation rises with each deliberate loss,
// and voids what peers have recorded of this node's progress.

// AcceptLossFile is created by an operator in the Raft directory. It lets one start continue without
// the state that the node has lost.
const AcceptLossFile = "accept-loss"

// TruncateCorrupt deletes the log from its first corrupt entry on, if it has one.
func (s *Stores) TruncateCorrupt() error {
	if err := s.wal.truncateHidden(); err != nil {
		return fmt.Errorf("raftmeta: truncate the corrupt log: %w", err)
	}
	return s.Log.reconcile()
}

// AcceptLoss consumes AcceptLossFile, and reports whether it existed. A node that has lost a conflict
// between recoveries is marked for Discard. Any other continues with what remains of its log.
func (s *Stores) AcceptLoss() (accepted bool, err error) {
	// The file is removed durably first, so that it cannot accept a later loss as well.
	err = s.opts.FS.Remove(s.path(AcceptLossFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return false, nil
	}
	err = errors.Join(err, s.opts.FS.SyncDir(s.opts.Dir))
	if err != nil {
		return false, fmt.Errorf("raftmeta: %w", err)
	}
	record := s.State.Load()
	lostConflict := record.Overtaken != "" || record.Discard
	if lostConflict {
		return true, s.State.Update(func(r *Record) {
			r.Overtaken = ""
			r.Discard = true
		})
	}
	err = s.preserveLog()
	if err != nil {
		return false, err
	}
	err = s.TruncateCorrupt()
	if err != nil {
		return false, err
	}
	end := s.Log.End()
	s.opts.Logger.Warn("an operator has accepted that a part of the metadata log is lost",
		"what", s.State.Load().Lost, "last_index", end.Index)
	return true, errors.Join(s.Peers.Reset(), s.State.Update(func(r *Record) {
		r.Lost = ""
		r.EntriesLost = false
		r.Generation++                 // so that the peers' records of this node do not look like a rollback
		r.Term = max(r.Term, end.Term) // the term may be what was lost
	}))
}

// Discard sets the log and all snapshots aside, so that the node can follow another recovery. Record.Discard
// is cleared last, so the next start repeats an interrupted call.
func (s *Stores) Discard() error {
	err := s.State.recordLoss("the log was discarded after `cluster recover`", true)
	if err != nil {
		return err
	}
	err = s.preserveLog()
	if err != nil {
		return err
	}
	names, err := s.Snapshots.names()
	if err != nil {
		return err
	}
	err = s.Snapshots.setAside(names...)
	if err != nil {
		return err
	}
	s.Log.snapshot = snapshotInfo{}
	s.wal.hidden.Store(1) // treats every entry as corrupt
	err = s.TruncateCorrupt()
	if err != nil {
		return err
	}
	return s.State.Update(func(r *Record) {
		r.Generation++
		r.Recovered = 0
		r.Discard = false
		// The recorded voters are those of the discarded log.
		r.PreviousVoters = nil
		r.Voters = nil
		r.VotersIndex = 0
	})
}

// Replace sets the log aside, and continues from a snapshot that ends beyond it.
func (s *Stores) Replace(end EntryID, c raft.Configuration, body io.WriterTo) error {
	err := s.preserveLog()
	if err != nil {
		return err
	}
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, end.Index, end.Term, c, end.Index, nil)
	if err != nil {
		return err
	}
	_, err = body.WriteTo(sink)
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	err = sink.Close()
	if err != nil {
		return err
	}
	return s.TruncateCorrupt() // also deletes a log that ends before the snapshot
}

// setAsideDir returns an unused name for a copy of the log.
func (s *Stores) setAsideDir() string {
	for n := s.State.Load().Starts; ; n++ {
		name := s.path(fmt.Sprintf("wal%s-%d", setAsideSuffix, n))
		if _, err := s.opts.FS.Stat(name); err != nil {
			return name
		}
	}
}

// preserveLog copies the log and the snapshot that it continues, since no other node may have them.
func (s *Stores) preserveLog() error {
	if s.Log.End().Index == 0 && s.wal.hidden.Load() == 0 {
		return nil // there is no entry, not even a corrupt one
	}
	fs := s.opts.FS
	aside := s.setAsideDir()
	files, err := fs.ReadDir(s.path("wal"))
	for i, name := range files {
		files[i] = filepath.Join(s.path("wal"), name)
	}
	if s.Log.Snapshot().Index > 0 {
		files = append(files, s.Snapshots.Path(s.Log.Snapshot()))
	}
	err = errors.Join(err, vfs.EnsureDir(fs, aside))
	for i := 0; err == nil && i < len(files); i++ {
		var data []byte
		data, err = vfs.ReadFile(fs, files[i])
		if err == nil || isCorruption(err) { // keep what is readable
			err = vfs.WriteFileAtomic(fs, filepath.Join(aside, filepath.Base(files[i])), data)
		}
	}
	if err != nil {
		err = errors.Join(err, vfs.RemoveAll(fs, aside))
		return fmt.Errorf("raftmeta: keep a copy of the metadata log in %s: %w", aside, err)
	}
	s.opts.Logger.Info("kept a copy of the metadata log", "directory", aside)
	return nil
}
