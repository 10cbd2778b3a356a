package log

import (
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A start may resume a log from a description, which is its state at a shutdown or while it was open
// (description.go). This file applies what was appended later. The active segment then has up to four parts:
//
//	described batches | synced since | unsynced since | torn write
//
// Config.DurableTo is the record offset at which the synced batches end. Only their headers are read here, because
// Log.Read verifies checksums when it serves them. Transaction markers are the exception: they decide the outcome of
// earlier records, and are read whole. The unsynced batches are verified and written again, because after a failed sync
// the kernel considers their pages clean.
//
// Even the active segment may have holes, the gaps in the offsets that compaction leaves, because a follower copies
// batches that its leader has compacted.
//
// Invariant: the file is truncated only if it has the described last batch, or none was described, and never below
// Config.DurableTo. In any other case the caller falls back to Open, which reports corruption and can move the valid
// batches behind it to a new segment (split.go).

// catchUp advances d.version to the end of the active segment's file, which has size bytes, and truncates a torn
// write. It returns false after an I/O error, if the batches do not continue the described log, or if no torn write
// explains invalid ones. The caller must then discard the resumer, which may be partly advanced. After true, it
// must still check that the log reaches Config.DurableTo: the file may end early, at a batch boundary.
func (r *resumer) catchUp(size int64) bool {
	d := r.d
	v := &d.version
	a := &v.active
	asDescribed := *v // a shallow copy suffices: apply changes nothing below the described end
	holes := r.compaction.holes.Load()
	durableTo := r.cfg.DurableTo

	// After a clean shutdown, a further batch must begin at exactly the described end, unless the log has holes.
	// walkDurable and scan check that. It is weaker evidence than matchesLastBatch, but saves a read for each log,
	// and is never the basis of a truncation.
	closedCleanly := d.activeStampAtClose != stamp{} // the file's size and time; zero if the log was still open
	nextBatchConfirmsEnd := closedCleanly && size > a.size && !holes
	if !nextBatchConfirmsEnd && !asDescribed.matchesLastBatch() {
		return false
	}

	allValid := true // no epoch is impossible or has gone back, no transaction marker is corrupt, and no header is doubtful
	apply := func(b record.Batch) {
		if n := len(v.epochs); n == 0 || v.epochs[n-1].Epoch != b.LeaderEpoch() {
			var errStale error
			v.epochs, errStale = addEpoch(v.epochs, EpochStart{b.LeaderEpoch(), b.BaseOffset()})
			allValid = allValid && errStale == nil
		}
		allValid = allValid && b.LeaderEpoch() >= noEpoch && !mayBeZeroed(b) && badMarker(b) == nil
		// Index the batch (bytesSince counts from the last index entry), and update its producer's state.
		r.bytesSince = a.add(b, r.bytesSince, r.cfg.IndexIntervalBytes)
		r.producers.note(a, b, r.now)
		v.end = b.LastOffset() + 1
	}

	// walkDurable applies headers and markers, and stops before the first batch whose last offset is >= durableTo. It
	// returns the position of that batch, and the end offset of the one before.
	unsyncedPosition, syncedEnd, err := walkDurable(a.log, a.size, size, v.end, durableTo, holes, apply)
	switch {
	case err != nil:
		return false // a synced header is corrupt or unreadable
	case holes && syncedEnd < durableTo:
		// No checksum covers a base offset. One that corruption has raised beyond durableTo passes as a hole, and
		// stops the walk early. The synced batches behind it must not be taken for a torn write. Without holes,
		// walkDurable has reported such a gap as an error.
		return false
	case unsyncedPosition == size:
		return allValid // the file has no unsynced part
	}

	// scan applies whole batches until one is invalid. end has the position and the next offset at which it stopped,
	// and the cause if that was before the end of the file.
	unsynced := &rewritingFile{File: a.log, done: unsyncedPosition, size: size} // writes back what is read
	end, err := scan(unsynced, unsyncedPosition, size, syncedEnd, holes, func(b record.Batch, _ int64) error {
		apply(b)
		return nil
	})
	switch {
	case err != nil || !allValid:
		return false // a read failed, or a batch is invalid in a way that no torn write explains
	case end.next < durableTo:
		return false // synced records are invalid, which no torn write explains
	}
	endsInInvalidBytes := end.cause != nil
	if endsInInvalidBytes {
		switch {
		case !asDescribed.matchesLastBatch():
			return false // they may be invalid only because this is another file
		case isUnreadable(end.cause):
			return false // that is no sign of a torn write
		case rejectLegacyAt(a.log, end.position, size) != nil:
			return false // a read failed, or the bytes are a valid message of format v0 or v1 instead of a torn write
		}
		tail := invalidTail{
			files: r.files, base: a.base, file: a.log, size: size, bad: end,
			durableTo: durableTo, holes: holes, replicated: r.cfg.Replicated,
		}
		var report Recovery
		err := tail.truncate(&report)
		if err != nil {
			return false
		}
		report.log(r.cfg.Logger, r.files.dir, v.end)
	}
	return a.log.Sync() == nil
}

// matchesLastBatch reports whether the file of the active segment has the version's last batch at the version's
// end. Offset and leader epoch identify a batch, and with it all earlier ones. The end offset is always compared,
// and the epoch and checksum where they are known. A segment that was described as empty matches any file.
func (v *version) matchesLastBatch() bool {
	a := &v.active
	var lastIndexed int64
	if n := len(a.index); n > 0 {
		lastIndexed = int64(a.index[n-1].position)
	}
	epoch := epochAt(v.epochs, v.end-1)
	knowsChecksum := a.lastBatch.End == v.end // false if compaction has rewritten that batch
	matches := a.size == 0                    // an empty segment has no batch to compare
	// seek walks the headers from the last index entry. Each overwrites the result, so that of the last one remains.
	_, _, _, err := seek(a.log, lastIndexed, a.size, func(b record.Batch) bool {
		sameEnd := b.LastOffset()+1 == v.end
		sameChecksum := !knowsChecksum || a.lastBatch.Sum == b.CRC()
		epochUnknown := epoch < 0 || b.LeaderEpoch() < 0 // as in batches from before Kafka 0.11
		sameEpoch := epochUnknown || b.LeaderEpoch() == epoch
		matches = sameEnd && sameChecksum && sameEpoch
		return false // continue with the next batch
	})
	return err == nil && matches
}
