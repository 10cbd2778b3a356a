package log

import (
	"cmp"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Producer state, transaction indexes, epochs and timestamps are derived from batch headers. The walks in
// this file are the only ones that pass corruption, and they never do so silently.
//
// A scanEnd is a place in a segment: a byte position, the offset expected there, and any error that stopped a scan.
// seek walks headers only (index.go), whereas scan also verifies checksums (scan.go).
//
// Invariant: each batch in the requested range is either visited or inside corruption that was passed to skip.

// skipFunc receives corruption before a walk continues behind it. An error ends the walk.
type skipFunc func(*CorruptError) error

// failOnCorruption is the skipFunc of callers that cannot use a partial result.
func failOnCorruption(c *CorruptError) error { return c }

// headers visits the header of each batch whose last offset is in [from, to). Markers are passed in full.
// It ignores corruption that lies entirely below the log start offset, because those records are deleted.
func (lr *logReader) headers(v *version, from, to id.Offset, visit func(record.Batch), skip skipFunc) error {
	for i := v.find(from); i <= v.find(to-1); i++ {
		err := lr.headersOf(v, i, from, to, visit, skip)
		if err != nil {
			return err
		}
	}
	return nil
}

// headersOf is headers for segment i.
func (lr *logReader) headersOf(v *version, i int, from, to id.Offset, visit func(record.Batch), skip skipFunc) error {
	r := lr.segment(v, i)
	visitInRange := func(b record.Batch, _ int64) {
		if from <= b.LastOffset() && b.LastOffset() < to {
			visit(b)
		}
	}
	skipInRange := func(bad scanEnd, resumesAt id.Offset) error {
		first := max(bad.next, from, v.start)
		if first >= min(resumesAt, to) {
			return nil
		}
		return skip(&CorruptError{Dir: r.dir, Segment: r.base, Position: bad.position, Offset: first, Cause: bad.cause})
	}
	return r.walkPastCorruption(r.batchNotAfter(from), to, visitInRange, skipInRange)
}

// batchNotAfter returns where a walk to an offset may begin. The index has no checksum, so its entry
// counts only if the header there agrees.
func (r *segmentReader) batchNotAfter(offset id.Offset) scanEnd {
	start := scanEnd{next: r.base}
	entry := r.floor(max(0, int64(offset-r.base)))
	if entry.position == 0 {
		return start
	}
	header := headerAt(r.log, int64(entry.position), r.size, nil)
	if header == nil || header.LastOffset() != r.base+id.Offset(entry.offset) {
		return start
	}
	return scanEnd{position: int64(entry.position), next: header.BaseOffset()}
}

// walkPastCorruption visits batches and their positions from at on, at least up to offset to.
// skip gets each corrupt range, and the offset of the first valid batch behind it, which is visited too.
func (r *segmentReader) walkPastCorruption(
	at scanEnd, to id.Offset, visit func(record.Batch, int64), skip func(bad scanEnd, resumesAt id.Offset) error,
) error {
	for {
		suspect, done, err := r.walkIntact(at, to, visit)
		if done || err != nil {
			return err
		}
		// Only checksums show which batch is the first corrupt one.
		visitInSegment := func(b record.Batch, position int64) error {
			if b.LastOffset() >= r.next {
				return errBeyondSegment
			}
			visit(b, position)
			return nil
		}
		bad, err := scan(r.log, suspect.position, r.size, suspect.next, r.holes, visitInSegment)
		if errors.Is(err, errBeyondSegment) {
			bad.cause = err
		} else if err != nil {
			return err
		}
		if r.endsAt(bad) {
			return nil
		}
		bad.cause = cmp.Or(bad.cause, endsEarly(bad.next, r.next))
		at.position, at.next, err = r.nextIntact(bad)
		if err != nil {
			return err
		}
		err = skip(bad, at.next)
		if err != nil {
			return err
		}
		to = max(to, at.next+1)
	}
}

// walkIntact visits batches until it has reached offset to or the end of the segment, and is then done.
// Otherwise a header was invalid or doubtful, and suspect is the first batch that it has not visited.
//
// A batch is visited only once the next header is valid, because a bad block may begin inside its own header.
func (r *segmentReader) walkIntact(
	at scanEnd, to id.Offset, visit func(record.Batch, int64),
) (suspect scanEnd, done bool, err error) {
	suspect = at
	var held record.Batch // the batch at suspect
	release := func() {
		if len(held) > 0 {
			visit(held, suspect.position)
		}
	}
	reachedTo := false
	_, _, stopped, err := seek(r.log, at.position, r.size, func(b record.Batch) bool {
		inPlace := follows(b, at.next, r.holes) == nil && b.LastOffset() < r.next
		if !inPlace || mayBeZeroed(b) || badMarker(b) != nil {
			return true
		}
		release()
		reachedTo = at.next >= to
		size, _, _ := record.Peek(b) // seek has checked it
		suspect = at
		at = scanEnd{position: at.position + size, next: b.LastOffset() + 1}
		if !b.IsControl() {
			b = b[:record.HeaderSize]
		}
		held = append(held[:0], b...)
		return reachedTo
	})
	switch {
	case errors.Is(err, record.ErrCorrupt):
		return suspect, false, nil
	case err != nil:
		return suspect, false, err
	case stopped:
		return suspect, reachedTo, nil
	case !r.endsAt(at): // the file was truncated, or the offsets of its last batch are corrupt
		return suspect, false, nil
	}
	release()
	return suspect, true, nil
}

// mayBeZeroed reports whether zeros may have replaced the end of a header, in which case its producer is wrong too.
// If they end before the next header, the only sign is the last field: a record count of 0 in a batch that has
// more than its header. Compaction leaves no such batch, but an import may, so only the checksum decides.
func mayBeZeroed(header record.Batch) bool {
	size, _, _ := record.Peek(header) // the caller has checked it
	return header.Count() == 0 && size > record.HeaderSize
}

// endsAt reports whether a scan that stopped at end has seen the whole segment.
func (r *segmentReader) endsAt(end scanEnd) bool {
	atEndOfFile := end.position == r.size
	hasAllOffsets := end.next == r.next || r.loose // in a loose log, a hole may follow the last batch
	return atEndOfFile && hasAllOffsets
}
