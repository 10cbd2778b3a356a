package log

import (
	"errors"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Patch durably overwrites the corruption at offset with theirs, another replica's Read result for
// that offset, and returns the bytes written. It writes nothing unless a prefix of those batches
// fills the corrupt range exactly.
//
// Indexes and producer state derived from the corrupt bytes are not rebuilt. Errors: ErrClosed,
// ErrFailed, I/O errors.
func (re *Repairer) Patch(offset id.Offset, theirs []byte) (int, error) {
	re.segments.writer.Lock()
	defer re.segments.writer.Unlock()
	v, err := re.segments.writable()
	if err != nil {
		return 0, err
	}
	_, err = re.reader.read(v, Fetch{Offset: offset, UpTo: All, MinOneBatch: true})
	damage, ok := errors.AsType[*CorruptError](err)
	if !ok {
		return 0, err
	}
	i := v.find(damage.Segment)
	n := re.reader.segment(v, i).fitting(damage.Position, theirs)
	if n == 0 {
		return 0, nil
	}
	// A segment that is a hard link to Kafka's file, or is mapped, is first replaced by a private copy.
	v, err = re.segments.unshareSealed(v, i)
	if err != nil {
		return 0, err
	}
	r := re.reader.segment(v, i)
	corrupt := make([]byte, n)
	_, err = vfs.ZeroUnreadable(r.log).ReadAt(corrupt, damage.Position)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	if _, err := r.log.WriteAt(theirs[:n], damage.Position); err != nil {
		return 0, err
	}
	if err := r.log.Sync(); err != nil {
		return 0, re.durability.fail("sync repaired batches", errors.Join(err, re.undoPatch(damage, corrupt)))
	}
	return n, nil
}

// undoPatch puts corrupt bytes back after a failed sync. The page cache would otherwise show a repair
// that is not on disk, and recovery does not rewrite records that were durable once.
func (re *Repairer) undoPatch(damage *CorruptError, corrupt []byte) error {
	f, err := re.files.fs.OpenRW(segmentPath(re.files.dir, damage.Segment, logSuffix)) // the failed handle rejects writes
	if err != nil {
		return err
	}
	_, err = f.WriteAt(corrupt, damage.Position)
	return errors.Join(err, f.Close())
}

// fitting returns the size of the prefix of batches that reaches exactly from pos to the next valid
// batch or the segment's end, or 0. Offset and leader epoch identify a batch across replicas; if
// compaction changed it, its size differs.
func (r *segmentReader) fitting(pos int64, batches []byte) (n int) {
	for rest := batches; len(rest) > 0; {
		b, behind, err := record.Next(rest)
		switch {
		case err != nil || b.Check() != nil:
			return 0 // the copy is corrupt too
		case b.BaseOffset() < r.base || b.LastOffset() >= r.next:
			return 0 // it belongs in another segment
		case b.LeaderEpoch() != epochAt(r.epochs, b.BaseOffset()):
			return 0 // the other replica has diverged
		}
		n = n + len(b)
		rest = behind
		next := b.LastOffset() + 1
		if following, _, err := record.Next(rest); err == nil {
			next = following.BaseOffset()
		}
		end := pos + int64(n)
		endsSegment := end == r.size && b.LastOffset()+1 == r.next
		if endsSegment || r.beginsAt(end, next) {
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
