package kafkalog

import (
	"encoding/binary"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A reader calls skipCorrupt for an invalid entry in a segment that Dir.Corrupt names. It looks for the next
// valid entry, first by the invalid one's length and then byte by byte. An entry is damaged "as written" if
// its own checksum is valid and its content is not.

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
func (r *reader) skipCorrupt(cause *CorruptError) (record.Batch, error) {
	invalid := r.Position
	position := invalid + r.distanceToNext(cause)
	b, err := r.seekByLength()
	if b != nil || err != nil {
		return b, err
	}
	for position < r.size {
		b, skip, err := r.seekEntry(position)
		if b != nil || err != nil {
			return b, err
		}
		position += skip
	}
	r.Position = invalid
	r.unread = nil
	return nil, nil
}

// seekByLength trusts the length of the invalid entry at the cursor, and reads the batch behind it. That is
// safer than a search, because a record's value may itself contain a batch. The result counts only if it
// continues the entry's offsets, which old formats do not show. Otherwise it is nil, and the cursor stays.
func (r *reader) seekByLength() (record.Batch, error) {
	size, magic, err := record.Peek(r.unread)
	hasBatchHeader := err == nil && magic == 2 && len(r.unread) >= record.HeaderSize
	if !hasBatchHeader {
		return nil, nil
	}
	invalid := r.cursor
	nextOffset := record.Batch(r.unread).LastOffset() + 1
	b, _, err := r.seekEntry(invalid.Position + size)
	continuesOffsets := b != nil && b.BaseOffset() == nextOffset
	if err != nil || continuesOffsets {
		return b, err
	}
	r.cursor = invalid
	r.unread = nil
	return nil, nil
}

// distanceToNext returns how far after the invalid entry at the cursor a valid one can begin. A checksum
// confirms the entry's length. The search must not enter such a wrapper, because compression can leave
// its inner messages readable, with offsets that are relative.
func (r *reader) distanceToNext(cause *CorruptError) int64 {
	if !cause.asWritten() {
		return 1
	}
	size, _, _ := record.Peek(r.unread) // decode has read it
	return size
}

// seekEntry moves the cursor forward to position, and returns the valid batch there. If there is none, it
// returns how many bytes to skip.
func (r *reader) seekEntry(position int64) (b record.Batch, skip int64, err error) {
	if position+entryPrefixSize > r.size {
		return nil, 1, nil
	}
	passed := min(position-r.Position, int64(len(r.unread)))
	r.unread = r.unread[passed:]
	r.Position = position
	err = r.fill(entryPrefixSize)
	if err != nil {
		return nil, 0, err
	}
	if !mayBeginEntry(r.unread, r.Offset) {
		return nil, 1, nil
	}
	b, err = r.nextEntry()
	r.torn = 0
	corrupt, isInvalid := errors.AsType[*CorruptError](err)
	if isInvalid {
		return nil, r.distanceToNext(corrupt), nil
	}
	return b, 1, err
}

// mayBeginEntry rejects most bytes that are no prefix of an entry, without the cost of a checksum. The log
// continues at nextOffset, and the offsets of one segment span at most 31 bits.
func mayBeginEntry(prefix []byte, nextOffset id.Offset) bool {
	offset := id.Offset(binary.BigEndian.Uint64(prefix))
	length := binary.BigEndian.Uint32(prefix[8:])
	magic := prefix[entryPrefixSize-1]
	fitsSegment := offset >= nextOffset && offset-nextOffset <= math.MaxInt32
	return fitsSegment && length > 0 && magic <= 2
}

// DamagedAsWritten reports whether the segment with a SegmentKey has invalid entries, and all of them have
// a valid checksum. Replication has then copied them, so no other replica has their records intact.
func DamagedAsWritten(logDir, key string) (bool, error) {
	dir := filepath.Join(logDir, filepath.Dir(key))
	segments, err := listSegments(dir, 0, nil)
	i := slices.IndexFunc(segments, func(s sourceSegment) bool { return SegmentKey(s.path) == key })
	if err != nil || i < 0 {
		return false, err
	}
	checkpoints, err := readCheckpoints(logDir)
	if err != nil {
		return false, err
	}
	tp, _ := parseReplicaName(filepath.Base(dir))
	r := newReader()
	var from Bookmark // follows the last invalid entry
	for found := false; ; found = true {
		err := r.eachAfter(from, segments[i], checkpoints.intactTo(tp), func(record.Batch) error { return nil })
		corrupt, ok := errors.AsType[*CorruptError](err)
		if !ok {
			return found && err == nil, err
		}
		if !corrupt.asWritten() {
			return false, nil
		}
		from = Bookmark{segments[i].base, r.cursor}
		from.Cursor.Position += r.distanceToNext(corrupt)
	}
}
