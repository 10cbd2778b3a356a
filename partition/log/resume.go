package log

import (
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// resumer opens a log from its description (description.go), as an opener does from its files. Nobody
// else has the log yet, so it takes no locks. After a failure, both l and d are discarded.
type resumer struct {
	l   *Log
	d   *description // its view is advanced in place, and then becomes the log's
	now int64
}

// open resumes a log from d, which may be nil. It returns nil if the log needs a full Open.
func (d *description) open(fsys vfs.FS, dir string, cfg Config, now int64) *Log {
	if d == nil {
		return nil
	}
	cfg = cfg.withDefaults()
	if cfg.validate() != nil {
		return nil // Open says what is wrong
	}
	l := unopened(fsys, dir, cfg)
	l.checkpointer = newCheckpointerState(d, 0, 0) // before resume, which advances d.view
	r := resumer{l: l, d: d, now: now}
	resumed := r.resume()
	if !resumed {
		return nil
	}
	return l
}

// resume restores the log from the description. It returns false if that contradicts the files or the
// Config.
func (r *resumer) resume() bool {
	l, d := r.l, r.d
	cfg := &l.writer.cfg
	v := &d.view
	mapped, encodedSnapshot := cutLayouts(d.producers)
	producers, decoded := decodeSnapshot(encodedSnapshot)
	switch {
	case !decoded:
		return false // another release wrote it
	case d.topic != cfg.TopicID:
		return false // Open reports the mismatch
	case cfg.StartsAt > v.start:
		return false // Open deletes the records below the newer log start
	}

	dirStamp, activeStamp, err := l.files.stamps(v.active.base)
	switch {
	case err != nil:
		return false
	case dirStamp != d.dirStampWhenDescribed:
		return false // something other than an append has happened
	case dirStamp == stamp{}:
		return false // the times are too coarse to show that
	case activeStamp.size < v.active.size:
		return false // described records are missing
	}
	sealedMatch := d.openSealed(l.files, mapped)
	if !sealedMatch {
		return false
	}

	v.active.log = vfs.OpenLater(l.files.fs, segmentPath(l.files.dir, v.active.base, logSuffix))
	v.active.verified = nil
	v.active.created = r.now
	l.compaction.resume(d)
	l.producers.restore(producers)
	l.producers.setIndexed(d.txnIndexed)
	l.writer.bytesSince = d.bytesSinceIndexEntry
	l.recovery.setPoint(v.end)
	l.durability.setEnd(v.end)

	upToDate := r.resumeActive(activeStamp)
	lacksSyncedRecords := cfg.DurableTo > v.end
	hasUnassignedEpoch := v.latestEpoch() >= cfg.EpochsBelow
	if !upToDate || lacksSyncedRecords || hasUnassignedEpoch {
		_ = l.closeFiles(v) // they were only read
		return false
	}
	v.active.verified = verifiedFrom(v.active.size) // of what was appended since, only the headers were read
	v.active.boundIndexes()
	l.reader.learnTail(v)
	l.view.Store(new(*v)) // a copy, so that the rest of the description can be freed
	l.countSmall(v.sealed)
	return true
}

// openSealed completes the sealed segments of d.view. It returns false if their files contradict them.
func (d *description) openSealed(files logFiles, mapped layouts) bool {
	v := &d.view
	for i, s := range v.sealed {
		info, err := files.fs.Stat(segmentPath(files.dir, s.base, logSuffix))
		lostOrResized := err != nil || info.Size != mapped.fileSize(s)
		// Open finds what is lost, except in a loose log, where it would take that for a hole. Such a log
		// keeps the described size, so that a read reports the loss.
		if lostOrResized && d.gaps != anywhere {
			return false
		}
		s.next = v.active.base
		if i+1 < len(v.sealed) {
			s.next = v.sealed[i+1].base
		}
		indexed, err := files.abortedOf(s)
		if err != nil || len(indexed) != s.aborted {
			return false // Open rebuilds the transaction index
		}
		s.log = mapped.openLater(files, s.base)
		s.verified = verifiedFrom(s.size)
	}
	return true
}

// resumeActive brings the described view up to date with the file of the active segment, and reports whether it could.
func (r *resumer) resumeActive(activeStamp stamp) bool {
	switch {
	case activeStamp == stamp{}:
		return false // the size is unknown
	case activeStamp == r.d.activeStampAtClose:
		return true // nothing was appended
	}
	return r.catchUp(activeStamp.size)
}
