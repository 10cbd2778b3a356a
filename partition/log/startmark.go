package log

import (
	"errors"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// On a full disk the checkpoint cannot be written until segments are deleted, yet they must not be
// deleted until the new log start offset is durable. A rename needs no data blocks, so the oldest
// segment is renamed to the start mark NNN.start.tmp and then emptied. This atomically removes it
// and sets the log start to NNN. The next checkpoint supersedes the mark.
//
// Earlier builds remove all .tmp files on open, so a mark cannot outlive their changes to a log.
const startSuffix = ".start.tmp"

// freeSpace durably removes the oldest n segments and advances the log start without writing data.
// It returns the current version.
func (r *Retention) freeSpace(v *version, n int, start id.Offset) (*version, error) {
	gone := v.sealed[:n]
	next, err := r.markStart(v, n, start)
	if errors.Is(err, syscall.ENOSPC) && r.durability.failure() == nil { // even the rename needs space; indexes can be rebuilt
		for _, s := range gone {
			if err := removeFiles(r.files.fs, r.files.dir, s.base, indexSuffix, timeIndexSuffix); err != nil {
				return v, err
			}
		}
		next, err = r.markStart(v, n, start)
	}
	if err != nil {
		return v, err
	}
	for _, s := range gone {
		err = errors.Join(err, r.files.removeExpired(s))
	}
	return next, errors.Join(err, r.recovery.tidyMarks(start))
}

// markStart is the commit point of freeSpace.
func (r *Retention) markStart(v *version, n int, start id.Offset) (*version, error) {
	r.segments.replacing.Lock() // readers hold files by name
	defer r.segments.replacing.Unlock()
	oldest := segmentPath(r.files.dir, v.sealed[0].base, logSuffix)
	err := r.files.fs.Rename(oldest, segmentPath(r.files.dir, start, startSuffix))
	if err != nil {
		return nil, err
	}
	r.recovery.addMarks(start)
	//plant:start-unsynced skip
	if err := r.files.fs.SyncDir(r.files.dir); err != nil {
		return nil, r.durability.fail("persist the log start offset", err)
	}
	next := v.from(n, start)
	r.segments.publish(next)
	return next, nil
}

// markedStart returns the highest start mark among file names, or 0, and all the marks.
func markedStart(names []string) (start id.Offset, marks []id.Offset) {
	for _, name := range names {
		if at, ok := parseSegmentName(name, startSuffix); ok {
			start = max(start, at)
			marks = append(marks, at)
		}
	}
	return start, marks
}
