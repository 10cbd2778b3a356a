package raftmeta

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Inspect calls fn for each entry of the log of a node that does not run which state.State.Apply is to have. dir is its Config.Dir.
func Inspect(dir string, fn func(index, term uint64, data []byte) error) (err error) {
	lock, err := vfs.OS().Lock(filepath.Join(dir, ".lock"))
	if err != nil {
		return fmt.Errorf("raftmeta: open %s (is a node using it?): %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	log, err := openWAL(vfs.OS(), filepath.Join(dir, "wal"), walSegmentBytes, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	first, last, err := bounds(log)
	if err != nil {
		return err
	}
	for i := max(first, 1); i <= last; i++ {
		var e raft.Log
		if err := log.GetLog(i, &e); err != nil {
			return err
		}
		if e.Type != raft.LogCommand {
			continue
		}
		if err := fn(e.Index, e.Term, e.Data); err != nil {
			return err
		}
	}
	return nil
}

// Hashes calls fn with the state hash after each entry that follows the snapshot of a node that does not run.
func Hashes(dir string, fn func(id.Index, id.Term, uint64)) error {
	r, err := (&Remains{hashed: fn}).open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return r.Close()
}
