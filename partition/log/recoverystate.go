package log

import (
	"errors"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// recoveryState is what tells the next Open where the log starts and what it must scan: the
// checkpoint file, and the start marks that stand in for it on a full disk. The writer lock guards it.
//
// Invariant: a mark is removed only after a checkpoint or a higher mark is durable.
type recoveryState struct {
	logFiles
	// point is the recovery point of the next checkpoint, below which Open scans no sealed segment. Once unfinished
	// rolls have ended, the segments below it are durable with their indexes.
	point id.Offset
	// marks has the offsets of the start mark files that may exist (startmark.go).
	marks []id.Offset
}

func (r *recoveryState) setPoint(point id.Offset) { r.point = point }

// addMarks records start marks that were created or found.
func (r *recoveryState) addMarks(marks ...id.Offset) { r.marks = append(r.marks, marks...) }

func (r *recoveryState) writeCheckpoint(c checkpoint) error {
	if err := vfs.WriteFileAtomic(r.fs, filepath.Join(r.dir, checkpointFile), c.encode()); err != nil {
		return err
	}
	return r.removeMarks()
}

// tidyMarks empties the current mark, which is durable, and removes older ones.
func (r *recoveryState) tidyMarks(start id.Offset) error {
	for _, old := range r.marks {
		if old < start {
			if err := removeFiles(r.fs, r.dir, old, startSuffix); err != nil {
				return err
			}
		}
	}
	r.marks = []id.Offset{start}
	path := segmentPath(r.dir, start, startSuffix)
	if info, err := r.fs.Stat(path); err != nil || info.HardLinked { // the other name keeps the records
		return err
	}
	f, err := r.fs.OpenRW(path)
	if err != nil {
		return err
	}
	return errors.Join(ignoreDiskFull(f.Truncate(0)), f.Close())
}

// removeMarks removes the marks after a checkpoint. The removal must be durable, because the
// checkpoint may have a lower log start.
func (r *recoveryState) removeMarks() error {
	if len(r.marks) == 0 {
		return nil
	}
	for _, start := range r.marks {
		if err := removeFiles(r.fs, r.dir, start, startSuffix); err != nil {
			return err
		}
	}
	if err := r.fs.SyncDir(r.dir); err != nil {
		return err
	}
	r.marks = nil
	return nil
}
