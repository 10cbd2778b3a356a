package log

import (
	"context"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/id"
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
// new segment in (swap.go). Neither holds a lock while it reads or writes records.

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
func (l *Log) compactable(v *view, upTo id.Offset, writtenBefore int64) []*segment {
	n := slices.IndexFunc(v.sealed, func(s *segment) bool {
		if s.next > upTo {
			return true
		}
		return writtenBefore != 0 && l.isNewerThan(s, writtenBefore)
	})
	if n < 0 {
		n = len(v.sealed)
	}
	return v.sealed[:n:n]
}

// isNewerThan reports whether a segment may have a record that was written after a time.
func (l *Log) isNewerThan(s *segment, ms int64) bool {
	hasTimestamps := s.maxTS != record.NoTimestamp
	// Records without a timestamp are as old as their file, unless compaction has written that.
	if hasTimestamps || s.next <= l.compaction.cleaned() {
		return s.maxTS > ms
	}
	info, err := l.files.fs.Stat(segmentPath(l.files.dir, s.base, logSuffix))
	return err != nil || info.ModTime.UnixMilli() > ms
}

// Dirty returns the clean and dirty bytes of the compactable segments, and the timestamp of the
// first dirty batch.
func (l *Log) Dirty(upTo id.Offset, before int64) (clean, dirty, since int64) {
	upTo = l.FirstUnstable(upTo)
	v := l.view.Load()
	since = record.NoTimestamp
	for _, s := range l.compactable(v, upTo, before) {
		switch {
		case s.next <= l.compaction.cleaned():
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
func (l *Log) Compact(ctx context.Context, r CompactRules) (done Compacted, err error) {
	//plant:compacted-above r.UpTo = min(r.UpTo, l.LogEnd()) + 1
	r.UpTo = l.FirstUnstable(r.UpTo)
	v := l.view.Load()
	codecs := compactionCodecs.Get().(*record.Codecs)
	defer compactionCodecs.Put(codecs)
	c := compactor{
		l: l, v: v, rules: r, codecs: codecs,
		segments: l.compactable(v, r.UpTo, r.WrittenBefore),
		aborted:  map[int64][]aborted{},
		begun:    map[int64]bool{},
	}
	c.done.From = max(l.compaction.cleaned(), v.start)
	c.done.To = c.done.From
	c.deletesTo = min(r.DeletesTo, c.done.From)
	n := len(c.segments)
	hasDirtySegment := n > 0 && c.segments[n-1].next > c.done.From
	if v.closed || !hasDirtySegment {
		return c.done, nil
	}
	entries, err := l.abortedBetween(c.segments[0].base, c.segments[n-1].next)
	if err != nil {
		return c.done, err
	}
	for _, a := range entries {
		c.aborted[a.ProducerID] = append(c.aborted[a.ProducerID], a)
	}
	err = c.buildKeyMap(ctx)
	for err == nil && len(c.segments) > 0 {
		err = c.compactGroup(ctx)
	}
	truncated := errors.Is(err, errTruncated)
	if err != nil && !truncated {
		return c.done, err
	}
	defer l.lockToCommitCompaction()()
	current, err := l.writable()
	if err != nil {
		return c.done, err
	}
	if truncated || c.truncatedSinceLastSwap(current) {
		// Other records may now have the compacted offsets, and those are dirty.
		c.done.To = c.done.From
		return c.done, nil
	}
	return c.done, l.compaction.noteCompacted(c.done.To, l.DeletesFrom())
}

// truncatedSinceLastSwap reports whether the segment that was swapped in last has left v, other than by retention.
func (c *compactor) truncatedSinceLastSwap(v *view) bool {
	switch {
	case c.lastSwapped == nil:
		return false
	case c.lastSwapped.next <= v.start:
		return false // the log start offset has passed it
	}
	return !slices.Contains(v.sealed, c.lastSwapped)
}

// errTruncated means that input segments disappeared although the log start has not passed them.
var errTruncated = errors.New("log was truncated during compaction")

// compactor is the state of one Compact.
type compactor struct {
	l        *Log
	v        *view // at the beginning
	rules    CompactRules
	codecs   *record.Codecs
	keys     *keyMap
	segments []*segment          // still to be rewritten
	aborted  map[int64][]aborted // transactions, by producer and marker
	begun    map[int64]bool      // producers with a transactional batch whose marker is still ahead
	// emptiedLast is the latest batch without its records, if it was left out. It ends the new segment.
	emptiedLast []byte
	lastSwapped *segment
	// deletesTo is the offset below which tombstones and markers may be removed. An earlier
	// compaction removed the records they refer to, so a consumer that starts now does not need
	// them.
	deletesTo id.Offset
	// deletesRemovedTo is the offset after the last tombstone or marker that was removed.
	deletesRemovedTo id.Offset
	done             Compacted // its To is also where the key map ends
}

// classifyError interprets an error on segments that may have been removed concurrently: nil if the
// log start has passed the first, errTruncated if any is otherwise gone, and else err.
func (c *compactor) classifyError(of []*segment, err error) error {
	v := c.l.viewAfterRenames()
	isGone := func(s *segment) bool { return !slices.Contains(v.sealed, s) }
	switch {
	case err == nil:
		return nil
	case !v.closed && !slices.ContainsFunc(of, isGone):
		return err // nothing else explains it
	case of[0].next <= v.start:
		return nil // retention has deleted it
	}
	return errTruncated
}

// buildKeyMap records the newest offset of each key in the dirty range, until the map is full.
func (c *compactor) buildKeyMap(ctx context.Context) error {
	records := 0
	for _, s := range c.segments {
		if s.next > c.done.From {
			records += int(min(s.next-s.base, math.MaxInt32)) // at most
		}
	}
	c.keys = newKeyMap(records, c.rules.MemoryBytes)
	for i, s := range c.segments {
		if s.next <= c.done.From {
			continue
		}
		err := c.batches(ctx, s, c.addKeys)
		if errors.Is(err, errStop) { // the map is full, so later segments wait for the next compaction
			c.segments = c.segments[:i+1]
			return nil
		}
		err = c.classifyError(c.segments[i:i+1], err)
		if err != nil {
			return err
		}
		c.done.To = s.next
	}
	return nil
}

// addKeys adds a batch to the key map, or returns errStop if that is full.
func (c *compactor) addKeys(b record.Batch) error {
	_, isAborted := c.abortedWith(b)
	switch {
	case isAborted:
		return nil // its records supersede no others
	case b.LastOffset() < c.done.From:
		return nil // it is clean, so no earlier record has one of its keys
	case b.IsControl():
		return nil // the key of a marker is its type
	}
	if !c.keys.fits(b.Count()) {
		madeProgress := c.done.To > c.done.From
		if madeProgress {
			return errStop
		}
		c.keys = newKeyMap(b.Count(), math.MaxInt64) // exceed the limit for one batch
	}
	records, err := c.codecs.Records(b)
	if err != nil {
		return err
	}
	var rec record.Record
	for {
		more, err := records.Next(&rec)
		if !more {
			c.done.To = b.LastOffset() + 1
			return err
		}
		if rec.Key != nil {
			c.keys.put(rec.Key, rec.Offset)
		}
	}
}

// batches calls fn for each batch of a segment. It fails on any corruption, which a rewrite would turn into a hole.
func (c *compactor) batches(ctx context.Context, s *segment, fn func(record.Batch) error) error {
	expected := s.base
	end, err := scan(s.log, 0, s.size, s.base, true, func(b record.Batch, pos int64) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if b.LastOffset() >= s.next {
			return c.corrupt(s, scanEnd{pos, expected, overlapsNext(b, s.next)})
		}
		expected = b.LastOffset() + 1
		if err := c.worked(len(b)); err != nil {
			return err
		}
		return fn(b)
	})
	switch {
	case err != nil:
		return err
	case end.cause != nil:
		return c.corrupt(s, end)
	case end.next < s.next && !c.l.compaction.loose.Load(): // only a loose log may have a hole between segments
		end.cause = endsEarly(end.next, s.next)
		return c.corrupt(s, end)
	}
	return nil
}

func (c *compactor) corrupt(s *segment, at scanEnd) error {
	return &CorruptError{Dir: c.l.files.dir, Segment: s.base, Position: at.position, Offset: at.next, Cause: at.cause}
}

func (c *compactor) worked(bytes int) error {
	if c.rules.Work == nil {
		return nil
	}
	return c.rules.Work(bytes)
}

// abortedWith returns the aborted transaction that a data batch or marker belongs to.
func (c *compactor) abortedWith(b record.Batch) (a aborted, ok bool) {
	if !b.IsTransactional() {
		return a, false
	}
	of := c.aborted[b.ProducerID()]
	i := sort.Search(len(of), func(i int) bool { return of[i].marker >= b.BaseOffset() })
	if i == len(of) || of[i].First > b.BaseOffset() {
		return a, false
	}
	return of[i], true
}

// compactGroup rewrites the next segments into one, merging while it is small, and swaps it in.
func (c *compactor) compactGroup(ctx context.Context) error {
	if c.segments[0].next <= c.l.LogStart() { // deleted meanwhile, with all before it
		c.segments = c.segments[1:]
		clear(c.begun)
		return nil
	}
	first := c.segments[0]
	segmentBytes := c.l.segmentBytes()
	name := segmentPath(c.l.files.dir, first.base, logSuffix) + ".tmp"
	f, err := c.l.files.fs.Create(name)
	if err != nil {
		return err
	}
	a := newActive(first.base, f, 0)
	c.emptiedLast = c.emptiedLast[:0]
	n := 0 // the segments in a
	var since int64
	for err == nil && n < len(c.segments) {
		s := c.segments[n]
		if n > 0 && !mayMerge(&a, s, segmentBytes) {
			break
		}
		n++
		since, err = c.rewrite(ctx, &a, s, since)
	}
	if err == nil && len(c.emptiedLast) > 0 {
		_, err = c.write(&a, c.emptiedLast, since)
	}
	old := c.segments[:n]
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return c.classifyError(old, errors.Join(err, c.l.files.fs.Remove(name)))
	}
	c.lastSwapped, err = c.l.swap(name, old, &a, c.deletesRemovedTo, c.done.To)
	if errors.Is(err, errTruncated) {
		return c.classifyError(old, err)
	}
	if err != nil {
		return err
	}
	for _, s := range old {
		c.done.Before += s.storedSize()
	}
	c.done.After += a.size
	c.segments = c.segments[n:]
	return nil
}

// mayMerge reports whether the new segment a may take what is kept of s too.
func mayMerge(a *active, s *segment, segmentBytes int64) bool {
	switch {
	case a.size > segmentBytes/2:
		return false // it is no longer small
	case a.size+s.size > math.MaxInt32:
		return false // its index could not hold the positions
	case s.next-a.base > math.MaxInt32:
		return false // its index could not hold the relative offsets
	}
	return true
}

// write appends a batch to a, and returns the distance from the last index entry.
func (c *compactor) write(a *active, b record.Batch, since int64) (int64, error) {
	at := a.size
	since = a.add(b, since, c.l.indexInterval())
	if err := writeBulk(a.log, b, at); err != nil {
		return since, err
	}
	return since, c.worked(len(b))
}

// rewrite appends to a what is kept of a segment. since is the distance from the last index entry.
func (c *compactor) rewrite(ctx context.Context, a *active, s *segment, since int64) (int64, error) {
	var out []byte
	err := c.batches(ctx, s, func(b record.Batch) (err error) {
		if b.IsControl() {
			out, err = c.keepMarker(out[:0], b, a)
		} else {
			out, err = c.keep(out[:0], b)
		}
		if err != nil {
			return err
		}
		c.emptiedLast = c.emptiedLast[:0]
		if len(out) == 0 {
			c.emptiedLast = record.Emptied(c.emptiedLast, b)
			return nil
		}
		since, err = c.write(a, out, since)
		return err
	})
	return since, err
}

// keep appends the retained part of b to out. A batch with no records left is dropped unless it is
// its producer's newest.
func (c *compactor) keep(out []byte, b record.Batch) ([]byte, error) {
	c.restoreEpoch(b)
	if b.IsTransactional() {
		c.begun[b.ProducerID()] = true
	}
	_, isAborted := c.abortedWith(b)
	// A tombstone gets a delete horizon in one compaction, and is removed by a later one.
	horizon, hasHorizon := b.DeleteHorizon()
	tombstonesExpired := hasHorizon && c.rules.Now >= horizon && b.LastOffset() < c.deletesTo
	// Behind the key map, older values of a key stay. Removing their tombstone would expose them.
	inKeyMap := b.LastOffset() < c.done.To
	kept := 0
	keptTombstone := false
	wanted := func(rec *record.Record) bool {
		isTombstone := rec.Value == nil
		switch {
		case isAborted:
			return false
		case inKeyMap && rec.Key == nil:
			return false // as in Kafka, a compacted log keeps no record without a key
		case inKeyMap && c.keys.newer(rec.Key, rec.Offset):
			return false
		case isTombstone && tombstonesExpired:
			c.deletesRemovedTo = max(c.deletesRemovedTo, rec.Offset+1)
			return false
		}
		kept++
		keptTombstone = keptTombstone || (inKeyMap && isTombstone)
		return true
	}
	start := len(out)
	out, err := c.codecs.Filter(out, b, 0, wanted)
	switch {
	case err != nil:
		return out[:start], err
	case kept == 0 && !c.l.newestOfProducer(b):
		return out[:start], nil
	case keptTombstone && !hasHorizon: // start the tombstones' retention period
		out, err = c.codecs.Filter(out[:start], b, c.rules.horizon(), wanted)
		if err != nil {
			return out[:start], err
		}
	case kept == b.Count() && kept > 0:
		return append(out[:start], b...), nil // unchanged
	}
	return out, nil
}

// keepMarker is keep for a control batch. It adds an aborted transaction to a's index only if one
// of its batches was seen.
func (c *compactor) keepMarker(out []byte, b record.Batch, a *active) ([]byte, error) {
	c.restoreEpoch(b)
	if c.begun[b.ProducerID()] { // a consumer may still read a batch of its transaction
		delete(c.begun, b.ProducerID())
		if entry, ok := c.abortedWith(b); ok {
			a.aborted = append(a.aborted, entry)
		}
		return append(out, b...), nil
	}
	horizon, hasHorizon := b.DeleteHorizon()
	switch {
	case b.Count() == 0: // an earlier compaction has emptied it
	case !hasHorizon: // start the marker's retention period
		return c.codecs.Filter(out, b, c.rules.horizon(), func(*record.Record) bool { return true })
	case c.rules.Now < horizon:
		return append(out, b...), nil // a consumer may have read its transaction's records
	case b.LastOffset() >= c.deletesTo:
		return append(out, b...), nil // so may a follower, or this compaction has only just removed them
	default:
		c.deletesRemovedTo = max(c.deletesRemovedTo, b.LastOffset()+1)
	}
	if c.l.newestOfProducer(b) {
		return record.Emptied(out, b), nil
	}
	return out, nil
}

// restoreEpoch resets a batch's leader epoch, which its CRC does not cover, from the epoch cache.
func (c *compactor) restoreEpoch(b record.Batch) {
	if e := epochAt(c.v.epochs, b.BaseOffset()); e >= 0 && e != b.LeaderEpoch() {
		b.Assign(b.BaseOffset(), e)
	}
}

// newestOfProducer reports whether b is needed to rebuild its producer's sequence or epoch.
func (l *Log) newestOfProducer(b record.Batch) bool {
	if b.ProducerID() < 0 {
		return false
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	p := l.producers.byID[b.ProducerID()]
	switch {
	case p == nil:
		return false
	case len(p.batches) == 0:
		return b.IsControl() && b.ProducerEpoch() == p.epoch
	}
	return p.batches[len(p.batches)-1].last == b.LastOffset()
}

func (l *Log) segmentBytes() int64 {
	l.writer.Lock()
	defer l.writer.Unlock()
	return l.writer.cfg.SegmentBytes
}

func (l *Log) indexInterval() int64 {
	l.writer.Lock()
	defer l.writer.Unlock()
	return l.writer.cfg.IndexIntervalBytes
}

// DeletesFrom returns the offset from which the log has every tombstone and marker, and the exact
// start of each leader epoch, which followers need for truncation. Below it, compaction may have
// removed them, here or on the leader that the log was copied from.
func (l *Log) DeletesFrom() id.Offset { return l.compaction.deletes() }

// ReplacedBy returns an offset above every record that superseded another in a compaction, here or
// on the leader. Truncating below it may lose both versions of a key.
func (l *Log) ReplacedBy() id.Offset { return l.compaction.replaced() }

// FilledFrom durably raises DeletesFrom and ReplacedBy to those of the log being replicated.
func (l *Log) FilledFrom(deletesFrom, replacedBy id.Offset) error {
	if deletesFrom <= l.DeletesFrom() && replacedBy <= l.ReplacedBy() {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if _, err := l.writable(); err != nil {
		return err
	}
	return l.compaction.raiseBounds(deletesFrom, replacedBy)
}
