package raftmeta

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

// Inspect calls fn for each command entry in a stopped node's log. dir is the node's Config.Dir.
func Inspect(dir string, fn func(index, term uint64, data []byte) error) error {
	return storage.ReadLog(dir, func(e *raft.Log) error {
		if e.Type != raft.LogCommand {
			return nil
		}
		return fn(e.Index, e.Term, e.Data)
	})
}

// Hashes replays a stopped node's log from its snapshot, and calls fn with each entry's state hash.
func Hashes(dir string, fn func(id.Index, id.Term, uint64)) error {
	r, err := (&Remains{hashed: fn}).open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return r.Close()
}
