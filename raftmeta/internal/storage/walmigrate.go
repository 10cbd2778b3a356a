package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const (
	walNewSuffix = ".new"
	walOldSuffix = ".old"
	walCopyBatch = 256 // entries
)

// migrateWAL rewrites a log of the first format, which has no entry checksums and keeps its segment
// list in bbolt. A kill at any step leaves the old log or the new one.
func migrateWAL(fs vfs.FS, dir string, segmentBytes int, log *slog.Logger) (err error) {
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
		if err := errors.Join(vfs.RemoveAll(fs, old), fs.Rename(dir, old)); err != nil {
			return err
		}
		if err := errors.Join(fs.Rename(fresh, dir), fs.SyncDir(filepath.Dir(dir))); err != nil {
			return err
		}
	}
	return vfs.RemoveAll(fs, old)
}

// copyWAL copies the entries. bbolt panics on some corrupt files.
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
		batch = append(batch, e)
		if len(batch) == walCopyBatch || i == last {
			if err := dst.StoreLogs(batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return nil
}
