package log

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file reads past corruption. The length of an invalid batch may be wrong, so nextIntact may have to
// search for the next one. A candidate must have a valid CRC, and offsets that agree with its surroundings.
// Repairs (rewrite.go), splits (split.go) and header walks (headers.go) all use that search.

// damage is an unreadable part of a segment. Either range may be empty: a truncated file has no
// bytes for its last offsets, and trailing garbage has no offsets.
type damage struct {
	position, end int64     // the bytes [position, end)
	from, to      id.Offset // the offsets [from, to)
	unreadable    bool      // it begins with a batch that the disk could not read
}

// salvage visits a whole segment in order. Unlike scan, it continues after corruption.
func (r *segmentReader) salvage(intact func(record.Batch) error, damaged func(damage) error) error {
	position := int64(0)
	next := r.base
	for {
		end, err := scan(r.log, position, r.size, next, r.holes, func(b record.Batch, _ int64) error {
			if b.LastOffset() >= r.next {
				return errBeyondSegment
			}
			if epoch := epochAt(r.epochs, b.BaseOffset()); epoch >= 0 { // the CRC does not cover it
				b.Assign(b.BaseOffset(), epoch)
			}
			return intact(b)
		})
		if err != nil && !errors.Is(err, errBeyondSegment) {
			return err
		}
		if r.endsAt(end) {
			return nil
		}
		position, next, err = r.nextIntact(end)
		if err != nil {
			return err
		}
		if err := damaged(damage{end.position, position, end.next, next, isUnreadable(end.cause)}); err != nil {
			return err
		}
	}
}

var errBeyondSegment = errors.New("the batch reaches into the next segment")

// nextIntact returns the position and offset of the first valid batch after a bad one, or the end
// of the segment. It tries the bad batch's length first, so that a batch stored in a record's value
// is not mistaken for part of the log.
func (r *segmentReader) nextIntact(bad scanEnd) (int64, id.Offset, error) {
	// resumes reports whether the log continues with the candidate at a position. The cheap checks come first.
	resumes := func(position int64, header record.Batch) bool {
		base := header.BaseOffset()
		beginsInSegment := bad.next < base && base < r.next
		if !beginsInSegment || header.LastOffset() >= r.next {
			return false
		}
		epoch := epochAt(r.epochs, base)
		if epoch >= 0 && epoch != header.LeaderEpoch() {
			return false
		}
		return r.offsetConfirmed(position, header) && r.beginsAt(position, base) // these read the disk
	}
	if header := headerAt(r.log, bad.position, r.size, nil); header != nil {
		size, _, _ := record.Peek(header) // headerAt has checked it
		position := bad.position + size
		offset := bad.next + id.Offset(header.LastOffsetDelta()) + 1
		// A corrupt length can lead to a later batch, so the offsets must agree with it.
		wasLast := position == r.size && offset == r.next
		inSegment := bad.next < offset && offset < r.next
		leadsToValidBatch := inSegment && r.beginsAt(position, offset)
		if wasLast || leadsToValidBatch {
			return position, offset, nil
		}
	}
	// Otherwise try every position. The chunks overlap by a header.
	buf := make([]byte, scanChunk+record.HeaderSize)
	for start := bad.position + 1; start < r.size; start += scanChunk {
		want := min(int64(len(buf)), r.size-start)
		n, err := readFull(vfs.ZeroUnreadable(r.log), buf[:want], start)
		if err != nil && !errors.Is(err, record.ErrCorrupt) {
			return 0, 0, err
		}
		for i := 0; i < scanChunk && i+record.HeaderSize <= n; i++ {
			if header := record.Batch(buf[i:n]); resumes(start+int64(i), header) {
				return start + int64(i), header.BaseOffset(), nil
			}
		}
	}
	return r.size, r.next, nil
}

// offsetConfirmed reports whether a batch's offsets agree with what follows it. The CRC does not
// cover them, and after corruption no preceding batch vouches for them.
func (r *segmentReader) offsetConfirmed(position int64, header record.Batch) bool {
	size, _, err := record.Peek(header)
	if err != nil {
		return false
	}
	next := r.next
	if position+size != r.size {
		following := make(record.Batch, record.PrefixSize)
		if n, _ := vfs.ReadAt(r.log, following, position+size); n < len(following) {
			return false
		}
		next = following.BaseOffset()
	}
	mayPrecedeHole := r.holes && next > header.LastOffset()
	return next == header.LastOffset()+1 || mayPrecedeHole
}

// Salvage returns the first valid batches that lie within [from, to), even if corruption precedes
// or separates them. It stops after about a megabyte, and returns nothing only if there are none.
func (re *Repairer) Salvage(from, to id.Offset) (batches []byte, err error) {
	data, err := re.read(Fetch{Offset: from, UpTo: to, MaxBytes: scanChunk, MinOneBatch: true})
	withinRange := len(data) == 0 || record.Batch(data).BaseOffset() >= from // Read may begin below from
	if err == nil && withinRange {
		return data, nil
	}
	re.segments.replacing.RLock()
	defer re.segments.replacing.RUnlock()
	v := re.segments.current.Load()
	if v.closed {
		return nil, ErrClosed
	}
	collect := func(b record.Batch) error {
		if b.LastOffset() >= to || len(batches) >= scanChunk {
			return errStop
		}
		if b.BaseOffset() >= from {
			batches = append(batches, b...)
		}
		return nil
	}
	for i := v.find(from); i <= len(v.sealed); i++ {
		if err := re.reader.segment(v, i).salvage(collect, func(damage) error { return nil }); errors.Is(err, errStop) {
			break
		} else if err != nil {
			return nil, err
		}
	}
	if re.segments.current.Load().gen != v.gen {
		return nil, errLogChanged
	}
	return batches, nil
}
