package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Remains is the metadata log of a node that does not run, for a cluster whose other voters are lost for good.
type Remains struct {
	stores  *stores
	state   *state.State
	members []raft.Server
	hashed  func(id.Index, id.Term, uint64) // gets the state hash after each entry; may be nil
}

// OpenRemains reads the log in dir, a node's Config.Dir. What is damaged in it is left out.
func OpenRemains(dir string, log *slog.Logger) (*Remains, error) {
	return new(Remains).open(dir, log)
}

func (r *Remains) open(dir string, log *slog.Logger) (_ *Remains, err error) {
	if r.stores, err = openStores(dir, vfs.OS(), walSegmentBytes, log, nil); err != nil {
		return nil, err
	}
	if err := r.load(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Remains) load() error {
	conf, _, err := r.stores.configuration()
	if err != nil {
		return err
	}
	r.members = conf.Servers
	r.state, err = r.stores.fold(r.hashed)
	return err
}

// Stored is the state by all that this node has on its disk. After a start, View has only the snapshot until a leader says what is committed.
func (n *Node) Stored() (*state.View, error) {
	if !n.opened.Load() {
		return nil, ErrNotStarted
	}
	if lost := n.stores.ballot.paper().Lost; lost != "" {
		return nil, fmt.Errorf("raftmeta: a part of the log is lost: %s", lost)
	}
	st, err := n.stores.fold(nil)
	if err != nil {
		return nil, err
	}
	return st.View(), nil
}

// fold applies the log to the snapshot. The last entries may not have been committed; a leader with this log would have committed them too.
func (s *stores) fold(hashed func(id.Index, id.Term, uint64)) (st *state.State, err error) {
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
	snap := s.log.snapshot()
	if snap.index > 0 {
		if st, _, err = s.snaps.restore(snapName(snap.index, snap.term), hashed != nil); err != nil {
			return nil, err
		}
	}
	first, last, err := s.log.bounds()
	for i := max(first, snap.index+1, 1); err == nil && i <= last; i++ {
		var e raft.Log
		if err = s.log.GetLog(i, &e); err == nil && e.Type == raft.LogCommand {
			st.Apply(id.Index(e.Index), id.Term(e.Term), e.Data)
			if hashed != nil {
				hashed(id.Index(e.Index), id.Term(e.Term), st.Hash())
			}
		}
	}
	return st, err
}

// restore reads the state of a snapshot file, and the members that it names.
func (s *snapStore) restore(name string, hashed bool) (*state.State, []raft.Server, error) {
	meta, body, err := s.Open(name)
	if err != nil {
		return nil, nil, err
	}
	st, err := state.Restore(body, hashed)
	return st, meta.Configuration.Servers, errors.Join(err, body.Close())
}

// TakeBackup has Recover go on with a backup in place of what the log says.
func (r *Remains) TakeBackup(file string) error {
	s := &snapStore{fs: vfs.OS(), dir: filepath.Dir(file)}
	st, members, err := s.restore(filepath.Base(file), false)
	if err != nil {
		return fmt.Errorf("%s is not a complete metadata backup: %w", file, err)
	}
	if ours, theirs := r.state.View().ClusterID(), st.View().ClusterID(); ours != "" && ours != theirs {
		return fmt.Errorf("%s belongs to cluster %s, but this node belongs to %s", file, theirs, ours)
	}
	st.Outdated()
	r.state, r.members = st, members
	return nil
}

// View is what Recover goes on with.
func (r *Remains) View() *state.View { return r.state.View() }

// Snapshot returns the state behind View.
func (r *Remains) Snapshot() *state.Snapshot { return r.state.Snapshot() }

// Voters are the nodes that voted last.
func (r *Remains) Voters() (ids []id.DirectoryID) {
	for _, m := range r.members {
		if m.Suffrage == raft.Voter {
			ids = append(ids, id.DirectoryID(m.ID))
		}
	}
	return ids
}

// Recover makes a node the only voter. The others stay members, and follow it if they come back. After an error it can be repeated.
func (r *Remains) Recover(self Server) error { return r.recoverAt(self, time.Now()) }

func (r *Remains) recoverAt(self Server, now time.Time) error {
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Addr)}}}
	for _, m := range r.members {
		if m.Suffrage = raft.Nonvoter; m.ID != raft.ServerID(self.ID) {
			alone.Servers = append(alone.Servers, m)
		}
	}
	end, err := r.stores.log.reaches()
	if err != nil {
		return err
	}
	had := uint64(r.state.View().Index())
	next := r.state.Resume(id.Index(end.index), id.Term(max(end.term, r.stores.ballot.paper().Term)), now)
	term := uint64(next.Term())
	// What the others remember of this node counts no more. Without the snapshot that follows this changes nothing.
	err = errors.Join(r.stores.others.forget(), r.stores.ballot.update(func(p *ballotPaper) {
		p.Lost, p.Gone, p.Lives, p.Term = "", false, p.Lives+1, term
		p.Recovered, p.GivenUp, p.Overtaken = had+1, false, ""
	}))
	if err != nil {
		return err
	}
	return r.stores.restartAt(next, alone)
}

// Close lets another process have the log.
func (r *Remains) Close() error { return r.stores.close() }

// backupWait is how long a backup waits for a leader, who says what the newest state is.
const backupWait = 10 * time.Second

// Backup writes the state as it is now into w, as a file for TakeBackup. Without a leader this node may not know the state: there is no backup then.
func (n *Node) Backup(ctx context.Context, w io.Writer) error {
	if !n.opened.Load() {
		return ErrNotStarted
	}
	hadMirrors := len(n.View().Mirrors()) > 0
	once, cancel := context.WithTimeout(ctx, backupWait)
	defer cancel()
	if _, err := n.ProposeRaw(once, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}); err != nil {
		return fmt.Errorf("a backup needs a Raft leader; if a majority of voters is lost, run `barnabas cluster recover` on a stopped node: %w", err)
	}
	if err := n.inst.Load().r.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("raftmeta: snapshot: %w", err)
	}
	names, err := n.stores.snaps.names()
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return errors.New("raftmeta: there is nothing to back up yet")
	}
	f, h, body, err := n.stores.snaps.openVerified(names[0])
	if err != nil {
		return err
	}
	if hadMirrors || len(n.View().Mirrors()) > 0 {
		return errors.Join(writeRedacted(w, h, io.NewSectionReader(f, body, h.BodySize)), f.Close())
	}
	size, err := f.Size()
	if err == nil {
		_, err = io.Copy(w, io.NewSectionReader(f, 0, size))
	}
	return errors.Join(err, f.Close())
}
