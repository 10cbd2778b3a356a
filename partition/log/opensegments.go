package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file is the part of Open that reads the segments. How much it reads depends on what is known of each:
//
//   - A sealed segment below the recovery point (opener.cp.recovery) has durable index files. They
//     are loaded, and checked against a few batch headers. So are those of the newest segment after a clean Close.
//   - Any other segment is scanned, as is one whose indexes fail that check. Below Config.DurableTo, the
//     offset known to have been synced, a scan reads only headers. From there on it verifies checksums.
//
// Invalid bytes are a torn write if they are the unsynced end of the newest segment, and otherwise corruption.
// A hole is a range of offsets that compaction removed. Only a loose log may have one between its segments.
//
// Invariants:
//   - A sealed segment never loses an offset here. Its corruption is reported, and left for a repair.
//   - The newest segment is truncated after its last valid batch, unless it can be split (split.go). Bytes
//     that no torn write explains are first saved in a .damaged file. Unreadable ones may prevent it (unreadable.go).
//   - The newest segment's unsynced bytes are written again and synced. After a failed sync the page cache
//     may show bytes that are not on disk.

func (o *opener) openFile(base id.Offset) (vfs.File, int64, error) {
	f, err := o.files.positionMaps().openSegment(base)
	if err != nil {
		return nil, 0, err
	}
	o.opened = append(o.opened, f)
	size, err := f.Size()
	return f, size, err
}

func (o *opener) damaged(base id.Offset, end scanEnd) {
	o.report.Damaged = append(o.report.Damaged,
		&CorruptError{Dir: o.files.dir, Segment: base, Position: end.position, Offset: end.next, Cause: end.cause})
}

// openSealed opens a sealed segment. It was durable before its successor existed, so any defect is
// corruption, not a torn write. Trailing garbage is truncated; other defects are only reported.
func (o *opener) openSealed(base, next id.Offset) error {
	f, size, err := o.openFile(base)
	if err != nil {
		return err
	}
	a := newActive(base, f, o.now)
	trusted := false
	if next <= o.cp.recovery {
		trusted, err = o.loadSealedIndexes(&a, size, next)
	} else { // its roll had not ended
		err = o.files.persistTxnIndex(base)
	}
	if err != nil {
		return err
	}
	if !trusted {
		size, err = o.rebuildSealed(&a, size, next)
		if err != nil {
			return err
		}
	}
	a.size = size
	o.v.sealed = append(o.v.sealed, a.seal(next))
	return nil
}

// restoreLostMap handles an error of openSealed. If the segment has lost its map, it rebuilds that
// and opens the segment again. The checkpoint shows that the directory is not Kafka's own.
func (o *opener) restoreLostMap(base, next id.Offset, cause error) error {
	belowRecoveryPoint := next <= o.cp.recovery
	if !errors.Is(cause, ErrLegacyFormat) || !belowRecoveryPoint {
		return cause
	}
	stored := o.opened[len(o.opened)-1] // openSealed has opened it
	if isMapped(stored) {
		return cause // it has a map, so another would not help
	}
	o.opened = o.opened[:len(o.opened)-1]
	_, err := o.files.positionMaps().replace(base, stored)
	err = errors.Join(err, stored.Close())
	if err != nil {
		return err
	}
	return o.openSealed(base, next)
}

// mayEndEarly reports whether a hole may follow the last batch of the sealed segment at base. What follows
// a placeholder is known to be lost.
func (o *opener) mayEndEarly(base id.Offset) bool {
	return o.compaction.loose.Load() && base != o.placeholder
}

// loadSealedIndexes fills a from its index files, and reports whether they agree with its batches and with
// next, the base of the following segment.
func (o *opener) loadSealedIndexes(a *active, size int64, next id.Offset) (trusted bool, err error) {
	end, usable, err := o.loadIndexed(a, size)
	switch {
	case err != nil:
		return false, err
	case !usable || end.cause != nil:
		return false, nil
	case end.next < next:
		return o.mayEndEarly(a.base), nil
	}
	return end.next == next, nil
}

