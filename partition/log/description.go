package log

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A description is the state that Open would recover from a log's files: its segments, the indexes of the
// active one, its epochs and its producer state. A start that has a valid one resumes the log, which means
// that it opens the log without a scan (resume.go). Closing writes descriptions at a shutdown, and a DescriptionStore
// while the broker runs.
//
// Invariants:
//   - The described records were durable before the description was written.
//   - A description is valid while the stamp (modification time) of the log's directory is unchanged. Every
//     change other than an append first creates a file there, such as barnabas.checkpoint.
//   - Batches that were appended since are read, and must continue the described log (catchup.go).
//   - Refusing a description is always safe, because the caller then uses Open. So any doubt refuses it.

// description is the state of a log at one moment.
type description struct {
	topic                 id.TopicID
	dirStampWhenDescribed stamp
	// activeStampAtClose is the stamp of the active segment's file. It is zero if the log was still open.
	activeStampAtClose   stamp
	version              version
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

// stamp is the size and modification time of a file or directory, which reveal a change. It is zero if modification
// times are too coarse.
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
func (l *Log) describe(v *version) ([]byte, error) {
	d, err := newDescription(l, v)
	if d == nil {
		return nil, err
	}
	return d.encode(), nil
}

// newDescription is describe without the encoding. The writer lock is held.
func newDescription(l *Log, v *version) (*description, error) {
	switch {
	case slices.ContainsFunc(v.sealed, func(s *segment) bool { return s.unwrittenAborts != nil }):
		return nil, nil // a .txnindex file is unwritten because the disk was full
	case len(v.skipped) > 0:
		return nil, nil // only Open reports skipped corruption
	case len(l.recovery.marks) > 0:
		return nil, nil // only Open handles start marks (earlier builds remove them)
	}
	d := description{
		topic:                l.segments.writer.cfg.TopicID,
		version:              *v,
		bytesSinceIndexEntry: l.segments.writer.bytesSince,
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
