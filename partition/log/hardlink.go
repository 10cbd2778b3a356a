package log

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// After a migration, a sealed segment may be a hard link to one of Kafka's files, which must never change. Such a segment is replaced
// by a private copy before it is truncated, patched or appended to.

// unshare durably replaces a hard-linked segment by a copy and opens the copy. It returns nil if the segment has no other name.
// The content stays the same, so readers may use either file meanwhile.
func (l *Log) unshare(base id.Offset, f vfs.File) (vfs.File, error) {
	path := segmentPath(l.files.dir, base, logSuffix)
	info, err := l.files.fs.Stat(path)
	if err != nil || !info.HardLinked {
		return nil, err
	}
	temp := path + ".copy.tmp" // compaction may be writing path + ".tmp"
	if err := copyTail(l.files.fs, temp, f, 0, info.Size); err != nil {
		_ = l.files.fs.Remove(temp) // Open removes it otherwise
		return nil, fmt.Errorf("copy hard-linked segment %s: %w", path, err)
	}
	var private vfs.File
	if err = l.files.fs.Rename(temp, path); err == nil {
		err = l.files.fs.SyncDir(l.files.dir)
	}
	if err == nil {
		private, err = l.files.fs.OpenRW(path)
	}
	if err != nil { // f still refers to the shared file, which the name no longer reveals
		return nil, l.durability.fail("replace a hard-linked segment", err)
	}
	return private, nil
}

// unshareSealed makes segment i safe to modify and returns the current view. The writer lock is held.
func (l *Log) unshareSealed(v *view, i int) (*view, error) {
	if i == len(v.sealed) {
		return v, nil
	}
	shared := v.sealed[i]
	f, err := l.unshare(shared.base, shared.log)
	if f == nil {
		return v, err
	}
	private, next := *shared, *v
	private.log, private.verified = f, verifiedFrom(shared.size)
	next.gen++
	next.sealed = slices.Clone(v.sealed)
	next.sealed[i] = &private
	l.publish(&next)
	return &next, shared.log.Close()
}

// unshare returns the file to use in place of f, the segment opened last.
func (o *opener) unshare(base id.Offset, f vfs.File) (vfs.File, error) {
	private, err := o.l.unshare(base, f)
	if private == nil {
		return f, err
	}
	o.files[len(o.files)-1] = private
	return private, f.Close()
}
