package log

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Truncation removes records from the end of a log, and a reset removes all. A follower does either to
// match its leader, and then appends other records at the same offsets. Invariants:
//   - The checkpoint file is lowered first. After a crash, Open thus scans whatever remains of the segments.
//   - Readers get the new version before any file shrinks.
//   - Segments are removed from the newest on, each durably, so that a crash leaves a prefix of the log.
//   - Nothing derived from the removed records outlives the call: epochs, producer snapshots, aborted
//     transactions, or the offset up to which the log counts as compacted.
//   - An I/O error fails the log, because its files may then differ from the version.
//
// A version is the immutable state of the log that readers see (version.go). The checkpoint file has the log start
// offset and the recovery point, above which Open scans. A skip records corrupt batches that were passed over while
// state was derived from the log (skipped.go).

// errStop ends a scan that has seen enough.
var errStop = errors.New("stop")

// TruncateTo durably removes every batch that holds offset or a later one, with its epochs and
// producer state. It returns the new log end, which is below offset if that is inside a batch or
// corruption is found before it. At or above the log end it only drops empty epochs from offset on.
// Below the log start it acts as TruncateFullyAndStartAt. An I/O error fails the log. Corruption among the
// remaining batches is no error, so the caller must ask Skipped afterwards.
func (l *Log) TruncateTo(offset id.Offset) (id.Offset, error) {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.writable()
	if err != nil {
		return 0, err
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	return l.truncator().truncate(v, offset)
}

// TruncateFullyAndStartAt empties the log and lets it begin and end at offset. It is for a follower whose leader
// has nothing older. now is as for appends. After an error the log has failed.
func (l *Log) TruncateFullyAndStartAt(offset id.Offset, now int64) error {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.writable()
	if err != nil {
		return err
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	return l.truncator().resetTo(v, offset, now)
}

// truncator takes the steps of a truncation or a reset, and keeps the invariants at the top of this file. Its caller
// holds the writer lock and durability.mu.
type truncator struct {
	files      logFiles
	segments   *segmentSet
	durability *durability
	recovery   *recoveryState
	producers  *producerState
	compaction *compactionState
	reader     *logReader
	replayer   *replayer
	retention  *Retention // frees space for a reset on a full disk
}

func (l *Log) truncator() *truncator {
	return &truncator{
		files: l.files, segments: &l.segments, durability: &l.durability, recovery: &l.recovery, producers: &l.producers,
		compaction: &l.compaction, reader: &l.reader, replayer: &l.replayer, retention: l.Retention(),
	}
}

// truncate is TruncateTo with the writer lock and durability.mu held.
func (t *truncator) truncate(v *version, offset id.Offset) (id.Offset, error) {
	switch {
	case offset >= v.end: // no record goes, but an epoch without records may
		next := *v
		next.epochs = cutEpochs(v.epochs, offset)
		t.segments.publish(&next)
		return v.end, nil
	case offset < v.start:
		return offset, t.resetTo(v, offset, 0)
	}
	end, err := t.cut(v, offset, t.files.removeSegment)
	if err != nil {
		return 0, t.durability.fail(fmt.Sprintf("truncate to %d", offset), err)
	}
	return end, nil
}

// cut does the work of TruncateTo for an offset in the log. dispose removes entire segments.
func (t *truncator) cut(v *version, offset id.Offset, dispose func(id.Offset, vfs.File) error) (id.Offset, error) {
	i := v.find(offset)
	v, err := t.segments.unshareSealed(v, i)
	if err != nil {
		return 0, err
	}

	// Build the new version, in which segment i is the active one.
	next := *v
	next.gen++
	next.sealed = v.sealed[:i:i]
	var sinceIndexEntry int64
	next.active, next.end, sinceIndexEntry, err = t.reopenAt(v, i, offset, true, t.files.recordSkips(&next, nil))
	if err != nil {
		return 0, err
	}
	if t.compaction.cleaned() > next.end { // the records that will get these offsets have yet to be compacted
		if err := t.compaction.noteCompacted(next.end, t.compaction.deletesCompleteFrom()); err != nil {
			return 0, err
		}
	}
	truncatedSkips := next.takeSkipped(next.end, All)
	next.active.recent = [2]recent{}
	next.active.boundIndexes()
	next.epochs = cutEpochs(v.epochs, next.end)
	next.start = min(v.start, next.end) // lower only if the log start lay within a batch that goes
	t.reader.learnLastBatch(&next)

	// The index files of segment i are about to become outdated, so Open must not trust them.
	recovery := min(t.recovery.point, next.active.base)
	lowered := checkpoint{start: next.start, recovery: recovery, epochs: next.rebuildableEpochsSum()}
	err = t.recovery.writeCheckpoint(lowered)
	if err != nil {
		return 0, err
	}

	// Publish first, so that readers stop using the data before it is removed.
	t.segments.publish(&next)
	t.recovery.setPoint(recovery)
	t.segments.writer.bytesSince = sinceIndexEntry
	t.durability.setEnd(min(t.durability.end(), next.end))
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
	t.durability.setEnd(next.end)

	// Remove what was derived from the truncated records.
	if err := t.files.writeEpochs(next.epochs); err != nil {
		return 0, err
	}
	if err := t.compaction.lowerDeletesFrom(next.end); err != nil {
		return 0, err
	}
	rebuilt := next // readers have next
	_, _, err = t.replayer.rebuildProducers(&rebuilt, t.producers.byID.lastSeen)
	if err != nil {
		return 0, err
	}
	t.segments.publish(&rebuilt)
	return next.end, t.files.removeSkipped(truncatedSkips)
}

// reopenAt returns the state of segment i as the active one, truncated before the batch that holds offset, and the
// resulting log end. It changes no segment. With useIndex it reads from the last index entry before that batch
// on, and otherwise all of the segment.
func (t *truncator) reopenAt(
	v *version, i int, offset id.Offset, useIndex bool, skip skipFunc,
) (a active, end id.Offset, sinceIndexEntry int64, err error) {
	a, err = t.asActive(v, i)
	if err != nil {
		return a, 0, 0, err
	}
	size := a.size
	keptEntries := 0
	if useIndex {
		relative := int64(offset - a.base)
		keptEntries = sort.Search(len(a.index), func(i int) bool { return int64(a.index[i].offset) >= relative })
	}
	entry, err := t.rewindToEntry(v, i, &a, keptEntries, skip)
	if err != nil {
		return a, 0, 0, err
	}

	// Add the batches from there up to offset again.
	fromEntry := keptEntries > 0
	// The batch of an index entry begins at an offset that is not known here, so it must pass as a hole.
	allowHoles := fromEntry || t.compaction.holes.Load()
	stop, err := scan(a.log, a.size, size, a.base, allowHoles, func(b record.Batch, position int64) error {
		isIndexedBatch := fromEntry && position == int64(entry.position)
		contradictsEntry := isIndexedBatch && b.LastOffset() != a.base+id.Offset(entry.offset)
		if b.LastOffset() >= offset || contradictsEntry {
			return errStop
		}
		sinceIndexEntry = a.add(b, sinceIndexEntry, t.segments.writer.cfg.IndexIntervalBytes)
		return nil
	})
	if err != nil && !errors.Is(err, errStop) {
		return a, 0, 0, err
	}
	if fromEntry && stop.position == int64(entry.position) {
		// The entry or its batch is corrupt, so earlier batches determine the log end.
		return t.reopenAt(v, i, offset, false, skip)
	}
	end = min(stop.next, offset)
	keptAborts := sort.Search(len(a.aborted), func(i int) bool { return a.aborted[i].marker >= end })
	a.aborted = a.aborted[:keptAborts:keptAborts]
	return a, end, sinceIndexEntry, nil
}

// asActive returns segment i with its indexes in memory.
func (t *truncator) asActive(v *version, i int) (a active, err error) {
	if i == len(v.sealed) {
		return v.active, nil
	}
	s := v.sealed[i]
	a = active{base: s.base, log: s.log, size: s.size, firstTS: s.firstTS}
	index, times, err := loadIndexes(t.files.fs, t.files.dir, s.base, s.size)
	if err == nil { // otherwise the caller reads the whole segment, which rebuilds them
		a.index = index
		a.times = times
	}
	a.aborted, err = t.files.abortedOf(s)
	return a, err
}

// rewindToEntry keeps the first n entries of the offset index of a, which is segment i, and makes a end just
// before the batch of the last of them. It returns that entry, which is zero if n is.
func (t *truncator) rewindToEntry(v *version, i int, a *active, n int, skip skipFunc) (last indexEntry, err error) {
	keptTimes := 0
	if n > 0 {
		last = a.index[n-1]
		keptTimes = sort.Search(len(a.times), func(i int) bool { return a.times[i].offset > last.offset })
	}
	// Thinning may have removed the entry with the largest remaining timestamp, but never the first or the last.
	mayLackMax := keptTimes > 0 && keptTimes < len(a.times)
	// Readers share the entries, so later appends need a copy.
	a.index = slices.Clone(a.index[:n])
	a.times = slices.Clone(a.times[:keptTimes])
	a.thinned = int(int64(a.thinned) * int64(last.position) / max(a.size, 1)) // an estimate
	a.lastBatch = LastBatch{}
	a.maxTimestamp = maxTimestamp{record.NoTimestamp, a.base}
	if keptTimes > 0 {
		newest := a.times[keptTimes-1]
		a.maxTimestamp = maxTimestamp{newest.timestamp, a.base + id.Offset(newest.offset)}
	}
	if mayLackMax {
		err = t.recoverMaxTimestamp(v, i, a, last, skip)
		if err != nil {
			return last, err
		}
	}
	a.size = int64(last.position)
	return last, nil
}

// recoverMaxTimestamp completes the time index of a, which is segment i truncated to the batch of the index
// entry last. Thinning may have removed the entry with the largest timestamp up to there.
func (t *truncator) recoverMaxTimestamp(v *version, i int, a *active, last indexEntry, skip skipFunc) error {
	observe := func(b record.Batch) {
		if b.MaxTimestamp() > a.maxTS {
			a.maxTimestamp = maxTimestamp{b.MaxTimestamp(), b.LastOffset()}
		}
	}
	err := t.reader.headersOf(v, i, a.maxTSOffset, a.base+id.Offset(last.offset)+1, observe, skip)
	a.times = appendTime(a.times, a.base, a.maxTimestamp)
	return err
}

// removeFrom removes segment i of a former version, and all later ones. Each removal is durable before that of the
// previous segment begins. After an error their files are closed all the same, because no version has them any more.
func (v *version) removeFrom(i int, dispose func(id.Offset, vfs.File) error) error {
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

// resetTo is TruncateFullyAndStartAt with the writer lock and durability.mu held.
func (t *truncator) resetTo(v *version, offset id.Offset, now int64) error {
	if offset < 0 {
		return fmt.Errorf("%w: a log cannot start at %d", ErrOffsetOutOfRange, offset)
	}
	err := t.reset(v, offset, now)
	if err != nil {
		return t.durability.fail(fmt.Sprintf("reset the log to offset %d", offset), err)
	}
	return nil
}

// reset does the work of resetTo.
func (t *truncator) reset(v *version, offset id.Offset, now int64) error {
	if t.compaction.cleaned() > offset { // the records that will get these offsets have yet to be compacted
		if err := t.compaction.noteCompacted(offset, t.compaction.deletesCompleteFrom()); err != nil {
			return err
		}
	}
	// If the new log start offset is above the old log end, this write commits the reset: Open completes it.
	c := checkpoint{start: offset, recovery: min(t.recovery.point, v.start, offset)}
	err := t.recovery.writeCheckpoint(c)
	if errors.Is(err, syscall.ENOSPC) && len(v.sealed) > 0 { // free space by deleting segments first
		v, err = t.retention.freeSpace(v, len(v.sealed), max(v.start, v.active.base))
		if err == nil {
			err = t.recovery.writeCheckpoint(c)
		}
	}
	if err != nil {
		return err
	}
	// The new segment may have the name of an old one, so readers get an empty version without a file meanwhile.
	next := version{gen: v.gen + 1, start: offset, end: offset, active: newActive(offset, nil, now)}
	t.durability.setEnd(offset)
	t.segments.publish(&next)
	if err := v.removeFrom(0, t.files.removeSegment); err != nil {
		return err
	}
	if err := t.producers.clearHistory(); err != nil {
		return err
	}
	a, err := createSegment(t.files.fs, t.files.dir, offset, now)
	if err != nil {
		return err
	}
	ready := next
	ready.active = a
	t.producers.restore(producerSnapshot{producers: producers{}})
	t.producers.setIndexed(false)
	t.recovery.setPoint(offset)
	t.segments.writer.bytesSince = 0
	t.segments.publish(&ready)
	// These bounds refer to the removed records.
	if t.compaction.deletesCompleteFrom() > offset || t.compaction.replaced() > offset {
		err := t.compaction.noteReplaced(t.compaction.cleaned(), min(t.compaction.deletesCompleteFrom(), offset), offset)
		if err != nil {
			return err
		}
	}
	return t.recovery.writeCheckpoint(checkpoint{start: offset, recovery: offset})
}
