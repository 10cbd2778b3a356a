package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// resumer opens a log from its description (description.go), as an opener does from its files. It owns the
// description, and fills the log's fields through their methods. Nobody else has those yet, so it takes no locks.
// After a failure, the description and the log are discarded.
//
// Invariant: whatever it has changed on disk when it fails (catchup.go), Open can still recover the log.
type resumer struct {
	files logFiles
	cfg   Config
	now   int64

	// These are fields of the log.
	compaction *compactionState
	producers  *producerState
	reader     *logReader

	d          *description // its version is advanced in place, and then becomes the log's
	bytesSince int64        // bytes of the active segment that follow its last index entry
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
	l.described = newDescribedState(d, 0, 0) // before resume, which advances d.version
	r := resumer{
		files: l.files, cfg: cfg, now: now,
		compaction: &l.compaction, producers: &l.producers, reader: &l.reader,
		d: d, bytesSince: d.bytesSinceIndexEntry,
	}
	found := r.resume()
	if found == nil {
		return nil
	}
	l.adopt(*found)
	return l
}

// resume restores the log from the description. It returns nil if that contradicts the files or the
// Config.
func (r *resumer) resume() *loadedLog {
	d := r.d
	v := &d.version
	mapped, encodedSnapshot := cutLayouts(d.producers)
	producers, decoded := decodeSnapshot(encodedSnapshot)
	switch {
	case !decoded:
		return nil // another release wrote it
	case d.topic != r.cfg.TopicID:
		return nil // Open reports the mismatch
	case r.cfg.StartsAt > v.start:
		return nil // Open deletes the records below the newer log start
	}

	dirStamp, activeStamp, err := r.files.stamps(v.active.base)
	switch {
	case err != nil:
		return nil
	case dirStamp != d.dirStampWhenDescribed:
		return nil // something other than an append has happened
	case dirStamp == stamp{}:
		return nil // the times are too coarse to show that
	case activeStamp.size < v.active.size:
		return nil // described records are missing
	}
	sealedMatch := d.openSealed(r.files, mapped)
	if !sealedMatch {
		return nil
	}

	v.active.log = vfs.OpenLater(r.files.fs, segmentPath(r.files.dir, v.active.base, logSuffix))
	v.active.verified = nil
	v.active.created = r.now
	r.compaction.resume(d)
	r.producers.restore(producers)
	r.producers.setIndexed(d.txnIndexed)

	describedEnd := v.end
	upToDate := r.resumeActive(activeStamp)
	lacksSyncedRecords := r.cfg.DurableTo > v.end
	hasUnassignedEpoch := v.latestEpoch() >= r.cfg.EpochsBelow
	if !upToDate || lacksSyncedRecords || hasUnassignedEpoch {
		_ = v.closeSegments() // they were only read
		return nil
	}
	v.active.verified = verifiedFrom(v.active.size) // of what was appended since, only the headers were read
	v.active.boundIndexes()
	r.reader.learnLastBatch(v)
	return &loadedLog{version: *v, syncedEnd: describedEnd, bytesSince: r.bytesSince}
}

// openSealed completes the sealed segments of d.version. It returns false if their files contradict them.
func (d *description) openSealed(files logFiles, mapped layouts) bool {
	v := &d.version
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

// resumeActive brings the described version up to date with the file of the active segment, and reports whether it
// could.
func (r *resumer) resumeActive(activeStamp stamp) bool {
	switch {
	case activeStamp == stamp{}:
		return false // the size is unknown
	case activeStamp == r.d.activeStampAtClose:
		return true // nothing was appended
	}
	return r.catchUp(activeStamp.size)
}
