package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A directory that is a log no more has a name of its own, as in Kafka: <topic>-<partition>.<unique>-delete while it is being deleted,
// -stray when it was set aside.
const (
	deleteSuffix = "-delete"
	straySuffix  = "-stray"
	keptSuffix   = ".kept" + deleteSuffix // so that earlier releases finish the deletion
)

// KeptPath is where the log of a deleted topic stays during its delete delay. FinishDeletes leaves
// such a directory alone until it is passed to Discard.
func KeptPath(dir, unique string) string { return suffixedPath(dir, unique, keptSuffix) }

// IsKept reports whether a directory is named by KeptPath.
func IsKept(name string) bool { return strings.HasSuffix(name, keptSuffix) }

// maxName is how many bytes the name of a file may have. A log's own directory needs up to that many.
const maxName = 255

// marked is the path of a log's directory, or of one set aside, under such a name. Where that would be too long, the end of the
// topic's name is left out: unique, the topic's id, tells them apart.
func suffixedPath(dir, unique, suffix string) string {
	mark := "." + unique
	name := strings.TrimSuffix(filepath.Base(dir), mark+straySuffix)
	mark += suffix
	if over := len(name) + len(mark) - maxName; over > 0 {
		i := max(strings.LastIndexByte(name, '-'), over)
		name = name[:i-over] + name[i:]
	}
	return filepath.Join(filepath.Dir(dir), name+mark)
}

// SetAside renames the directory of a log that is not open, durably, so that its name is free and its records stay. It returns the new
// path.
func SetAside(fsys vfs.FS, dir, unique string) (to string, err error) {
	to = suffixedPath(dir, unique, straySuffix)
	if err = fsys.Rename(dir, to); err == nil {
		err = fsys.SyncDir(filepath.Dir(dir))
	}
	if err != nil {
		return to, fmt.Errorf("rename log %s: %w", dir, err)
	}
	return to, nil
}

// IsSetAside says whether SetAside gave a directory its name.
func IsSetAside(name string) bool { return strings.HasSuffix(name, straySuffix) }

// IsUnfinished says that a directory is half a log: one that is being deleted, or copied from another disk. The next start removes it.
func IsUnfinished(name string) bool {
	return strings.HasSuffix(name, deleteSuffix) && !IsKept(name) || strings.HasSuffix(name, movingSuffix)
}

// IsBlank says that a directory holds nothing, not even its topic's id. A crash leaves such a one when a log is being made.
func IsBlank(fsys vfs.FS, dir string) bool {
	names, err := fsys.ReadDir(dir)
	return err == nil && (len(names) == 0 || slices.Equal(names, []string{metadataFile + ".tmp"}))
}

// Discard gives the directory of a log that is not open, or was set aside, the name by which FinishDeletes knows it.
func Discard(fsys vfs.FS, dir, unique string) error {
	gone := suffixedPath(dir, unique, deleteSuffix)
	if name, kept := strings.CutSuffix(dir, keptSuffix); kept {
		gone = name + deleteSuffix
	}
	err := vfs.RemoveAll(fsys, gone) // the rest of another attempt
	if err == nil {
		err = fsys.Rename(dir, gone)
	}
	if err != nil {
		return fmt.Errorf("delete log %s: %w", dir, err)
	}
	return nil
}

// Removed is the directory of a log that was deleted, and how much it held.
type Removed struct {
	Name  string
	Bytes int64
}

// FinishDeletes removes for good what was discarded in a directory of logs, now or before a crash. New names are durable before the first
// file goes, so that a crash half-way leaves nothing that looks like a log.
func FinishDeletes(fsys vfs.FS, root string) (removed []Removed, err error) {
	names, err := fsys.ReadDir(root)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, deleteSuffix) || IsKept(n) })
	if len(names) == 0 {
		return nil, nil
	}
	if err := fsys.SyncDir(root); err != nil {
		return nil, err
	}
	for _, n := range names {
		dir := filepath.Join(root, n)
		bytes := sizeOf(fsys, dir)
		if e := vfs.RemoveAll(fsys, dir); e != nil {
			err = errors.Join(err, fmt.Errorf("delete %s: %w", n, e))
		} else {
			removed = append(removed, Removed{n, bytes})
		}
	}
	return removed, err
}

// sizeOf is how many bytes the segments in a directory have, as far as that can be told.
func sizeOf(fsys vfs.FS, dir string) (bytes int64) {
	segments, _ := offsetsOf(fsys, dir, logSuffix)
	for _, base := range segments {
		if info, err := fsys.Stat(segmentPath(dir, base, logSuffix)); err == nil {
			bytes += info.Size
		}
	}
	return bytes
}
