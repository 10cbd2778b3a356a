package raftmeta

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Seed creates a Raft log in dir that begins with a state.Snapshot. All members must be seeded with the same snapshot and members.
// After an error, dir must be deleted.
func Seed(dir string, snapshot io.Reader, members []Member, log *slog.Logger) (err error) {
	if holdsLog(vfs.OS(), dir) {
		return fmt.Errorf("raftmeta: %s already has a log", dir)
	}
	st, err := state.Restore(snapshot, false)
	if err != nil {
		return err
	}
	var conf raft.Configuration
	for _, m := range members {
		server := raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Addr), Suffrage: raft.Nonvoter}
		if m.Voter {
			server.Suffrage = raft.Voter
		}
		conf.Servers = append(conf.Servers, server)
	}
	s, err := openStores(dir, vfs.OS(), walSegmentBytes, log, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.ballot.update(func(p *ballotPaper) { p.Term = uint64(st.View().Term()) }); err != nil {
		return err
	}
	return s.restartAt(st.Snapshot(), conf)
}

// restartAt replaces the log of a stopped node with a later snapshot.
func (s *stores) restartAt(snapshot *state.Snapshot, conf raft.Configuration) error {
	stopped := make(chan struct{})
	close(stopped)
	s.snaps.stopped = stopped // disables throttling
	index := uint64(snapshot.Index())
	sink, err := s.snaps.Create(raft.SnapshotVersionMax, index, uint64(snapshot.Term()), conf, index, nil)
	if err != nil {
		return err
	}
	if _, err := snapshot.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	return s.cut()
}