// rebuildSealed scans a sealed segment, reports its corruption and writes its indexes. It returns the size of
// the segment without any trailing garbage.
func (o *opener) rebuildSealed(a *active, size int64, next id.Offset) (int64, error) {
	aboveRecoveryPoint := next > o.cp.recovery
	indexedMax := a.maxTimestamp
	end, err := o.scan(a, size, aboveRecoveryPoint)
	if err != nil {
		return 0, err
	}
	overlapsNext := end.next > next
	lacksOffsets := end.next < next
	isShortened := lacksOffsets && end.cause == nil && !o.mayEndEarly(a.base)
	if overlapsNext || isShortened {
		end.cause = endsEarly(end.next, next)
	}
	switch {
	case end.cause == nil: // only the indexes were missing or corrupt
	case lacksOffsets:
		err = o.indexPastCorruption(a, size, end, next)
		o.damaged(a.base, end)
		mayBecomeReadable := isUnreadable(end.cause) || isMapped(a.log) // which hides the cause
		if mayBecomeReadable && indexedMax.maxTS > a.maxTS {
			a.maxTimestamp = indexedMax // or else retention would delete those batches early
		}
	case overlapsNext: // which of its batches are wrong is not known
		o.damaged(a.base, scanEnd{position: 0, next: a.base, cause: end.cause})
	default: // it has all its offsets, so the invalid bytes behind them are garbage
		size = end.position
		err = o.truncateSealed(a, size)
	}
	if err != nil {
		return 0, err
	}
	err = a.writeIndexes(o.files.fs, o.files.dir)
	if errors.Is(err, syscall.ENOSPC) { // reads work without indexes, but partial ones would mislead the next Open
		err = removeFiles(o.files.fs, o.files.dir, a.base, indexSuffix, timeIndexSuffix)
	}
	if err != nil {
		return 0, err
	}
	o.report.RebuiltIndexes++
	return size, nil
}

// truncateSealed durably shortens the segment opened last. If it is one of Kafka's files, it shortens a copy.
func (o *opener) truncateSealed(a *active, size int64) (err error) {
	a.log, err = o.unshare(a.base, a.log)
	if err != nil {
		return err
	}
	return errors.Join(a.log.Truncate(size), a.log.Sync())
}

// unshare returns the file to use in place of f, the segment opened last.
func (o *opener) unshare(base id.Offset, f vfs.File) (vfs.File, error) {
	source := func(f vfs.File) vfs.File { return expendable(f, o.cfg.Replicated) }
	copied, err := o.linked.copyIfShared(base, f, source)
	if !copied {
		return f, err
	}
	if !o.cfg.Replicated { // a mapped segment does not reveal that its zeros stand for an unreadable block
		err = o.files.keepCorruptOriginal(f, o.files.dir)
		if err != nil {
			return f, err
		}
	}
	private, err := o.linked.replaceByCopy(base, f)
	if err != nil {
		return f, err
	}
	o.opened[len(o.opened)-1] = private
	return private, f.Close()
}

// indexPastCorruption continues the scan of a sealed segment that has stopped at bad. Otherwise its valid batches
// behind bad would be unreadable, and retention and the epochs would not account for them.
func (o *opener) indexPastCorruption(a *active, size int64, bad scanEnd, next id.Offset) error {
	r := o.reader.segment(&version{active: active{base: a.base, log: a.log, size: size}, end: next}, 0)
	interval := o.cfg.IndexIntervalBytes
	var since int64
	add := func(b record.Batch, position int64) {
		if position != a.size {
			since = math.MaxInt32 + 1 // exceeds every interval: reads pass corruption only by an index entry
		}
		a.size = position
		since = a.add(b, since, interval)
		if next > o.cp.recovery {
			o.scanned.add(b)
		}
	}
	callerReportsFirst := func(scanEnd, id.Offset) error { return nil }
	return r.walkPastCorruption(bad, All, add, callerReportsFirst)
}

// loadIndexed fills a from the index files and walks the headers behind the last entry. ok is false if the
// files cannot be used.
func (o *opener) loadIndexed(a *active, size int64) (end scanEnd, ok bool, err error) {
	end.next = a.base
	a.index, a.times, err = loadIndexes(o.files.fs, o.files.dir, a.base, size)
	if errors.Is(err, errBadIndex) || errors.Is(err, vfs.ErrNotExist) {
		return end, false, nil
	}
	if err != nil {
		return end, false, err
	}
	if n := len(a.times); n > 0 {
		a.maxTimestamp = maxTimestamp{a.times[n-1].timestamp, a.base + id.Offset(a.times[n-1].offset)}
	}
	// Retention relies on the largest timestamp, and the time index has no checksum. Verify that
	// the indexed batch has it and that no batch visited has a later one.
	maxConfirmed := len(a.times) == 0
	maxRefuted := false
	checkTime := func(b record.Batch) {
		isIndexedBatch := b.BaseOffset() <= a.maxTSOffset && a.maxTSOffset <= b.LastOffset()
		maxConfirmed = maxConfirmed || (isIndexedBatch && b.MaxTimestamp() == a.maxTS)
		maxRefuted = maxRefuted || b.MaxTimestamp() > a.maxTS
	}
	// The first batch has the timestamp from which the segment's age is measured.
	_, _, hasBatches, err := seek(a.log, 0, size, func(b record.Batch) bool {
		checkTime(b)
		a.firstTS = b.MaxTimestamp()
		return true
	})
	// The batches from the last index entry on show where the segment ends.
	if err == nil && hasBatches {
		from := int64(0)
		if n := len(a.index); n > 0 {
			from = int64(a.index[n-1].position)
		}
		end.position, _, _, err = seek(a.log, from, size, func(b record.Batch) bool {
			checkTime(b)
			end.next = b.LastOffset() + 1
			return false
		})
		o.bytesSince = end.position - from
	}
	// The batch with the largest timestamp may lie in between.
	if err == nil && !maxConfirmed {
		near := floorEntry(a.index, int64(a.maxTSOffset-a.base))
		_, _, _, err = seek(a.log, int64(near.position), size, func(b record.Batch) bool {
			checkTime(b)
			return b.LastOffset() >= a.maxTSOffset
		})
	}
	if errors.Is(err, record.ErrCorrupt) {
		end.cause = err
		err = nil
	}
	a.size = size
	return end, maxConfirmed && !maxRefuted, err
}

