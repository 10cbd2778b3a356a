package log

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Truncating the newest segment at a corrupt header would cost all later records. If those were
// synced, recovery moves them into a segment of their own instead. The corruption is then at the end
// of a sealed segment, where it is reported and repaired like any other.

// errSplit makes Open start again, on the new segments.
var errSplit = errors.New("the newest segment was split after a corrupt batch")

// splitAfterCorruption returns errSplit, or nil if the segment must be truncated at bad after all.
// a describes the batches before bad.
func (o *opener) splitAfterCorruption(a *active, size int64, bad scanEnd, durable id.Offset) error {
	if bad.next >= durable { // it may be a torn write
		return nil
	}
	if o.l.compaction.holes.Load() { // gaps are legal, so nothing proves the offset at which the log resumes
		return nil
	}
	r := &segmentReader{log: a.log, size: size, base: a.base, next: durable}
	var found []damage
	err := r.salvage(func(b record.Batch) error {
		if b.LastOffset()+1 == durable {
			return errStop
		}
		return nil
	}, func(d damage) error {
		found = append(found, d)
		return nil
	})
	// Only a valid batch at the checkpointed end shows that this is the file that was synced.
	if !errors.Is(err, errStop) {
		return err
	}
	if len(found) == 0 {
		return nil
	}
	return o.split(a, size, found[0])
}

// split moves what follows d into a new segment. The copy is durable before the original is
// truncated. A crash in between leaves surplus bytes behind the corruption, which are never served.
func (o *opener) split(a *active, size int64, d damage) error {
	l := o.l
	// Both segments must be scanned: the epoch file may lack the epochs that begin in them.
	lowered := checkpoint{start: o.cp.start, recovery: min(o.cp.recovery, a.base), epochs: o.cp.epochs}
	err := l.recovery.writeCheckpoint(lowered)
	if err != nil {
		return err
	}
	name := segmentPath(l.files.dir, d.to, logSuffix)
	if err := copyTail(l.files.fs, name+".tmp", a.log, d.end, size); err != nil {
		return errors.Join(err, l.files.fs.Remove(name+".tmp"))
	}
	if err := l.files.fs.Rename(name+".tmp", name); err != nil {
		return err
	}
	if err := l.files.fs.SyncDir(l.files.dir); err != nil {
		return err
	}
	if err := errors.Join(a.log.Truncate(d.end), a.log.Sync()); err != nil {
		return err
	}
	return errSplit
}
