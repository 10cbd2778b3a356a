package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Tail identifies a log's last batch by end offset and CRC. Replicas detect divergence by leader
// epoch, but no checksum covers epochs, so a flipped bit could hide it. The zero value means
// unknown.
type Tail struct {
	End id.Offset
	Sum uint32
}

// tailOf is zero for a batch that compaction has rewritten: other replicas may have it with other bytes.
func tailOf(b record.Batch) Tail {
	if _, set := b.DeleteHorizon(); set || b.Count() <= int(b.LastOffsetDelta()) {
		return Tail{}
	}
	return Tail{b.LastOffset() + 1, b.CRC()}
}

// Tail is zero if the last batch is gone, may be compacted, or could not be read. It needs no disk.
func (l *Log) Tail() Tail {
	// Below ReplacedBy, one replica may have compacted a batch that another still has whole.
	if v := l.view.Load(); v.active.tail.End == v.end && v.end > max(v.start, l.ReplacedBy()) {
		return v.active.tail
	}
	return Tail{}
}

// learnTail reads the last batch of a view that is not published yet, unless it is known.
func (vr *viewReader) learnTail(v *view) {
	if v.active.tail.End != v.end {
		v.active.tail = vr.readTail(v.end, func(f Fetch) ([]byte, error) { return vr.read(v, f) })
	}
}

// Contradicts reports whether this log has a different batch at another replica's tail. It is
// false if the local batch is deleted, compacted or corrupt. It may read from disk.
func (l *Log) Contradicts(t Tail) bool {
	if t.End == 0 || t == l.view.Load().active.tail {
		return false
	}
	own := l.reader.readTail(t.End, l.Read) // the remembered tail may come from an unchecked header
	return own.End > 0 && own != t
}

// readTail reads and checks the batch that has the record before end. It is zero if a hole is there.
func (vr *viewReader) readTail(end id.Offset, read func(Fetch) ([]byte, error)) Tail {
	if end <= vr.compaction.replaced() {
		return Tail{}
	}
	data, err := read(Fetch{Offset: end - 1, UpTo: All, MinOneBatch: true})
	switch {
	case err != nil:
		return Tail{}
	case len(data) == 0 || record.Batch(data).BaseOffset() >= end:
		return Tail{} // a hole is there
	case end <= vr.compaction.replaced():
		return Tail{} // a compaction has run during the read
	}
	return tailOf(data)
}
