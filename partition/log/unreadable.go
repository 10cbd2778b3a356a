package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/upconvert"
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

// UnreadableBlock returns the block whose failed read may explain corruption that l has reported, or nil.
// A mapped segment hides the cause, so any of its corruption is attributed to its latest read error.
func UnreadableBlock(l *Log, corrupt *CorruptError) *vfs.UnreadableError {
	if block := vfs.AsUnreadable(corrupt); block != nil {
		return block
	}
	for _, s := range l.segments.current.Load().sealed {
		if f, mapped := s.log.(*upconvert.File); mapped && s.base == corrupt.Segment {
			return f.LastUnreadable()
		}
	}
	return nil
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

// expendable returns the file to copy in place of f, a segment that a recovery is about to truncate or replace.
// Unless another replica has the records, the copy fails at an unreadable block.
func expendable(f vfs.File, replicated bool) vfs.File {
	if replicated {
		return vfs.ZeroUnreadable(f)
	}
	return f
}
