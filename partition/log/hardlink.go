package log

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// After a migration, a sealed segment may be a hard link to one of Kafka's files, which must never change.
// Such a shared segment is replaced by a private copy before it is truncated, patched or appended to. So is a
// mapped segment (mapped.go), whose copy holds the converted batches.

// linkedSegments replaces shared segments by private copies, and owns the temporary file of each copy. It takes two
// steps, so that readers wait only for the second: copyIfShared, then replaceByCopy. The caller holds the writer
// lock, or is opening the log.
//
// Invariants:
//   - The copy is durable under the segment's name before a position map is removed, and both happen before the
//     first write.
//   - An error in the first step leaves the log as it was. One in the second fails the log.
type linkedSegments struct {
	files      logFiles
	durability *durability // of the log, which an error fails
}

// copySuffix differs from ".log.tmp", which compaction may be writing.
const copySuffix = ".log.copy.tmp"

// copyIfShared writes a private copy of a segment, unless f may be modified as it is. It reads
// through source, which decides about unreadable blocks.
func (ls *linkedSegments) copyIfShared(
	base id.Offset, f vfs.File, source func(vfs.File) vfs.File,
) (copied bool, err error) {
	path := segmentPath(ls.files.dir, base, logSuffix)
	info, err := ls.files.fs.Stat(path)
	if err != nil {
		return false, err
	}
	shared := info.HardLinked || isMapped(f)
	if !shared {
		return false, nil
	}
	temp := segmentPath(ls.files.dir, base, copySuffix)
	size, err := f.Size()
	if err == nil {
		err = copyTail(ls.files.fs, temp, source(f), 0, size)
	}
	if err != nil {
		_ = ls.files.fs.Remove(temp) // Open removes it otherwise
		return false, fmt.Errorf("copy hard-linked segment %s: %w", path, err)
	}
	return true, nil
}

// replaceByCopy durably replaces a segment, which is open as f, by the result of copyIfShared, and opens that.
func (ls *linkedSegments) replaceByCopy(base id.Offset, f vfs.File) (private vfs.File, err error) {
	path := segmentPath(ls.files.dir, base, logSuffix)
	err = ls.files.fs.Rename(segmentPath(ls.files.dir, base, copySuffix), path)
	if err == nil {
		err = ls.files.fs.SyncDir(ls.files.dir)
	}
	if err == nil && isMapped(f) {
		err = ls.files.positionMaps().remove(base)
	}
	if err == nil {
		private, err = ls.files.fs.OpenRW(path)
	}
	if err != nil { // f still refers to the shared file, which the name no longer reveals
		return nil, ls.durability.fail("replace a hard-linked segment", err)
	}
	return private, nil
}

// unshareSealed makes segment i safe to modify and returns the current version. The writer lock is held.
func (ss *segmentSet) unshareSealed(v *version, i int) (*version, error) {
	if i == len(v.sealed) {
		return v, nil
	}
	shared := v.sealed[i]
	copied, err := ss.linked.copyIfShared(shared.base, shared.log, vfs.ZeroUnreadable)
	if !copied {
		return v, err
	}
	// Readers open files by name, and must not apply a position map to the copy.
	ss.replacing.Lock()
	defer ss.replacing.Unlock()
	f, err := ss.linked.replaceByCopy(shared.base, shared.log)
	if err != nil {
		return v, err
	}
	private := *shared
	private.log = f
	private.verified = verifiedFrom(shared.size)
	next := *v
	next.gen++
	next.sealed = slices.Clone(v.sealed)
	next.sealed[i] = &private
	ss.publish(&next)
	return &next, shared.log.Close()
}
