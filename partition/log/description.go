package log

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A description is the state that Open would recover from a log's files: its segments, the indexes of the
// active one, its epochs and its producer state. A start that has a valid one resumes the log, which means
// that it opens the log without a scan. Closing writes descriptions at a shutdown, and a Checkpointer while
// the broker runs.
//
// Invariants:
//   - The described records were durable before the description was written.
//   - A description is valid while the stamp (modification time) of the log's directory is unchanged. Every
//     change other than an append first creates a file there, such as barnabas.checkpoint.
//   - Batches that were appended since are read, and must continue the described log (catchup.go).
//   - Refusing a description is always safe, because the caller then uses Open. So any doubt refuses it.

// description is a log as it was when it was closed or checkpointed.
type description struct {
	topic                 id.TopicID
	dirStampWhenDescribed stamp
	// activeStampAtClose is the stamp of the active segment's file. It is zero if the log was still open.
	activeStampAtClose   stamp
	view                 view
	bytesSinceIndexEntry int64

	// These are the fields of compactionState.
	gaps        gaps
	cleaned     id.Offset
	deletesFrom id.Offset
	replacedBy  id.Offset

	txnIndexed bool   // each sealed segment has a transaction index
	producers  []byte // a snapshot, after the layouts of mapped segments
}

// gaps says where a log may lack offsets.
type gaps int

const (
	none     gaps = iota
	anywhere      // also between segments; earlier builds write this for any log with holes
	within        // only inside segments
)

// stamp identifies a version of a file. It is zero if modification times are too coarse.
type stamp struct{ size, time int64 }

func stampOf(i vfs.Info) stamp {
	if i.ModTime.Nanosecond() == 0 { // whole seconds could hide a later change
		return stamp{}
	}
	if i.IsDir {
		i.Size = 0
	}
	return stamp{i.Size, i.ModTime.UnixNano()}
}

// stamps returns the stamps of the log's directory and of the segment at base.
func (d logFiles) stamps(base id.Offset) (dirStamp, segmentStamp stamp, err error) {
	dir, err := d.fs.Stat(d.dir)
	if err != nil {
		return stamp{}, stamp{}, err
	}
	log, err := d.fs.Stat(segmentPath(d.dir, base, logSuffix))
	return stampOf(dir), stampOf(log), err
}

// describe encodes the state that Open would recover. It returns nil if the log needs a full Open.
func (l *Log) describe(v *view) ([]byte, error) {
	d, err := newDescription(l, v)
	if d == nil {
		return nil, err
	}
	return d.encode(), nil
}

// newDescription is describe without the encoding. The writer lock is held.
func newDescription(l *Log, v *view) (*description, error) {
	switch {
	case slices.ContainsFunc(v.sealed, func(s *segment) bool { return s.kept != nil }):
		return nil, nil // a .txnindex file is unwritten because the disk was full
	case len(v.skipped) > 0:
		return nil, nil // only Open reports skipped corruption
	case len(l.recovery.marks) > 0:
		return nil, nil // only Open handles start marks (earlier builds remove them)
	}
	d := description{
		topic:                l.writer.cfg.TopicID,
		view:                 *v,
		bytesSinceIndexEntry: l.writer.bytesSince,
		gaps:                 l.compaction.gaps(),
		cleaned:              l.compaction.cleaned(),
		deletesFrom:          l.DeletesFrom(),
		replacedBy:           l.ReplacedBy(),
		txnIndexed:           l.producers.txnIndexed,
		producers:            append(encodeLayouts(v.sealed), l.producers.encode()...),
	}
	var err error
	d.dirStampWhenDescribed, d.activeStampAtClose, err = l.files.stamps(v.active.base)
	if err != nil {
		return nil, err
	}
	return &d, nil
}

func (d *description) encode() []byte {
	c := coder{}
	c.description(d)
	return c.b
}

// decodeDescription returns nil for missing or malformed input.
func decodeDescription(encoded []byte) *description {
	var d description
	c := coder{b: encoded, reads: true}
	c.description(&d)
	if c.bad {
		return nil
	}
	return &d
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
	l := unopened(fsys, dir)
	l.writer.cfg = cfg
	l.logger = cfg.Logger
	l.checkpointer = newCheckpointerState(d, 0, 0) // before resume, which advances d.view
	resumed := l.resume(d, now)
	if !resumed {
		return nil
	}
	return l
}

// resume restores the log from a description. It returns false if that contradicts the files or the
// Config.
func (l *Log) resume(d *description, now int64) bool {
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
	sealedMatch := l.resumeSealed(d, mapped)
	if !sealedMatch {
		return false
	}

	v.active.log = vfs.OpenLater(l.files.fs, segmentPath(l.files.dir, v.active.base, logSuffix))
	v.active.verified = nil
	v.active.created = now
	l.compaction.resume(d)
	l.producers.restore(producers)
	l.producers.setIndexed(d.txnIndexed)
	l.writer.bytesSince = d.bytesSinceIndexEntry
	l.recovery.setPoint(v.end)
	l.durability.setEnd(v.end)

	upToDate := l.resumeActive(d, activeStamp, now)
	lacksSyncedRecords := cfg.DurableTo > v.end
	hasUnassignedEpoch := v.latestEpoch() >= cfg.EpochsBelow
	if !upToDate || lacksSyncedRecords || hasUnassignedEpoch {
		_ = l.closeFiles(v) // they were only read
		return false
	}
	v.active.verified = verifiedFrom(v.active.size) // of what was appended since, only the headers were read
	v.active.boundIndexes()
	l.learnTail(v)
	l.view.Store(new(*v)) // a copy, so that the rest of the description can be freed
	l.countSmall(v.sealed)
	return true
}

// resumeSealed completes the sealed segments of d.view. It returns false if their files contradict them.
func (l *Log) resumeSealed(d *description, mapped layouts) bool {
	v := &d.view
	for i, s := range v.sealed {
		info, err := l.files.fs.Stat(segmentPath(l.files.dir, s.base, logSuffix))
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
		indexed, err := l.files.abortedOf(s)
		if err != nil || len(indexed) != s.aborted {
			return false // Open rebuilds the transaction index
		}
		s.log = mapped.openLater(l.files, s.base)
		s.verified = verifiedFrom(s.size)
	}
	return true
}

// resumeActive brings d.view up to date with the file of the active segment, and reports whether it could.
func (l *Log) resumeActive(d *description, activeStamp stamp, now int64) bool {
	switch {
	case activeStamp == stamp{}:
		return false // the size is unknown
	case activeStamp == d.activeStampAtClose:
		return true // nothing was appended
	}
	return l.catchUp(d, activeStamp.size, now)
}