// scan validates a segment and rebuilds its indexes in memory. Set deriveState if all later segments are
// scanned too. The scan then collects epochs, which override the epoch file, and producer state.
func (o *opener) scan(a *active, size int64, deriveState bool) (scanEnd, error) {
	*a = newActive(a.base, a.log, o.now)
	sinceIndexEntry := int64(0)
	if deriveState {
		o.scannedFrom = min(o.scannedFrom, a.base)
		err := o.scanProducersFrom(a.base)
		if err != nil {
			return scanEnd{}, err
		}
	}
	add := func(b record.Batch) {
		if cause := badMarker(b); cause != nil {
			o.damaged(a.base, scanEnd{a.size, b.BaseOffset(), cause})
		}
		sinceIndexEntry = a.add(b, sinceIndexEntry, o.cfg.IndexIntervalBytes)
		if deriveState {
			o.scanned.add(b)
			o.producerScan.add(b, o.now)
		}
	}

	// The synced batches need only their headers read.
	epochsBefore := o.scanned.clone()
	from, next, err := walkDurable(a.log, 0, size, a.base, o.trustedEnd, o.compaction.holes.Load(), add)
	o.sawTrustedEnd = err == nil && next == o.trustedEnd
	hasCorruptHeader := errors.Is(err, record.ErrCorrupt)
	if err != nil && !hasCorruptHeader {
		return scanEnd{}, err
	}
	file := a.log
	if o.mustRewrite {
		o.mustRewrite = false
		o.rewritten = from < size
		file = &rewritingFile{File: a.log, done: from, size: size} // what the scan does not reach is truncated
	}
	if hasCorruptHeader {
		// Only checksums show which batch is the first corrupt one, so the scan begins again. The producer
		// state cannot be reset. It notices the repetition, and is then rebuilt.
		*a = newActive(a.base, a.log, o.now)
		o.scanned = epochsBefore
		sinceIndexEntry = 0
		from = 0
		next = a.base
	}

	end, err := scan(file, from, size, next, o.compaction.holes.Load(), func(b record.Batch, _ int64) error {
		add(b)
		return nil
	})
	o.bytesSince = sinceIndexEntry
	o.report.ScannedBytes += end.position - from
	if err == nil {
		err = rejectLegacyTail(a.log, end, size)
	}
	return end, err
}

// badMarker checks the CRC of a control batch during a header walk. This cannot be deferred to a
// read, because the marker decides the outcome of earlier records.
func badMarker(header record.Batch) error {
	if !header.IsControl() {
		return nil
	}
	b, _, err := record.Next(header) // seek gives all of a marker
	if err != nil {
		return err
	}
	return b.Check()
}

// walkDurable passes add the headers below durableTo, starting at position at and offset
// next. It returns where the possibly torn remainder begins. As in sealed segments, CRCs are
// checked on read.
func walkDurable(
	f vfs.File, at, size int64, next, durableTo id.Offset, holes bool, add func(record.Batch),
) (int64, id.Offset, error) {
	if durableTo <= next {
		return at, next, nil
	}
	var errOffset error
	var lastSize int64
	var lastBase id.Offset
	at, _, _, errHeader := seek(f, at, size, func(b record.Batch) bool {
		errOffset = follows(b, next, holes)
		if errOffset != nil || b.LastOffset() >= durableTo {
			return true
		}
		add(b)
		lastSize, _, _ = record.Peek(b)
		lastBase = b.BaseOffset()
		next = b.LastOffset() + 1
		return false
	})
	invalidBehindSynced := next == durableTo && errors.Is(errHeader, record.ErrCorrupt)
	if !invalidBehindSynced {
		return at, next, errors.Join(errHeader, errOffset)
	}
	// The remainder is torn from its first batch on, unless a corrupt length has led here. The checksum of
	// the last synced batch decides that.
	last, err := scan(f, at-lastSize, at, lastBase, false, func(record.Batch, int64) error { return nil })
	return at, next, errors.Join(err, last.cause)
}

