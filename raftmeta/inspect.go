package raftmeta

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

// Inspect calls fn for each entry of the log of a node that does not run which state.State.Apply is to have. dir is its Config.Dir.
func Inspect(dir string, fn func(index, term uint64, data []byte) error) error {
	return storage.ReadLog(dir, func(e *raft.Log) error {
		if e.Type != raft.LogCommand {
			return nil
		}
		return fn(e.Index, e.Term, e.Data)
	})
}

// Hashes calls fn with the state hash after each entry that follows the snapshot of a node that does not run.
func Hashes(dir string, fn func(id.Index, id.Term, uint64)) error {
	r, err := (&Remains{hashed: fn}).open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return r.Close()
}
