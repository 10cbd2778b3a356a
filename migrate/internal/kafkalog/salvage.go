package kafkalog

import (
	"encoding/binary"
	"errors"
	"math"
	"path/filepath"
	"slices"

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
func (r *reader) skipCorrupt(cause *CorruptError) (record.Batch, error) {
	invalid := r.Position
	position := invalid + r.distanceToNext(cause)
	// The entry's length is tried first, because a record's value may itself contain a batch. It
	// counts only if the entry's offsets end where the next begins, which old formats do not show.
	if size, magic, err := record.Peek(r.unread); err == nil && magic == 2 && len(r.unread) >= record.HeaderSize {
		before, next := r.cursor, record.Batch(r.unread).LastOffset()+1
		if b, _, err := r.entryAt(invalid + size); err != nil || b != nil && b.BaseOffset() == next {
			return b, err
		}
		r.cursor, r.unread = before, nil
	}
	for position < r.size {
		b, skip, err := r.entryAt(position)
		if b != nil || err != nil {
			return b, err
		}
		position += skip
	}
	r.Position, r.unread = invalid, nil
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

// entryAt moves the cursor forward to position, and returns the valid batch there. If there is none, it
// returns how many bytes to skip.
func (r *reader) entryAt(position int64) (b record.Batch, skip int64, err error) {
	if position+entryPrefixSize > r.size {
		return nil, 1, nil
	}
	r.unread, r.Position = r.unread[min(position-r.Position, int64(len(r.unread))):], position
	if err := r.fill(entryPrefixSize); err != nil {
		return nil, 0, err
	}
	offset, length := id.Offset(binary.BigEndian.Uint64(r.unread)), binary.BigEndian.Uint32(r.unread[8:])
	if offset < r.Offset || offset-r.Offset > math.MaxInt32 || length == 0 || r.unread[entryPrefixSize-1] > 2 {
		return nil, 1, nil
	}
	b, err = r.nextEntry()
	r.torn = 0
	if corrupt, ok := errors.AsType[*CorruptError](err); ok {
		return nil, r.distanceToNext(corrupt), nil
	}
	return b, 1, err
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
	r, from := newReader(), Bookmark{}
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
