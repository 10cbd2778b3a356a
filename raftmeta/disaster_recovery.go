package raftmeta

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file serves `barnabas cluster recover`, which makes one stopped node the only voter of its cluster. It replays
// that node's log, or reads a backup, and replaces the log with one snapshot of the result. Besides the log, r.stores
// has State, the node's term, vote and known losses, and Peers, its records of the other nodes' progress, by which
// nodes detect each other's rolled-back directories.

// Remains is a stopped node's metadata log, opened to recover from a permanent loss of quorum.
type Remains struct {
	stores  *storage.Stores
	state   *state.State
	members []raft.Server
	hashed  func(id.Index, id.Term, uint64) // gets the state hash after each entry; may be nil
}

// OpenRemains reads the log in dir, a node's Config.Dir, omitting corrupt parts.
func OpenRemains(dir string, log *slog.Logger) (*Remains, error) {
	return new(Remains).open(dir, log)
}

func (r *Remains) open(dir string, log *slog.Logger) (_ *Remains, err error) {
	r.stores, err = storage.Open(storage.Options{Dir: dir, Logger: log})
	if err != nil {
		return nil, err
	}
	r.members = r.stores.Log.Configuration().Servers
	r.state, err = replayLog(vfs.OS(), r.stores, r.hashed)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Stored replays the entire local log, committed or not. In contrast, View shows only the snapshot
// after a restart, until a leader sends the commit index.
func (n *Node) Stored() (*state.View, error) {
	if !n.opened.Load() {
		return nil, ErrNotStarted
	}
	if lost := n.stores.State.Load().Lost; lost != "" {
		return nil, fmt.Errorf("raftmeta: a part of the log is lost: %s", lost)
	}
	st, err := replayLog(n.cfg.FS, n.stores, nil)
	if err != nil {
		return nil, err
	}
	return st.View(), nil
}

// replayLog applies the log to the snapshot. The tail may be uncommitted, but a leader with this
// log would have committed it.
func replayLog(fs vfs.FS, s *storage.Stores, hashed func(id.Index, id.Term, uint64)) (st *state.State, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *state.Newer:
			err = p
		default:
			panic(p)
		}
	}()
	st = state.New()
	if hashed != nil {
		st.TrackHash()
	}
	snap := s.Log.Snapshot()
	if snap.Index > 0 {
		st, _, err = restore(fs, s.Snapshots.Path(snap), hashed != nil)
		if err != nil {
			return nil, err
		}
	}
	last, err := s.Log.LastIndex()
	for i := snap.Index + 1; err == nil && i <= last; i++ {
		var e raft.Log
		err = s.Log.GetLog(i, &e)
		if err == nil && e.Type == raft.LogCommand {
			st.Apply(id.Index(e.Index), id.Term(e.Term), e.Data)
			if hashed != nil {
				hashed(id.Index(e.Index), id.Term(e.Term), st.Hash())
			}
		}
	}
	return st, err
}

// restore reads the state of a snapshot file, and the members that it names.
func restore(fs vfs.FS, name string, hashed bool) (*state.State, []raft.Server, error) {
	body, err := storage.OpenSnapshotFile(fs, name)
	if err != nil {
		return nil, nil, err
	}
	st, err := state.Restore(body, hashed)
	return st, body.Servers(), errors.Join(err, body.Close())
}

// TakeBackup loads a backup file, which Recover then uses instead of the log.
func (r *Remains) TakeBackup(file string) error {
	st, members, err := restore(vfs.OS(), file, false)
	if err != nil {
		return fmt.Errorf("%s is not a complete metadata backup: %w", file, err)
	}
	if ours, theirs := r.state.View().ClusterID(), st.View().ClusterID(); ours != "" && ours != theirs {
		return fmt.Errorf("%s belongs to cluster %s, but this node belongs to %s", file, theirs, ours)
	}
	// The cluster ran on after the backup, so its pending commit markers become aborts: a repeated one could
	// commit a later transaction.
	st.Outdated()
	r.state = st
	r.members = members
	return nil
}

// View returns the state from which Recover resumes.
func (r *Remains) View() *state.View { return r.state.View() }

// Snapshot returns the state behind View.
func (r *Remains) Snapshot() *state.Snapshot { return r.state.Snapshot() }

// Voters returns the voters of the last known configuration.
func (r *Remains) Voters() (ids []id.DirectoryID) {
	for _, m := range r.members {
		if m.Suffrage == raft.Voter {
			ids = append(ids, id.DirectoryID(m.ID))
		}
	}
	return ids
}

// Recover makes self the only voter. The other members become non-voters, and follow it if they
// return. It may be retried after an error.
func (r *Remains) Recover(self Server) error { return r.recoverAt(self, time.Now()) }

func (r *Remains) recoverAt(self Server, now time.Time) error {
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Addr)}}}
	for _, m := range r.members {
		if m.ID != raft.ServerID(self.ID) {
			m.Suffrage = raft.Nonvoter
			alone.Servers = append(alone.Servers, m)
		}
	}
	end := r.stores.Log.End()
	had := uint64(r.state.View().Index())
	// Resume advances the index, term, epochs and IDs past any that the lost entries may have issued. It also
	// fences all brokers and closes all sessions. next is the snapshot that replaces the log.
	next := r.state.Resume(id.Index(end.Index), id.Term(max(end.Term, r.stores.State.Load().Term)), now)
	term := uint64(next.Term())
	// A new generation invalidates the peers' records of this node. This has no effect until the
	// snapshot below is written.
	err := errors.Join(r.stores.Peers.Reset(), r.stores.State.Update(func(p *storage.Record) {
		p.Generation++
		p.Term = term
		p.Recovered = had + 1
		// The operator's choice of this log settles any loss or conflict.
		p.Lost = ""
		p.EntriesLost = false
		p.Discard = false
		p.Overtaken = ""
	}))
	if err != nil {
		return err
	}
	return replaceLog(r.stores, next, alone)
}

// Close releases the log.
func (r *Remains) Close() error { return r.stores.Close() }
