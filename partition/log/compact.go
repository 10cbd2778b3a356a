package log

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Compaction keeps the newest record of each key (kafka.log.LogCleaner). It rewrites sealed
// segments, merging small ones. Offsets are preserved, so removed records leave holes.
//
// Records at or above the last stable offset are neither removed nor supersede others. Aborted
// records are removed. A marker stays until no batch of its transaction is left, and then as long
// as a tombstone, because a consumer that has read such a batch must learn the outcome.
//
// A replica that has a record but misses its tombstone would keep it forever. The log therefore
// tracks how far tombstones and markers have been removed (DeletesFrom), and a follower that ends
// below that offset refetches the whole log.
//
// The last batch of each new segment is kept, empty if necessary. Each segment thus ends where the
// next begins, and a lost or truncated one is detected.
//
// Whether holes are legal depends on the log, not on cleanup.policy: the file "compacted" is
// written before the first hole, and also records the cleaner's progress.
//
// The offsets that earlier compactions have covered are clean, and later ones are dirty. A compaction has
// two passes. The first builds the key map, which has the newest offset of each key in as much of the dirty
// range as fits in memory. The second rewrites the segments from the log start up to there, and swaps each
// new segment in (swap.go). Neither holds a lock while it reads or writes records. See compactor.go.

// CompactRules says how a log is compacted.
type CompactRules struct {
	UpTo id.Offset // high watermark; only stable records below it are considered
	Now  int64     // wall clock, milliseconds
	// WrittenBefore, unless 0, stops compaction at the first segment with a later timestamp
	// (min.compaction.lag.ms).
	WrittenBefore int64
	DeletesKept   int64     // delete.retention.ms, for tombstones and markers of emptied transactions
	DeletesTo     id.Offset // tombstones and markers from here on are kept for a lagging follower
	MemoryBytes   int64     // for the keys; what does not fit is compacted next time
	// Work is called with the number of bytes read or written, and may block to throttle. An error
	// aborts the compaction.
	Work func(bytes int) error
}

// horizon returns the delete horizon for tombstones and markers, or 0 to keep them forever.
func (r *CompactRules) horizon() int64 {
	if r.DeletesKept > math.MaxInt64-r.Now {
		return 0
	}
	return r.Now + r.DeletesKept
}

// Compacted is what a compaction did.
type Compacted struct {
	From, To      id.Offset // newly cleaned range
	Before, After int64     // size of the rewritten segments in bytes
}

// compactable lists the oldest sealed segments that end at or below upTo. Unless writtenBefore is 0, it stops
// at the first that is newer.
func (c *compactionState) compactable(v *version, upTo id.Offset, writtenBefore int64) []*segment {
	n := slices.IndexFunc(v.sealed, func(s *segment) bool {
		if s.next > upTo {
			return true
		}
		return writtenBefore != 0 && c.isNewerThan(s, writtenBefore)
	})
	if n < 0 {
		n = len(v.sealed)
	}
	return v.sealed[:n:n]
}

// isNewerThan reports whether a segment may have a record that was written after a time.
func (c *compactionState) isNewerThan(s *segment, ms int64) bool {
	hasTimestamps := s.maxTS != record.NoTimestamp
	// Records without a timestamp are as old as their file, unless compaction has written that.
	if hasTimestamps || s.next <= c.cleaned() {
		return s.maxTS > ms
	}
	info, err := c.fs.Stat(segmentPath(c.dir, s.base, logSuffix))
	return err != nil || info.ModTime.UnixMilli() > ms
}

// Cleaner compacts one log. It takes the writer lock only to look up a producer, to swap a segment in, and to record
// its progress. Each compaction has its own state in a compactor.
type Cleaner struct {
	segments   *segmentSet
	compaction *compactionState
	producers  *producerState
	swapper    *swapper
	lastStable func(highWatermark id.Offset) id.Offset // Log.FirstUnstable
}

// Cleaner returns the means to compact the log.
func (l *Log) Cleaner() *Cleaner {
	return &Cleaner{
		segments: &l.segments, compaction: &l.compaction, producers: &l.producers, swapper: &l.swapper,
		lastStable: l.FirstUnstable,
	}
}

// Dirty returns the clean and dirty bytes of the compactable segments, and the timestamp of the
// first dirty batch.
func (cl *Cleaner) Dirty(upTo id.Offset, before int64) (clean, dirty, since int64) {
	upTo = cl.lastStable(upTo)
	v := cl.segments.current.Load()
	since = record.NoTimestamp
	for _, s := range cl.compaction.compactable(v, upTo, before) {
		switch {
		case s.next <= cl.compaction.cleaned():
			clean += s.storedSize()
		default:
			if dirty == 0 {
				since = s.firstTS
			}
			dirty += s.storedSize()
		}
	}
	return clean, dirty, since
}

// Compact compacts the sealed segments below r.UpTo. It may run concurrently with anything but
// another Compact. Segments deleted meanwhile are skipped; after a concurrent truncation no
// progress is recorded.
//
// Errors: ErrClosed, ErrFailed, r.Work's, I/O errors, and *CorruptError, which leaves the segment
// for repair.
func (cl *Cleaner) Compact(ctx context.Context, r CompactRules) (done Compacted, err error) {
	//plant:compacted-above r.UpTo = min(r.UpTo, cl.segments.current.Load().end) + 1
	r.UpTo = cl.lastStable(r.UpTo)
	v := cl.segments.current.Load()
	c := newCompactor(cl, v, r)
	if v.closed || !c.hasDirtySegment() {
		return c.done, nil
	}
	err = c.run(ctx)
	truncated := errors.Is(err, errTruncated)
	if err != nil && !truncated {
		return c.done, err
	}
	cl.segments.writer.Lock()
	defer cl.segments.writer.Unlock()
	current, err := cl.segments.writable()
	if err != nil {
		return c.done, err
	}
	if truncated || c.truncatedSinceLastSwap(current) {
		// Other records may now have the compacted offsets, and those are dirty.
		c.done.To = c.done.From
		return c.done, nil
	}
	return c.done, cl.compaction.noteCompacted(c.done.To, cl.compaction.deletesCompleteFrom())
}

// newestOfProducer reports whether b is needed to rebuild its producer's sequence or epoch.
func (cl *Cleaner) newestOfProducer(b record.Batch) bool {
	if b.ProducerID() < 0 {
		return false
	}
	cl.segments.writer.Lock()
	defer cl.segments.writer.Unlock()
	p := cl.producers.byID[b.ProducerID()]
	switch {
	case p == nil:
		return false
	case len(p.batches) == 0:
		return b.IsControl() && b.ProducerEpoch() == p.epoch
	}
	return p.batches[len(p.batches)-1].last == b.LastOffset()
}
