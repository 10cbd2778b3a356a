package log

import (
	"errors"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// logFiles is the directory of a log. Its methods change files, and no state in memory.
type logFiles struct {
	fs  vfs.FS
	dir string
}

// removeSegment deletes the files of a segment, durably.
func (d logFiles) removeSegment(base id.Offset, f vfs.File) error {
	if err := removeFiles(d.fs, d.dir, base, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix); err != nil {
		return err
	}
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	if isMapped(f) {
		err := d.positionMaps().remove(base)
		if err != nil {
			return err
		}
	}
	return f.Close()
}

// offsetsOf lists the offsets by which files with a suffix are named, the lowest first.
func offsetsOf(fsys vfs.FS, dir, suffix string) ([]id.Offset, error) {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var out []id.Offset
	for _, n := range names {
		if offset, ok := parseSegmentName(n, suffix); ok {
			out = append(out, offset)
		}
	}
	return out, nil
}

func removeFiles(fsys vfs.FS, dir string, base id.Offset, suffixes ...string) error {
	for _, suffix := range suffixes {
		if err := fsys.Remove(segmentPath(dir, base, suffix)); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// IsNew reports whether a directory holds no log, or one that never had a record.
func IsNew(fsys vfs.FS, dir string) (bool, error) {
	names, err := fsys.ReadDir(dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		base, ok := parseSegmentName(name, logSuffix)
		if !ok {
			continue
		}
		info, err := fsys.Stat(filepath.Join(dir, name))
		hadRecords := base > 0 || info.Size > 0 // a base above 0 shows that some were deleted
		if err != nil || hadRecords {
			return false, err
		}
	}
	return true, nil
}
