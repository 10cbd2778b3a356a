package raftmeta

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

const (
	walNewSuffix = ".new"
	walOldSuffix = ".old"
	walCopyBatch = 256 // entries
)

// renewWAL writes a log of an older build, whose entries have no checksums and whose list of segments is in bolt, anew. A kill at any
// step leaves the old log or the new one.
func renewWAL(dir string, segmentBytes int, log *slog.Logger) (err error) {
	fs := vfs.OS()
	fresh, old := dir+walNewSuffix, dir+walOldSuffix
	exists := func(name string) bool { _, err := fs.Stat(name); return err == nil }
	if !exists(dir) && exists(fresh) { // killed between the renames below
		if err := fs.Rename(fresh, dir); err != nil {
			return err
		}
	}
	if exists(filepath.Join(dir, metadb.FileName)) {
		if err := copyWAL(dir, fresh, segmentBytes, log); err != nil {
			return fmt.Errorf("raftmeta: migrate the log of an older version in %s: %w", dir, err)
		}
		if err := errors.Join(os.RemoveAll(old), fs.Rename(dir, old)); err != nil {
			return err
		}
		if err := errors.Join(fs.Rename(fresh, dir), fs.SyncDir(filepath.Dir(dir))); err != nil {
			return err
		}
	}
	return os.RemoveAll(old)
}

// copyWAL copies the entries. bolt panics on some damaged files.
func copyWAL(from, to string, segmentBytes int, log *slog.Logger) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	if err := errors.Join(os.RemoveAll(to), vfs.EnsureDir(vfs.OS(), to)); err != nil {
		return err
	}
	src, err := openWALWith(vfs.OS(), from, &metadb.BoltMetaDB{}, segmentBytes, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	dst, err := openWALWith(vfs.OS(), to, &walMeta{fs: vfs.OS()}, segmentBytes, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	first, last, err := bounds(src)
	if err != nil || last == 0 {
		return err
	}
	log.Info("migrating the metadata log to the checksummed format", "first", first, "last", last)
	var batch []*raft.Log
	for i := first; i <= last; i++ {
		e := new(raft.Log)
		if err := src.WAL.GetLog(i, e); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		if batch = append(batch, e); len(batch) == walCopyBatch || i == last {
			if err := dst.StoreLogs(batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return nil
}
