package kafkalog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const (
	bufferSize = 1 << 20
	// entryPrefixSize covers the offset, length and magic byte, which are at the same positions in all
	// formats.
	entryPrefixSize = 17
	// maxEntrySize is Kafka's default limit for a request. It bounds the memory that a corrupt length
	// field can claim.
	maxEntrySize = 100 << 20
	// maxAttempts limits how often work is repeated because Kafka changed its files meanwhile.
	maxAttempts = 5
)

// CorruptError reports invalid data in one of Kafka's segments.
type CorruptError struct {
	Path     string
	Position int64
	Offset   id.Offset
	Cause    error
}

func (e *CorruptError) Error() string {
	if e.asWritten() {
		return fmt.Sprintf("segment %s has a damaged message at byte %d (offset %d): %v. Its own checksum is valid, so it was written that way and "+
			"replicating it again does not help. Kafka's files are unchanged. Each host with a replica names its own segment. "+
			"Give up the message, and all records compressed in it, with %s",
			e.Path, e.Position, e.Offset, e.Cause, shell.Option("--exclude-corrupt", SegmentKey(e.Path)))
	}
	return fmt.Sprintf("segment %s is corrupt at byte %d (offset %d): %v. Kafka's files are unchanged. After a crash, start Kafka so that it recovers "+
		"the log, and stop it cleanly. Otherwise, if another in-sync replica exists, stop this broker, move %s away and let Kafka replicate it again. "+
		"If none does, give up the invalid batches with %s",
		e.Path, e.Position, e.Offset, e.Cause, filepath.Dir(e.Path), shell.Option("--exclude-corrupt", SegmentKey(e.Path)))
}

func (e *CorruptError) Unwrap() error { return e.Cause }

// asWritten reports whether the entry has a valid checksum around invalid content.
func (e *CorruptError) asWritten() bool { return errors.Is(e.Cause, record.ErrInvalidRecord) }

// cursor is a position between two entries of a segment. An entry is a batch in message format v2, and a message or a
// compressed wrapper of messages in v0 and v1. A cursor keeps the header of the earlier entry, and so reveals whether
// that is still in its place.
type cursor struct {
	Position int64
	Offset   id.Offset      // the lowest at which the next entry may end
	Epoch    id.LeaderEpoch // the highest so far
	// LastHeader is the beginning of the previous entry, at LastPosition. In every format it includes
	// the offset and the checksum.
	LastHeader   [26]byte
	LastPosition int64
}

// validIn reports whether the previous entry is still in its place. Compaction moves it, and
// truncation removes or replaces it.
func (c *cursor) validIn(f io.ReaderAt) bool {
	if c.LastHeader == (cursor{}).LastHeader {
		return true
	}
	header := c.LastHeader
	if _, err := f.ReadAt(header[:1], c.Position-1); err != nil {
		return false
	}
	_, err := f.ReadAt(header[:], c.LastPosition)
	return err == nil && header == c.LastHeader
}

// reader reads a segment of any message format as verified v2 batches. It can be reused for many segments.
type reader struct {
	cursor
	// magic is the stored format of the last batch, and hasEpoch reports whether it was stored with
	// its leader epoch.
	magic    int8
	hasEpoch bool
	// trimmed means that the last batch lacks some records of its entry.
	trimmed bool
	// onRead, unless nil, is called with the size of each read.
	onRead func(bytes int64) error

	segment sourceSegment
	file    io.ReaderAt
	size    int64
	// intactTo is the offset below which Kafka had flushed or committed the records. Invalid bytes below it
	// are corruption, and never a torn write.
	intactTo id.Offset
	torn     int64 // bytes of an incomplete write at the end

	// unread is the part of buffer from the cursor on. converted holds the last batch if it was converted.
	codecs                    *record.Codecs
	buffer, unread, converted []byte
	readAhead                 int64
}

func newReader() *reader { return &reader{codecs: record.NewCodecs(0), readAhead: bufferSize} }

func (r *reader) reset(s sourceSegment, file io.ReaderAt, size int64, from cursor, intactTo id.Offset) {
	r.segment, r.file, r.size, r.cursor, r.intactTo = s, file, size, from, intactTo
	r.unread, r.torn = nil, 0
}

// each calls fn for every batch of a segment.
func (r *reader) each(s sourceSegment, intactTo id.Offset, fn func(record.Batch) error) error {
	return r.eachAfter(Bookmark{}, s, intactTo, fn)
}

