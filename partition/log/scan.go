package log

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file reads the batches of a segment file in order, and checks their CRCs and offsets. A hole is a range of
// offsets that compaction has removed. Unless the caller allows holes, a missing offset is corruption.

// scanChunk is how much a scan reads at once.
const scanChunk = 1 << 20

// scanEnd says where and why a scan stopped.
type scanEnd struct {
	position int64     // of the first byte that is not a good batch
	next     id.Offset // offset expected there
	cause    error     // nil at the end of the file
}

// scan reads batches from position from, where offset next is expected, to position size, checks them, and calls
// fn with each and its position. It checks CRCs and offsets. Invalid or unreadable bytes are no error: they end the
// scan, and are the cause in its result.
func scan(
	f vfs.File, from, size int64, next id.Offset, holes bool, fn func(b record.Batch, pos int64) error,
) (scanEnd, error) {
	end := scanEnd{position: from, next: next}
	var buf []byte
	var have []byte // unread part of buf
	for end.position < size {
		need := int64(record.HeaderSize)
		if total, _, err := record.Peek(have); err == nil {
			need = total
		}
		if int64(len(have)) < need {
			want := min(max(need, scanChunk), size-end.position)
			if want < need {
				end.cause = fmt.Errorf("%w: batch of %d bytes is truncated after %d", record.ErrCorrupt, need, want)
				return end, nil
			}
			if int64(cap(buf)) < want {
				buf = make([]byte, want)
			}
			kept := copy(buf[:want], have)
			n, err := readAtLeast(f, buf[kept:want], end.position+int64(kept), need-int64(kept))
			if errors.Is(err, record.ErrCorrupt) {
				end.cause = err
				return end, nil
			} else if err != nil {
				return end, err
			}
			have = buf[:kept+n]
			continue
		}
		b, rest, err := record.Next(have)
		if err == nil {
			err = b.Check()
		}
		if err == nil {
			err = follows(b, end.next, holes)
		}
		// What looks like a hole may be a corrupt base offset, which only the following header can reveal.
		if err == nil && b.BaseOffset() > end.next {
			err = checkShifted(b, end.next, headerAt(f, end.position+int64(len(b)), size, rest))
		}
		if err != nil {
			end.cause = err
			return end, nil
		}
		if err := fn(b, end.position); err != nil {
			return end, err
		}
		have = rest
		end.position += int64(len(b))
		end.next = b.LastOffset() + 1
	}
	return end, nil
}

// follows says whether b may stand where offset next is expected.
func follows(b record.Batch, next id.Offset, holes bool) error {
	afterHole := holes && b.BaseOffset() > next
	if b.BaseOffset() == next || afterHole {
		return nil
	}
	return fmt.Errorf("%w: batch begins at offset %d, expected %d", record.ErrCorrupt, b.BaseOffset(), next)
}

// checkShifted detects a corrupt base offset that looks like a hole: b overlaps the following
// batch, but would fit before it if it began at next.
func checkShifted(b record.Batch, next id.Offset, following record.Batch) error {
	switch {
	case following == nil:
		return nil
	case following.BaseOffset() > b.LastOffset():
		return nil // they do not overlap
	case following.BaseOffset() <= next+id.Offset(b.LastOffsetDelta()):
		return nil // b would not fit at next either, so the following batch is the corrupt one
	}
	return fmt.Errorf("%w: offsets %d to %d, and the next batch begins at %d",
		record.ErrCorrupt, b.BaseOffset(), b.LastOffset(), following.BaseOffset())
}

// headerAt returns the batch header at pos, or nil. have holds any bytes already read from pos.
func headerAt(f vfs.File, pos, size int64, have []byte) record.Batch {
	if len(have) < record.HeaderSize && pos+record.HeaderSize <= size {
		have = make([]byte, record.HeaderSize)
		n, _ := vfs.ReadAt(f, have, pos) // the next read reports the error
		have = have[:n]
	}
	if _, magic, err := record.Peek(have); err != nil || magic != 2 || len(have) < record.HeaderSize {
		return nil
	}
	return have
}
