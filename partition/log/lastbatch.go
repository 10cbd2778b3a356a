package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// LastBatch identifies a log's last batch by end offset and CRC. Replicas detect divergence by leader
// epoch, but no checksum covers epochs, so a flipped bit could hide it. The zero value means
// unknown.
type LastBatch struct {
	End id.Offset
	Sum uint32
}

// lastBatchOf is zero for a batch that compaction has rewritten: other replicas may have it with other bytes.
func lastBatchOf(b record.Batch) LastBatch {
	if _, set := b.DeleteHorizon(); set || b.Count() <= int(b.LastOffsetDelta()) {
		return LastBatch{}
	}
	return LastBatch{b.LastOffset() + 1, b.CRC()}
}

// LastBatch is zero if the last batch is gone, may be compacted, or could not be read. It needs no disk.
func (l *Log) LastBatch() LastBatch {
	// Below ReplacedBy, one replica may have compacted a batch that another still has whole.
	if v := l.segments.current.Load(); v.active.lastBatch.End == v.end && v.end > max(v.start, l.ReplacedBy()) {
		return v.active.lastBatch
	}
	return LastBatch{}
}

// learnLastBatch reads the last batch of a version that is not published yet, unless it is known.
func (lr *logReader) learnLastBatch(v *version) {
	if v.active.lastBatch.End != v.end {
		v.active.lastBatch = lr.readLastBatch(v.end, func(f Fetch) ([]byte, error) { return lr.read(v, f) })
	}
}

// Contradicts reports whether this log has a different batch at the end of another replica's log. It is
// false if the local batch is deleted, compacted or corrupt. It may read from disk.
func (l *Log) Contradicts(t LastBatch) bool {
	if t.End == 0 || t == l.segments.current.Load().active.lastBatch {
		return false
	}
	own := l.reader.readLastBatch(t.End, l.Read) // the remembered batch may come from an unchecked header
	return own.End > 0 && own != t
}

// readLastBatch reads and checks the batch that has the record before end. It is zero if a hole is there.
func (lr *logReader) readLastBatch(end id.Offset, read func(Fetch) ([]byte, error)) LastBatch {
	if end <= lr.compaction.replaced() {
		return LastBatch{}
	}
	data, err := read(Fetch{Offset: end - 1, UpTo: All, MinOneBatch: true})
	switch {
	case err != nil:
		return LastBatch{}
	case len(data) == 0 || record.Batch(data).BaseOffset() >= end:
		return LastBatch{} // a hole is there
	case end <= lr.compaction.replaced():
		return LastBatch{} // a compaction has run during the read
	}
	return lastBatchOf(data)
}
