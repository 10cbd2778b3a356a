package log

import (
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A start may resume a log from a description, which is its state at a shutdown or a recovery checkpoint
// (description.go). This file applies what was appended later. The active segment then has up to four parts:
//
//	described batches | synced since | unsynced since | torn write
//
// Config.DurableTo says where the synced batches end. Only their headers are read, because reads verify
// checksums anyway. The unsynced batches are verified, and written again in case an earlier sync failed.
//
// Invariant: the file is truncated only if it certainly is the described one, and never below
// Config.DurableTo. In any other case the caller falls back to Open, which can report or split corruption.

// catchUp advances d.view to the end of the active segment's file, which has size bytes, and truncates a torn
// write. It returns false if the batches do not continue the described log, or if synced ones are invalid.
func (l *Log) catchUp(d *description, size, now int64) bool {
	v := &d.view
	a := &v.active
	asDescribed := *v
	holes := l.compaction.holes.Load()
	durableTo := l.writer.cfg.DurableTo

	// After a clean shutdown, a further batch must begin at exactly the described end, unless the log has holes.
	// That check saves reading the last described batch.
	closedCleanly := d.activeStampAtClose != stamp{}
	nextBatchConfirmsEnd := closedCleanly && size > a.size && !holes
	if !nextBatchConfirmsEnd && !asDescribed.matchesLastBatch() {
		return false
	}

	allValid := true // no epoch has gone back, and no marker is corrupt
	apply := func(b record.Batch) {
		if n := len(v.epochs); n == 0 || v.epochs[n-1].Epoch != b.LeaderEpoch() {
			var errStale error
			v.epochs, errStale = addEpoch(v.epochs, EpochStart{b.LeaderEpoch(), b.BaseOffset()})
			allValid = allValid && errStale == nil
		}
		allValid = allValid && badMarker(b) == nil
		l.writer.bytesSince = a.add(b, l.writer.bytesSince, l.writer.cfg.IndexIntervalBytes)
		l.producers.note(a, b, now)
		v.end = b.LastOffset() + 1
	}

	unsyncedAt, syncedEnd, err := l.walkDurable(a.log, a.size, size, v.end, apply)
	switch {
	case err != nil:
		return false // a synced header is corrupt or unreadable
	case holes && syncedEnd < durableTo:
		return false // the corrupt offset of a synced batch may look like a hole (see checkDurableBoundary)
	case unsyncedAt == size:
		return allValid // all batches were synced; the caller compares their end with Config.DurableTo
	}

	unsynced := &rewritingFile{File: a.log, done: unsyncedAt, size: size}
	end, err := scan(unsynced, unsyncedAt, size, syncedEnd, holes, func(b record.Batch, _ int64) error {
		apply(b)
		return nil
	})
	switch {
	case err != nil || !allValid:
		return false
	case end.next < durableTo:
		return false // synced records are invalid, which no torn write explains
	}
	hasInvalidTail := end.cause != nil
	if hasInvalidTail {
		switch {
		case !asDescribed.matchesLastBatch():
			return false // the tail may be invalid only because this is another file
		case rejectLegacyAt(a.log, end.position, size) != nil:
			return false // it holds valid messages of an old format
		}
		o := opener{l: l, v: *v}
		err := o.cutTail(a, size, end, durableTo)
		if err != nil {
			return false
		}
		o.log()
	}
	return a.log.Sync() == nil
}

// matchesLastBatch reports whether the file of the active segment has the view's last batch at the view's
// end. Offset and leader epoch identify a batch, and with it all earlier ones.
func (v *view) matchesLastBatch() bool {
	a := &v.active
	var lastIndexed int64
	if n := len(a.index); n > 0 {
		lastIndexed = int64(a.index[n-1].position)
	}
	epoch := epochAt(v.epochs, v.end-1)
	knowsChecksum := a.tail.End == v.end // not of a batch that compaction has rewritten
	matches := a.size == 0               // an empty segment has no batch to compare
	// Each batch overwrites the result, so that of the last one remains.
	_, _, _, err := seek(a.log, lastIndexed, a.size, func(b record.Batch) bool {
		sameEnd := b.LastOffset()+1 == v.end
		sameChecksum := !knowsChecksum || a.tail.Sum == b.CRC()
		epochUnknown := epoch < 0 || b.LeaderEpoch() < 0
		sameEpoch := epochUnknown || b.LeaderEpoch() == epoch
		matches = sameEnd && sameChecksum && sameEpoch
		return false
	})
	return err == nil && matches
}
