package log

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// errStop ends a scan that has seen enough.
var errStop = errors.New("stop")

// TruncateTo durably removes every batch that holds offset or a later one, with its epochs and
// producer state. It returns the new log end, which is below offset if that is inside a batch or
// corruption is found before it. At or above the log end it only drops empty epochs from offset on.
// Below the log start it acts as TruncateFullyAndStartAt. An I/O error fails the log. Corruption among the
// remaining batches is no error, so the caller must ask Skipped afterwards.
func (l *Log) TruncateTo(offset id.Offset) (id.Offset, error) {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil {
		return 0, err
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	return l.truncate(v, offset)
}

// truncate is TruncateTo with the writer lock and durability.mu held.
func (l *Log) truncate(v *view, offset id.Offset) (id.Offset, error) {
	switch {
	case offset >= v.end:
		next := *v
		next.epochs = cutEpochs(v.epochs, offset)
		l.publish(&next)
		return v.end, nil
	case offset < v.start:
		return offset, l.restartAt(v, offset, 0)
	}
	end, err := l.cut(v, offset, l.files.removeSegment)
	if err != nil {
		return 0, l.durability.fail(fmt.Sprintf("truncate to %d", offset), err)
	}
	return end, nil
}

// cut does the work of TruncateTo for an offset in the log. dispose removes entire segments.
func (l *Log) cut(v *view, offset id.Offset, dispose func(id.Offset, vfs.File) error) (id.Offset, error) {
	i := v.find(offset)
	v, err := l.unshareSealed(v, i)
	if err != nil {
		return 0, err
	}
	next := *v
	next.gen++
	next.sealed = v.sealed[:i:i]
	var since int64
	next.active, next.end, since, err = l.reopenAt(v, i, offset, true, l.files.recordSkips(&next, nil))
	if err != nil {
		return 0, err
	}
	if l.compaction.cleaned() > next.end {
		if err := l.compaction.noteCompacted(next.end, l.DeletesFrom()); err != nil {
			return 0, err
		}
	}
	truncatedSkips := next.takeSkipped(next.end, All)
	next.active.recent = [2]recent{}
	next.active.boundIndexes()
	next.epochs = cutEpochs(v.epochs, next.end)
	next.start = min(v.start, next.end) // lower only if the log start lay within a batch that goes
	l.learnTail(&next)
	recovery := min(l.recovery.point, next.active.base)
	if err := l.recovery.writeCheckpoint(checkpoint{start: next.start, recovery: recovery, epochs: next.rebuildableEpochsSum()}); err != nil {
		return 0, err
	}
	// Publish first, so that readers stop using the data before it is removed.
	l.publish(&next)
	l.recovery.setPoint(recovery)
	l.writer.bytesSince = since
	l.durability.setEnd(min(l.SyncedEnd(), next.end))
	if i < len(v.sealed) {
		if err := v.removeFrom(i+1, dispose); err != nil {
			return 0, err
		}
	}
	if err := next.active.log.Truncate(next.active.size); err != nil {
		return 0, err
	}
	if err := next.active.log.Sync(); err != nil {
		return 0, err
	}
	l.durability.setEnd(next.end)
	if err := l.files.writeEpochs(next.epochs); err != nil {
		return 0, err
	}
	if err := l.compaction.lowerDeletesFrom(next.end); err != nil {
		return 0, err
	}
	rebuilt := next // readers have next
	_, _, err = l.rebuildProducers(&rebuilt, l.producers.byID.lastSeen)
	if err != nil {
		return 0, err
	}
	l.publish(&rebuilt)
	return next.end, l.files.removeSkipped(truncatedSkips)
}

// reopenAt is the state of segment i as the active one, cut before the batch that holds offset. It resumes at the last index entry
// before the cut, and reads from there. Without resume it reads all.
func (l *Log) reopenAt(v *view, i int, offset id.Offset, resume bool, skip skipFunc) (a active, end id.Offset, since int64, err error) {
	if i == len(v.sealed) {
		a = v.active
	} else {
		s := v.sealed[i]
		a = active{base: s.base, log: s.log, size: s.size, firstTS: s.firstTS}
		if a.index, a.times, err = loadIndexes(l.files.fs, l.files.dir, s.base, s.size); err != nil {
			a.index, a.times = nil, nil
		}
	}
	size, rel := a.size, int64(offset-a.base)
	if i < len(v.sealed) {
		if a.aborted, err = l.files.abortedOf(v.sealed[i]); err != nil {
			return a, 0, 0, err
		}
	}
	n := sort.Search(len(a.index), func(i int) bool { return !resume || int64(a.index[i].offset) >= rel })
	at, next := indexEntry{}, a.base
	m := 0
	if n > 0 {
		at = a.index[n-1]
		m = sort.Search(len(a.times), func(i int) bool { return a.times[i].offset > at.offset })
	}
	mayLackMax := m > 0 && m < len(a.times) // thinning keeps the first and the last entry
	a.index, a.times = slices.Clone(a.index[:n]), slices.Clone(a.times[:m])
	a.thinned = int(int64(a.thinned) * int64(at.position) / max(size, 1)) // an estimate
	a.tail = Tail{}
	a.maxTimestamp = maxTimestamp{record.NoTimestamp, a.base}
	if m > 0 {
		a.maxTimestamp = maxTimestamp{a.times[m-1].timestamp, a.base + id.Offset(a.times[m-1].offset)}
	}
	if mayLackMax {
		err = l.recoverMaxTimestamp(v, i, &a, at, skip)
		if err != nil {
			return a, 0, 0, err
		}
	}
	a.size = int64(at.position)
	holes := true // the first batch at an index entry begins at an offset that is not known here
	if n == 0 {
		holes = l.compaction.holes.Load()
	}
	indexed := a.base + id.Offset(at.offset)
	found, err := scan(a.log, a.size, size, next, holes, func(b record.Batch, pos int64) error {
		if b.LastOffset() >= offset || n > 0 && pos == int64(at.position) && b.LastOffset() != indexed {
			return errStop
		}
		since = a.add(b, since, l.writer.cfg.IndexIntervalBytes)
		return nil
	})
	if err != nil && !errors.Is(err, errStop) {
		return a, 0, 0, err
	}
	if n > 0 && found.position == int64(at.position) { // the entry or its batch is corrupt, so earlier batches determine the log end
		return l.reopenAt(v, i, offset, false, skip)
	}
	end = min(found.next, offset)
	kept := sort.Search(len(a.aborted), func(i int) bool { return a.aborted[i].marker >= end })
	a.aborted = a.aborted[:kept:kept]
	return a, end, since, nil
}

// removeFrom removes segment i of a former view, and all later ones. Newest first, each durable before the next: whatever a crash leaves has no hole.
// After an error their files are closed all the same, for no view has them any more.
func (v *view) removeFrom(i int, dispose func(id.Offset, vfs.File) error) error {
	var err error
	remove := func(base id.Offset, f vfs.File) {
		if err == nil {
			err = dispose(base, f)
		}
		if err != nil {
			_ = f.Close()
		}
	}
	remove(v.active.base, v.active.log)
	for _, s := range slices.Backward(v.sealed[i:]) {
		remove(s.base, s.log)
	}
	return err
}

func removeFiles(fsys vfs.FS, dir string, base id.Offset, suffixes ...string) error {
	for _, suffix := range suffixes {
		if err := fsys.Remove(segmentPath(dir, base, suffix)); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// TruncateFullyAndStartAt empties the log and lets it begin and end at offset: a follower whose leader has nothing older. now is as
// for appends. After an error the log has failed.
func (l *Log) TruncateFullyAndStartAt(offset id.Offset, now int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil {
		return err
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	return l.restartAt(v, offset, now)
}

func (l *Log) restartAt(v *view, offset id.Offset, now int64) error {
	if offset < 0 {
		return fmt.Errorf("%w: a log cannot start at %d", ErrOffsetOutOfRange, offset)
	}
	if err := l.restart(v, offset, now); err != nil {
		return l.durability.fail(fmt.Sprintf("reset the log to offset %d", offset), err)
	}
	return nil
}

func (l *Log) restart(v *view, offset id.Offset, now int64) error {
	if l.compaction.cleaned() > offset {
		if err := l.compaction.noteCompacted(offset, l.DeletesFrom()); err != nil {
			return err
		}
	}
	c := checkpoint{start: offset, recovery: min(l.recovery.point, v.start, offset)}
	err := l.recovery.writeCheckpoint(c)
	if errors.Is(err, syscall.ENOSPC) && len(v.sealed) > 0 { // free space by deleting segments first
		if v, err = l.freeSpace(v, len(v.sealed), max(v.start, v.active.base)); err == nil {
			err = l.recovery.writeCheckpoint(c)
		}
	}
	if err != nil {
		return err
	}
	next := view{gen: v.gen + 1, start: offset, end: offset, active: newActive(offset, nil, now)}
	l.durability.setEnd(offset)
	l.publish(&next)
	if err := v.removeFrom(0, l.files.removeSegment); err != nil {
		return err
	}
	if err := l.producers.clearHistory(); err != nil {
		return err
	}
	a, err := createSegment(l.files.fs, l.files.dir, offset, now)
	if err != nil {
		return err
	}
	ready := next
	ready.active = a
	l.producers.restore(snapshot{producers: producers{}})
	l.producers.setIndexed(false)
	l.recovery.setPoint(offset)
	l.writer.bytesSince = 0
	l.publish(&ready)
	if l.DeletesFrom() > offset || l.ReplacedBy() > offset { // other records will stand there
		if err := l.compaction.noteReplaced(l.compaction.cleaned(), min(l.DeletesFrom(), offset), offset); err != nil {
			return err
		}
	}
	return l.recovery.writeCheckpoint(checkpoint{start: offset, recovery: offset})
}

// SetLogStart durably raises the log start offset and removes the segments entirely below it
// (DeleteRecords, retention). It ignores a lower offset and keeps producer state. now is as for
// appends. It works on a full disk if at least one segment is removed.
//
// Errors: ErrOffsetOutOfRange above the log end, ErrClosed, ErrFailed, I/O errors.
func (l *Log) SetLogStart(offset id.Offset, now int64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil || offset <= v.start {
		return err
	}
	if offset > v.end {
		return fmt.Errorf("%w: log start %d above the log end %d", ErrOffsetOutOfRange, offset, v.end)
	}
	if offset > l.SyncedEnd() { // a durable log start above a log end that a crash could take back would empty the log
		if _, err := l.Sync(); err != nil {
			return err
		}
	}
	if offset == v.end && v.active.size > 0 { // roll so that the active segment can be deleted too
		if _, err := l.roll(v, now); l.Failed() != nil {
			return err
		}
		v = l.view.Load()
	}
	n := 0
	for n < len(v.sealed) && v.sealed[n].next <= offset {
		n++
	}
	stored, _, err := readCheckpoint(l.files.fs, l.files.dir) // the epoch file stays as it is
	if err != nil {
		return err
	}
	c := checkpoint{start: offset, recovery: l.recovery.point, epochs: stored.epochs}
	err = l.recovery.writeCheckpoint(c)
	if errors.Is(err, syscall.ENOSPC) && n > 0 {
		if v, err = l.freeSpace(v, n, offset); err != nil {
			return err
		}
		return errors.Join(l.files.pruneProducers(v), ignoreDiskFull(l.recovery.writeCheckpoint(c)))
	}
	if err != nil {
		return err
	}
	next := v.from(n, offset)
	l.publish(next)
	for _, s := range v.sealed[:n] {
		if l.writer.cfg.KeepsDeleted {
			_ = l.files.fs.Rename(segmentPath(l.files.dir, s.base, logSuffix), segmentPath(l.files.dir, s.base, deletedSuffix)) // on failure it is removed below
		}
		err = errors.Join(err, removeFiles(l.files.fs, l.files.dir, s.base, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix, positionMapSuffix), s.log.Close())
	}
	deletedSkips := v.skipped[:len(v.skipped)-len(next.skipped)]
	return errors.Join(err, l.files.pruneProducers(next), l.files.removeSkipped(deletedSkips))
}

// RemoveDeleted removes the files that Config.KeepsDeleted has left of segments that began below an offset. The log may be closed, or gone.
func (l *Log) RemoveDeleted(below id.Offset) error {
	bases, err := offsetsOf(l.files.fs, l.files.dir, deletedSuffix)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	for _, base := range bases {
		if base < below {
			err = errors.Join(err, removeFiles(l.files.fs, l.files.dir, base, deletedSuffix))
		}
	}
	return err
}

// from is the view without its oldest n segments, and with a later start.
func (v *view) from(n int, start id.Offset) *view {
	next := *v
	next.start, next.sealed = start, v.sealed[n:]
	next.epochs = cutEpochsBelow(v.epochs, start)
	next.takeSkipped(0, start)
	next.gen++
	return &next
}
