package kafkalog

import (
	"encoding/binary"
	"errors"
	"math"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// SegmentKey names a segment independently of its log directory: TOPIC-PARTITION/FILE.
func SegmentKey(path string) string {
	return filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path)
}

func isCorrupt(err error) bool {
	_, corrupt := errors.AsType[*CorruptError](err)
	return corrupt
}

// skipCorrupt returns the first valid batch after the invalid entry at the cursor. If there is none,
// it returns nil and leaves the cursor, because Kafka may yet append one.
func (r *reader) skipCorrupt() (record.Batch, error) {
	invalid := r.Position
	// The entry's length is tried first, because a record's value may itself contain a batch. It
	// counts only if the entry's offsets end where the next begins, which old formats do not show.
	if size, magic, err := record.Peek(r.unread); err == nil && magic == 2 && len(r.unread) >= record.HeaderSize {
		before, next := r.cursor, record.Batch(r.unread).LastOffset()+1
		if b, err := r.entryAt(invalid + size); err != nil || b != nil && b.BaseOffset() == next {
			return b, err
		}
		r.cursor, r.unread = before, nil
	}
	for position := invalid + 1; position < r.size; position++ {
		if b, err := r.entryAt(position); b != nil || err != nil {
			return b, err
		}
	}
	r.Position, r.unread = invalid, nil
	return nil, nil
}

// entryAt moves the cursor forward to position, and returns the valid batch there or nil.
func (r *reader) entryAt(position int64) (record.Batch, error) {
	if position+entryPrefixSize > r.size {
		return nil, nil
	}
	r.unread, r.Position = r.unread[min(position-r.Position, int64(len(r.unread))):], position
	if err := r.fill(entryPrefixSize); err != nil {
		return nil, err
	}
	offset, length := id.Offset(binary.BigEndian.Uint64(r.unread)), binary.BigEndian.Uint32(r.unread[8:])
	if offset < r.Offset || offset-r.Offset > math.MaxInt32 || length == 0 || r.unread[entryPrefixSize-1] > 2 {
		return nil, nil
	}
	b, err := r.nextEntry()
	if r.torn = 0; isCorrupt(err) {
		return nil, nil
	}
	return b, err
}
