package log

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Patch writes another replica's batches over the damage at an offset, durably, and returns how many bytes that took. theirs is what Read gave for
// the offset there. Nothing is written unless the first few of them fill the damaged place exactly.
//
// That makes the records readable again. Indexes and producer state that were made from the damaged bytes stay as they are.
// Errors: ErrClosed, ErrFailed, the disk's.
func (l *Log) Patch(offset id.Offset, theirs []byte) (int, error) {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil {
		return 0, err
	}
	_, err = l.readView(v, Fetch{Offset: offset, UpTo: All, MinOneBatch: true})
	damage, ok := errors.AsType[*CorruptError](err)
	if !ok {
		return 0, err
	}
	i := v.find(damage.Segment)
	n := l.reader(v, i).fitting(damage.Position, theirs)
	if n == 0 {
		return 0, nil
	}
	if v, err = l.unshareSealed(v, i); err != nil {
		return 0, err
	}
	r := l.reader(v, i)
	if _, err := r.log.WriteAt(theirs[:n], damage.Position); err != nil {
		return 0, err
	}
	if err := r.log.Sync(); err != nil {
		return 0, l.fail("sync repaired batches", err)
	}
	return n, nil
}

// fitting says how many bytes of batches belong at a position: those up to the next good batch here, or the segment's end. 0: they do not fit.
// Offset and leader epoch name a batch on all replicas. Only compaction takes records out of one, and then its size tells.
func (r *segmentReader) fitting(pos int64, batches []byte) (n int) {
	for rest := batches; len(rest) > 0; {
		b, behind, err := record.Next(rest)
		if err != nil || b.Check() != nil || b.BaseOffset() < r.base || b.LastOffset() >= r.next || b.LeaderEpoch() != epochAt(r.epochs, b.BaseOffset()) {
			return 0
		}
		n, rest = n+len(b), behind
		next := b.LastOffset() + 1
		if following, _, err := record.Next(rest); err == nil {
			next = following.BaseOffset()
		}
		if end := pos + int64(n); end == r.size && b.LastOffset()+1 == r.next || r.beginsAt(end, next) {
			return n
		}
	}
	return 0
}

// beginsAt says whether a good batch with that first offset lies at a position.
func (r *segmentReader) beginsAt(pos int64, offset id.Offset) bool {
	if header := headerAt(r.log, pos, r.size, nil); header == nil || header.BaseOffset() != offset {
		return false
	}
	_, err := scan(r.log, pos, r.size, offset, false, func(record.Batch, int64) error { return errStop })
	return errors.Is(err, errStop)
}
