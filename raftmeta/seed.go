package raftmeta

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Seed creates a Raft log in dir that begins with a state.Snapshot. A migration from Kafka starts its
// cluster this way. All members must be seeded with the same snapshot and members. After an error, dir must be deleted.
func Seed(dir string, snapshot io.Reader, members []Member, log *slog.Logger) (err error) {
	if storage.Exists(vfs.OS(), dir) {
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
	s, err := storage.Open(storage.Options{Dir: dir, Logger: log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.State.Update(func(p *storage.Record) { p.Term = uint64(st.View().Term()) }); err != nil {
		return err
	}
	return replaceLog(s, st.Snapshot(), conf)
}

func replaceLog(s *storage.Stores, snapshot *state.Snapshot, conf raft.Configuration) error {
	return s.Replace(storage.EntryID{Index: uint64(snapshot.Index()), Term: uint64(snapshot.Term())}, conf, snapshot)
}