// openNewest opens the active segment. After a clean Close it loads the indexes; otherwise it scans
// the segment and truncates a bad tail.
func (o *opener) openNewest(base id.Offset) error {
	f, size, err := o.openFile(base)
	if err != nil {
		return err
	}
	f, err = o.unshare(base, f) // appends must not change one of Kafka's files
	if err != nil {
		return err
	}
	a := newActive(base, f, o.now)
	unchangedSinceClose := o.cp.clean && o.cp.activeBase == base && o.cp.activeSize == size
	if unchangedSinceClose {
		end, usable, err := o.loadIndexed(&a, size)
		if err != nil {
			return err
		}
		endsAsClosed := end.next == o.cp.recovery || o.compaction.loose.Load()
		if usable && end.cause == nil && endsAsClosed {
			o.report.Clean = o.report.ScannedBytes == 0 // no sealed segment needed a scan either
			o.v.active = a
			o.v.end = o.cp.recovery
			return nil
		}
	}
	return o.recoverNewest(&a, size)
}

// recoverNewest scans the active segment, removes what is invalid, and makes the rest durable.
func (o *opener) recoverNewest(a *active, size int64) error {
	epochsBefore := o.scanned.clone()
	durableTo := o.cfg.DurableTo
	o.mustRewrite = true
	end, err := o.scan(a, size, true)
	if err == nil && end.next < durableTo {
		// This may be an older copy of the file, of which nothing is known. Verify every checksum.
		o.trustedEnd = 0
		o.scanned = epochsBefore
		end, err = o.scan(a, size, true)
	}
	if err != nil {
		return err
	}
	if o.compaction.holes.Load() {
		end, err = o.checkDurableBoundary(a, end)
		if err != nil {
			return err
		}
	}
	hasInvalidTail := end.cause != nil
	if hasInvalidTail {
		err = o.removeTail(&invalidTail{
			files: o.files, base: a.base, file: a.log, size: size, bad: end,
			durableTo: durableTo, recoveryPoint: o.cp.recovery,
			holes: o.compaction.holes.Load(), replicated: o.cfg.Replicated,
		})
		if err != nil {
			return err
		}
	}
	// What survived a kill may be in the page cache only, unless the caller has synced this file system since.
	modified := o.rewritten || hasInvalidTail
	alreadyDurable := !modified && o.cfg.Synced && journal.OnVolume(a.log)
	if !alreadyDurable {
		err = a.log.Sync()
		if err != nil {
			return err
		}
	}
	o.v.active = *a
	o.v.end = end.next
	if o.v.end < o.cp.recovery {
		o.report.LostBelow = o.cp.recovery
	}
	return nil
}

// checkDurableBoundary verifies that a batch ends exactly at Config.DurableTo, and otherwise ends
// the scan before the batch that crosses it. The CRC does not cover offsets, and in a log with
// holes nothing else exposes a corrupt offset in the last batch.
func (o *opener) checkDurableBoundary(a *active, end scanEnd) (scanEnd, error) {
	durable := o.trustedEnd
	insideSegment := a.base < durable && durable < end.next
	if !insideSegment || o.sawTrustedEnd {
		return end, nil
	}
	next := a.base
	at, _, _, err := seek(a.log, 0, a.size, func(b record.Batch) bool {
		if b.LastOffset() >= durable {
			return true
		}
		next = b.LastOffset() + 1
		return false
	})
	if err != nil || next == durable {
		return end, err
	}
	end, err = o.scan(a, at, true)
	if err == nil && end.cause == nil {
		end.cause = fmt.Errorf("%w: no batch ends at the recorded log end offset %d", record.ErrCorrupt, durable)
	}
	return end, err
}

// removeTail truncates the newest segment, or else splits it and returns errSplit.
func (o *opener) removeTail(tail *invalidTail) error {
	corrupt, err := tail.findSplit()
	if err != nil {
		return err
	}
	if corrupt == nil {
		return tail.truncate(&o.report)
	}
	// Both segments must be scanned: the epoch file may lack the epochs that begin in them.
	lowered := checkpoint{start: o.cp.start, recovery: min(o.cp.recovery, tail.base), epochs: o.cp.epochs}
	err = o.recovery.writeCheckpoint(lowered)
	if err != nil {
		return err
	}
	err = tail.split(*corrupt)
	if err != nil {
		return err
	}
	return errSplit
}

// copyTail writes the bytes of a file from position pos up to size into a new file, and syncs that. It fails at
// an unreadable block, unless the caller has applied vfs.ZeroUnreadable.
func copyTail(fsys vfs.FS, name string, from vfs.File, pos, size int64) error {
	to, err := fsys.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(bulkFile{to}, 0), io.NewSectionReader(vfs.BlockReader{File: from}, pos, size-pos))
	err = vfs.OnlyCopy(err)
	if err == nil {
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}
