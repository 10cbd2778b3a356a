package migrate

import (
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Entries of a node's data directory.
const (
	keysFile      = "cluster.pem"
	raftDir       = "raft"
	partitionsDir = "partitions"
)

// removeAll durably deletes the paths that exist.
func removeAll(paths []string) error { return changeAll(paths, os.RemoveAll) }

// moveAll durably moves the paths that exist into dir.
func moveAll(paths []string, dir string) error {
	if err := vfs.EnsureDir(vfs.OS(), dir); err != nil {
		return err
	}
	if err := changeAll(paths, func(path string) error { return os.Rename(path, filepath.Join(dir, filepath.Base(path))) }); err != nil {
		return err
	}
	return vfs.OS().SyncDir(dir)
}

func changeAll(paths []string, change func(path string) error) error {
	parents := map[string]bool{}
	for _, path := range paths {
		if _, err := os.Lstat(path); os.IsNotExist(err) {
			continue
		}
		if err := change(path); err != nil {
			return err
		}
		parents[filepath.Dir(path)] = true
	}
	for dir := range parents {
		if err := vfs.OS().SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
