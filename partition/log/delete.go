package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
)

// As in Kafka, a retired log's directory is renamed to <topic>-<partition>.<unique>-delete while it
// is being deleted, or -stray when it is set aside.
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

// maxName is the file name limit in bytes. A partition directory's name may already reach it.
const maxName = 255

// suffixedPath appends unique and suffix to the path of a live or stray log. If necessary it
// shortens the topic name; unique, the topic ID, keeps paths distinct.
func suffixedPath(dir, unique, suffix string) string {
	mark := "." + unique
	name := strings.TrimSuffix(filepath.Base(dir), mark+straySuffix)
	mark += suffix
	// The excess is removed from the end of the topic name, so that the partition number stays.
	if over := len(name) + len(mark) - maxName; over > 0 {
		i := max(strings.LastIndexByte(name, '-'), over)
		name = name[:i-over] + name[i:]
	}
	return filepath.Join(filepath.Dir(dir), name+mark)
}

// SetAside renames the directory of a log that is not open, durably, so that its name is free and its records
// stay. It returns the new path.
func SetAside(fsys vfs.FS, dir, unique string) (to string, err error) {
	to = suffixedPath(dir, unique, straySuffix)
	err = fsys.Rename(dir, to)
	if err == nil {
		err = fsys.SyncDir(filepath.Dir(dir))
	}
	if err != nil {
		return to, fmt.Errorf("rename log %s: %w", dir, err)
	}
	return to, nil
}

// IsSetAside says whether SetAside gave a directory its name.
func IsSetAside(name string) bool { return strings.HasSuffix(name, straySuffix) }

// IsUnfinished reports whether a directory is being deleted or copied from another disk. The next
// startup removes it.
func IsUnfinished(name string) bool {
	isDiscarded := strings.HasSuffix(name, deleteSuffix) && !IsKept(name)
	return isDiscarded || strings.HasSuffix(name, movingSuffix)
}

// IsBlank reports whether a directory lacks even its topic ID, as after a crash during creation.
func IsBlank(fsys vfs.FS, dir string) bool {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return false
	}
	return len(names) == 0 || slices.Equal(names, []string{metadataFile + ".tmp"})
}

// Discard renames the directory of a closed or stray log so that FinishDeletes removes it.
func Discard(fsys vfs.FS, dir, unique string) error {
	gone := suffixedPath(dir, unique, deleteSuffix)
	if name, kept := strings.CutSuffix(dir, keptSuffix); kept {
		gone = name + deleteSuffix
	}
	err := vfs.RemoveAll(fsys, gone) // left by an earlier attempt
	if err == nil {
		err = journal.RenameDeleted(fsys, dir, gone)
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

// FinishDeletes removes the discarded directories under root. It first makes their renames durable,
// so that a crash cannot leave a partly deleted directory that looks like a log.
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

// sizeOf returns the total size of a directory's segments, ignoring errors.
func sizeOf(fsys vfs.FS, dir string) (bytes int64) {
	segments, _ := offsetsOf(fsys, dir, logSuffix)
	for _, base := range segments {
		if info, err := fsys.Stat(segmentPath(dir, base, logSuffix)); err == nil {
			bytes += info.Size
		}
	}
	return bytes
}
