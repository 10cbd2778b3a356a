package migrate

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Entries of a node's data directory.
const (
	keysFile      = "cluster.pem"
	raftDir       = "raft"
	partitionsDir = "partitions"
)

// removeAll durably deletes the paths that exist.
func removeAll(paths []string) error { return changeAll(paths, os.RemoveAll) }

// removeInOrder deletes a path. In a replica the last segment goes last, so that it still
// identifies the rest after a crash.
func removeInOrder(path string) error {
	if info, err := os.Lstat(path); err == nil && info.IsDir() {
		entries, _ := os.ReadDir(path) // RemoveAll reports the error
		for _, e := range entries {
			if err := os.RemoveAll(filepath.Join(path, e.Name())); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(path)
}

// moveBelow durably moves paths below from to the same relative paths below to.
func moveBelow(paths []string, from, to string) error {
	byDir := map[string][]string{}
	for _, path := range paths {
		dir, err := filepath.Rel(from, filepath.Dir(path))
		if err != nil {
			return err
		}
		byDir[dir] = append(byDir[dir], path)
	}
	for dir, paths := range byDir {
		if err := moveAll(paths, filepath.Join(to, dir)); err != nil {
			return err
		}
	}
	return nil
}

// mergeInto durably moves the entries of from into to, and merges directories that both have.
func mergeInto(from, to string) error {
	entries, err := os.ReadDir(from)
	var whole []string
	for _, e := range entries {
		source := filepath.Join(from, e.Name())
		target := filepath.Join(to, e.Name())
		if e.IsDir() && exists(target) {
			err = cmp.Or(err, mergeInto(source, target))
		} else {
			whole = append(whole, source)
		}
	}
	if err != nil {
		return err
	}
	return moveAll(whole, to)
}

// moveAll durably moves the paths that exist into dir.
func moveAll(paths []string, dir string) error {
	if err := vfs.EnsureDir(vfs.OS(), dir); err != nil {
		return err
	}
	move := func(path string) error { return os.Rename(path, filepath.Join(dir, filepath.Base(path))) }
	if err := changeAll(paths, move); err != nil {
		return err
	}
	return vfs.OS().SyncDir(dir)
}

// changeAll applies change to the paths that exist, and then syncs their parent directories.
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