// eachAfter starts at a bookmark, if that is valid in this segment.
func (r *reader) eachAfter(m Bookmark, s sourceSegment, intactTo id.Offset, fn func(record.Batch) error) error {
	f, info, err := openSegment(s)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if m.Segment != s.base || !m.Cursor.validIn(f) {
		m.Cursor = cursor{Offset: s.base}
	}
	r.reset(s, f, info.Size(), m.Cursor, intactTo)
	for {
		b, err := r.next()
		if b == nil {
			return err
		}
		if err := fn(b); err != nil {
			return err
		}
	}
}

// openSegment returns errChanged if the file is no longer the one that was listed.
func openSegment(s sourceSegment) (*os.File, fs.FileInfo, error) {
	f, err := os.Open(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w", s.path, errChanged)
	}
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && s.info != nil && !os.SameFile(info, s.info) {
		err = fmt.Errorf("%s: %w", s.path, errChanged)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, info, nil
}

// openImported opens a segment of a barnabas log as the broker reads it, and returns that size.
func openImported(path string) (vfs.File, int64, error) {
	f, err := log.OpenSegment(vfs.OS(), path)
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, size, nil
}

// next returns the next batch, valid until the following call, or nil at the end of the segment. A
// batch without a leader epoch gets that of the batch before it, or 0: replication relies on epochs
// to detect divergence.
func (r *reader) next() (record.Batch, error) {
	b, err := r.nextEntry()
	if corrupt, ok := errors.AsType[*CorruptError](err); ok && r.segment.salvage {
		return r.skipCorrupt(corrupt)
	}
	return b, err
}

// nextEntry is next without salvaging. It advances the cursor only if it returns a batch.
func (r *reader) nextEntry() (record.Batch, error) {
	if r.Position >= r.size {
		return nil, nil
	}
	b, size, err := r.decode()
	if err != nil {
		if _, invalid := record.Code(err); invalid {
			return nil, r.invalidEntry(err)
		}
		return nil, err
	}
	b, err = r.inOrder(b)
	if err != nil {
		return nil, r.corrupt(err)
	}
	if r.trimmed {
		err = r.requireNoGap(r.Position+size, b.LastOffset()+1)
		if err != nil {
			return nil, err
		}
	}
	r.hasEpoch = b.LeaderEpoch() >= r.Epoch
	r.cursor = cursor{Position: r.Position + size, Offset: b.LastOffset() + 1, Epoch: max(r.Epoch, b.LeaderEpoch()), LastPosition: r.Position}
	copy(r.LastHeader[:], r.unread)
	r.unread = r.unread[size:]
	b.Assign(b.BaseOffset(), r.Epoch)
	return b, nil
}

// inOrder returns the part of the entry at the cursor that continues the log. In formats v0 and v1
// Kafka checks only a wrapper's last offset, so a follower may have appended one that repeats offsets.
// Consumers skip those records.
func (r *reader) inOrder(b record.Batch) (record.Batch, error) {
	lowest := r.Offset
	if r.Position == 0 {
		lowest = r.segment.floor
	}
	r.trimmed = b.BaseOffset() < lowest
	switch {
	case b.LastOffset() < r.Offset: // it adds no offset
	case !r.segment.active() && b.LastOffset() >= r.segment.next: // it reaches into the next segment
	case r.trimmed && r.magic == 2: // Kafka checks the first offset too
	case r.trimmed:
		return recordsFrom(r.codecs, b, lowest)
	default:
		return b, nil
	}
	return nil, fmt.Errorf("offsets %d to %d are out of order", b.BaseOffset(), b.LastOffset())
}

// requireNoGap checks that the log continues at offset want after the trimmed wrapper that ends at a
// position. No checksum covers a wrapper's offset. If corruption has lowered it, the wrapper only seems
// to repeat offsets, and as many are missing after it.
func (r *reader) requireNoGap(position int64, want id.Offset) error {
	ahead := &reader{codecs: record.NewCodecs(0)}
	ahead.reset(r.segment, r.file, r.size, cursor{Position: position}, r.intactTo)
	following, _, err := ahead.decode()
	// An error with a Kafka error code means that the bytes are no valid entry. Any other is an I/O error or a
	// change of the file.
	_, noEntry := record.Code(err)
	var continuesAt id.Offset
	switch {
	case err == nil:
		continuesAt = following.BaseOffset()
	case !noEntry:
		return err
	case r.segment.active():
		continuesAt = r.intactTo
	default:
		continuesAt = r.segment.next
	}
	if continuesAt > want {
		return r.corrupt(fmt.Errorf("an entry repeats offsets, and offsets %d to %d are missing after it", want, continuesAt-1))
	}
	return nil
}

// recordsFrom rebuilds a converted wrapper without its records below an offset.
func recordsFrom(codecs *record.Codecs, b record.Batch, from id.Offset) (record.Batch, error) {
	var kept []record.Record
	err := eachRecord(codecs, b, func(rec *record.Record) error {
		if rec.Offset >= from {
			kept = append(kept, *rec)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	h := record.PlainHeader()
	h.Codec = b.Codec()
	h.TimestampType = b.TimestampType()
	h.AppendTime = b.MaxTimestamp()
	return codecs.Build(nil, h, kept)
}

// decode verifies the entry at the cursor, and returns it as a v2 batch, with its stored size. The cursor stays.
func (r *reader) decode() (b record.Batch, size int64, err error) {
	if err := r.fill(entryPrefixSize); err != nil {
		return nil, 0, err
	}
	if size, r.magic, err = record.Peek(r.unread); err != nil {
		return nil, 0, err
	}
	if err := r.fill(size); err != nil {
		return nil, 0, err
	}
	if b = r.unread[:size]; r.magic == 2 {
		return b, size, b.Check()
	}
	r.converted, err = r.codecs.UpConvert(r.converted[:0], b, -1)
	return r.converted, size, err
}

// fill buffers at least n bytes from the cursor on.
func (r *reader) fill(n int64) error {
	have, left := int64(len(r.unread)), r.size-r.Position
	switch {
	case have >= n:
		return nil
	case n > left:
		return fmt.Errorf("%w: an entry of %d bytes is truncated after %d", record.ErrCorrupt, n, left)
	case n > maxEntrySize:
		return fmt.Errorf("%w: an entry has %d bytes, the limit is %d", record.ErrTooLarge, n, maxEntrySize)
	}
	want := min(max(n, r.readAhead), left)
	if int64(len(r.buffer)) < want {
		r.buffer = make([]byte, want)
	}
	copy(r.buffer, r.unread)
	if _, err := r.file.ReadAt(r.buffer[have:want], r.Position+have); errors.Is(err, io.EOF) {
		return fmt.Errorf("%s: %w", r.segment.path, errChanged)
	} else if err != nil {
		return err
	}
	if !r.validIn(r.file) { // a follower truncated the file and has refilled it since the last read
		return fmt.Errorf("%s: %w", r.segment.path, errChanged)
	}
	r.unread = r.buffer[:want]
	if r.onRead == nil {
		return nil
	}
	return r.onRead(want - have)
}

// invalidEntry returns nil if the invalid bytes at the cursor are preallocated space, or a torn
// write that Kafka would discard too.
func (r *reader) invalidEntry(cause error) error {
	reachesNextSegment := r.Offset == r.segment.next
	pastFlushedRecords := r.segment.active() && r.Offset >= r.intactTo
	mayLoseRecords := !reachesNextSegment && !pastFlushedRecords
	// These errors concern an entry that is all there, which a torn write does not leave.
	isWholeEntry := errors.Is(cause, record.ErrTooLarge) || errors.Is(cause, record.ErrInvalidRecord)
	if mayLoseRecords || isWholeEntry {
		return r.corrupt(cause)
	}
	if len(r.unread) < entryPrefixSize || slices.Max(r.unread) > 0 {
		r.torn = r.size - r.Position
	}
	return nil
}

func (r *reader) corrupt(cause error) error {
	return &CorruptError{Path: r.segment.path, Position: r.Position, Offset: r.Offset, Cause: cause}
}

func eachRecord(codecs *record.Codecs, b record.Batch, fn func(*record.Record) error) error {
	if b.Count() == 0 {
		return nil
	}
	records, err := codecs.Records(b)
	if err != nil {
		return err
	}
	var rec record.Record
	for {
		if more, err := records.Next(&rec); !more {
			return err
		}
		if err := fn(&rec); err != nil {
			return err
		}
	}
}
