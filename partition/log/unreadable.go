package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A block that the disk cannot read is corruption, and is reported and repaired as such. The batches before and
// behind it stay readable. Files that are checked as a whole, and the stored bytes of mapped segments, read as
// zeros there, which their checks reject.
//
// Unlike other corruption, the error may pass. Invariants:
//   - Open removes an unreadable block from a log only with Config.Replicated.
//   - Without Config.Replicated, Open fails if the state of a producer may be in one.
//   - A rewrite that drops one keeps the original file.

// readFull fills p with bytes that a segment should have. If the file ends early or has an unreadable block, it
// returns the bytes before that and record.ErrCorrupt.
func readFull(f vfs.File, p []byte, position int64) (int, error) {
	n, err := vfs.ReadAt(f, p, position)
	switch {
	case isUnreadable(err):
		return n, fmt.Errorf("%w: %w", record.ErrCorrupt, err)
	case !errors.Is(err, io.EOF):
		return n, err
	case n == len(p):
		return n, nil
	}
	return n, fmt.Errorf("%w: read %d bytes, expected %d", record.ErrCorrupt, n, len(p))
}

// readAtLeast is readFull for a caller that needs only the first bytes, and reads the others ahead.
func readAtLeast(f vfs.File, p []byte, position, need int64) (int, error) {
	n, err := readFull(f, p, position)
	if int64(n) >= need && isUnreadable(err) {
		return n, nil
	}
	return n, err
}

func isUnreadable(err error) bool { return vfs.AsUnreadable(err) != nil }

// blockReader reads with vfs.ReadAt.
type blockReader struct{ file vfs.File }

func (r blockReader) ReadAt(p []byte, position int64) (int, error) {
	return vfs.ReadAt(r.file, p, position)
}

// readChecked reads a small file whose content the caller validates. It has zeros for unreadable blocks.
func readChecked(fsys vfs.FS, path string) ([]byte, error) {
	return vfs.ReadFile(vfs.ZeroUnreadableIn(fsys), path)
}

// unreadableIn returns the unreadable blocks in the bytes [from, to) of a file.
func unreadableIn(f vfs.File, from, to int64) (all []*vfs.UnreadableError, err error) {
	buf := make([]byte, min(scanChunk, to-from))
	for at := from; at < to; at += scanChunk {
		_, found, err := vfs.ReadAround(f, buf[:min(scanChunk, to-at)], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// expendable returns the file to copy in place of f, a segment that Open is about to truncate or replace.
// Unless another replica has the records, the copy fails at an unreadable block.
func (o *opener) expendable(f vfs.File) vfs.File {
	if o.l.writer.cfg.Replicated {
		return vfs.ZeroUnreadable(f)
	}
	return f
}

// sealUnreadable examines the tail of the newest segment, which is invalid from bad on. If that has unreadable
// blocks, it leaves them in a sealed segment and returns errSplit. It returns nil if the tail may be truncated.
func (o *opener) sealUnreadable(a *active, size int64, bad scanEnd, durable id.Offset) error {
	blocks, err := unreadableIn(a.log, bad.position, size)
	if err != nil {
		return err
	}
	if len(blocks) == 0 {
		if isUnreadable(bad.cause) { // the error has passed, so the next Open gets further
			return bad.cause
		}
		return nil
	}
	behind := scanEnd{position: blocks[len(blocks)-1].End() - 1, next: bad.next}
	// An offset is confirmed by the batch that follows. For the last batch, only the checkpointed end can do that.
	for _, end := range []id.Offset{All, durable} {
		r := &segmentReader{log: a.log, size: size, base: a.base, next: end, holes: o.l.compaction.holes.Load()}
		position, offset, err := r.nextIntact(behind)
		if err != nil {
			return err
		}
		if position < size && r.continuesLog(position, offset, durable) {
			return o.split(a, size, damage{position: bad.position, end: position, from: bad.next, to: offset})
		}
	}
	if o.l.writer.cfg.Replicated {
		return nil
	}
	return vfs.OnlyCopy(blocks[0]) // the log end offset is unknown
}

// continuesLog reports whether the valid batches from a position on reach the checkpointed end or the end of the
// file. Batches that are stored in the value of a record do neither.
func (r *segmentReader) continuesLog(position int64, offset, durable id.Offset) bool {
	end, err := scan(r.log, position, r.size, offset, r.holes, func(b record.Batch, _ int64) error {
		if b.LastOffset()+1 == durable {
			return errStop
		}
		return nil
	})
	return errors.Is(err, errStop) || end.position == r.size
}

// awaitUnreadableState fails if the only copy of a log has producer state, and that was derived without unreadable
// batches. Appends would then have wrong sequence checks and transaction outcomes, also after the error has passed.
func (o *opener) awaitUnreadableState() error {
	if o.l.writer.cfg.Replicated || len(o.l.producers.byID) == 0 {
		return nil
	}
	for _, s := range o.v.skipped {
		_, err := o.l.reader.read(&o.v, Fetch{Offset: s.offset, UpTo: All, MinOneBatch: true})
		if block := vfs.AsUnreadable(err); block != nil {
			return vfs.OnlyCopy(block)
		}
		if !errors.Is(err, record.ErrCorrupt) && err != nil { // corruption is reported with the skip
			return err
		}
	}
	return nil
}
