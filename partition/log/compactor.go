package log

import (
	"context"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// errTruncated means that input segments disappeared although the log start has not passed them.
var errTruncated = errors.New("log was truncated during compaction")

// compactor runs one compaction (compact.go), as Kafka's Cleaner does. It only reads the log's state.
//
// The first pass, buildKeyMap, records the newest offset of each key in the dirty range [done.From, done.To).
// The second, compactGroup, rewrites the segments from the log start up to there, without the superseded
// records. Retention or a truncation may remove those segments at any time; classifyError tells that from a
// real error.
type compactor struct {
	cleaner   *Cleaner
	files     logFiles
	state     *compactionState
	v         *version // at the beginning
	rules     CompactRules
	codecs    *record.Codecs
	keys      *keyMap
	remaining []*segment          // still to be rewritten
	aborted   map[int64][]aborted // transactions, by producer and marker
	begun     map[int64]bool      // producers with a transactional batch whose marker is still ahead
	// emptiedLast is the latest batch without its records, if it was left out. It ends the new segment.
	emptiedLast []byte
	lastSwapped *segment // the latest new segment, or nil
	// deletesTo is the offset below which tombstones and markers may be removed. An earlier
	// compaction removed the records they refer to, so a consumer that starts now does not need
	// them.
	deletesTo id.Offset
	// deletesRemovedTo is the offset after the last tombstone or marker that was removed.
	deletesRemovedTo id.Offset
	done             Compacted // its To is also where the key map ends
}

func newCompactor(cleaner *Cleaner, v *version, r CompactRules) *compactor {
	state := cleaner.compaction
	from := max(state.cleaned(), v.start)
	return &compactor{
		cleaner: cleaner, files: state.logFiles, state: state, v: v, rules: r,
		remaining: state.compactable(v, r.UpTo, r.WrittenBefore),
		aborted:   map[int64][]aborted{},
		begun:     map[int64]bool{},
		deletesTo: min(r.DeletesTo, from),
		done:      Compacted{From: from, To: from},
	}
}

func (c *compactor) hasDirtySegment() bool {
	n := len(c.remaining)
	return n > 0 && c.remaining[n-1].next > c.done.From
}

// run makes both passes. There must be a dirty segment.
func (c *compactor) run(ctx context.Context) error {
	c.codecs = compactionCodecs.Get().(*record.Codecs)
	defer compactionCodecs.Put(c.codecs)
	entries, err := c.cleaner.segments.abortedBetween(c.remaining[0].base, c.remaining[len(c.remaining)-1].next)
	if err != nil {
		return err
	}
	for _, a := range entries {
		c.aborted[a.ProducerID] = append(c.aborted[a.ProducerID], a)
	}
	err = c.buildKeyMap(ctx)
	for err == nil && len(c.remaining) > 0 {
		err = c.compactGroup(ctx)
	}
	return err
}

// truncatedSinceLastSwap reports whether the segment that was swapped in last has left v, other than by retention.
func (c *compactor) truncatedSinceLastSwap(v *version) bool {
	switch {
	case c.lastSwapped == nil:
		return false
	case c.lastSwapped.next <= v.start:
		return false // the log start offset has passed it
	}
	return !slices.Contains(v.sealed, c.lastSwapped)
}

// classifyError interprets an error on segments that may have been removed concurrently: nil if the
// log start has passed the first, errTruncated if any is otherwise gone, and else err.
func (c *compactor) classifyError(of []*segment, err error) error {
	v := c.cleaner.segments.versionAfterRenames()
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
	for _, s := range c.remaining {
		if s.next > c.done.From {
			records += int(min(s.next-s.base, math.MaxInt32)) // at most
		}
	}
	c.keys = newKeyMap(records, c.rules.MemoryBytes)
	for i, s := range c.remaining {
		if s.next <= c.done.From {
			continue
		}
		err := c.batches(ctx, s, c.addKeys)
		if errors.Is(err, errStop) { // the map is full, so later segments wait for the next compaction
			c.remaining = c.remaining[:i+1]
			return nil
		}
		err = c.classifyError(c.remaining[i:i+1], err)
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
	case end.next < s.next && !c.state.loose.Load(): // only a loose log may have a hole between segments
		end.cause = endsEarly(end.next, s.next)
		return c.corrupt(s, end)
	}
	return nil
}

func (c *compactor) corrupt(s *segment, at scanEnd) error {
	return &CorruptError{Dir: c.files.dir, Segment: s.base, Position: at.position, Offset: at.next, Cause: at.cause}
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
	if c.remaining[0].next <= c.cleaner.segments.current.Load().start { // deleted meanwhile, with all before it
		c.remaining = c.remaining[1:]
		clear(c.begun)
		return nil
	}
	first := c.remaining[0]
	segmentBytes := c.cleaner.segments.config().SegmentBytes
	name := segmentPath(c.files.dir, first.base, logSuffix) + ".tmp"
	f, err := c.files.fs.Create(name)
	if err != nil {
		return err
	}
	a := newActive(first.base, f, 0)
	c.emptiedLast = c.emptiedLast[:0]
	n := 0 // the segments in a
	var since int64
	for err == nil && n < len(c.remaining) {
		s := c.remaining[n]
		if n > 0 && !mayMerge(&a, s, segmentBytes) {
			break
		}
		n++
		since, err = c.rewrite(ctx, &a, s, since)
	}
	if err == nil && len(c.emptiedLast) > 0 {
		_, err = c.write(&a, c.emptiedLast, since)
	}
	old := c.remaining[:n]
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return c.classifyError(old, errors.Join(err, c.files.fs.Remove(name)))
	}
	c.lastSwapped, err = c.cleaner.swapper.swap(&segmentSwap{
		files: c.files, temp: name, replacement: &a, old: old,
		deletesFrom: c.deletesRemovedTo, replacedBy: c.done.To,
	})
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
	c.remaining = c.remaining[n:]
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
	since = a.add(b, since, c.cleaner.segments.config().IndexIntervalBytes)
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
	// This sets kept and keptTombstone through wanted. The 0 leaves the delete horizon as it is.
	out, err := c.codecs.Filter(out, b, 0, wanted)
	switch {
	case err != nil && b.LastOffset() < c.v.start:
		return append(out[:start], b...), nil // it is deleted, so it need not be readable
	case err != nil:
		return out[:start], err
	case kept == 0 && !c.cleaner.newestOfProducer(b):
		return out[:start], nil
	case keptTombstone && !hasHorizon: // start the tombstones' retention period
		out, err = c.codecs.Filter(out[:start], b, c.rules.horizon(), wanted)
		if err != nil {
			return out[:start], err
		}
	}
	return out, nil
}

// keepMarker is keep for a control batch. It adds an aborted transaction to a's index only if one
// of its batches was seen. An expired marker that preserves its producer's epoch or the end of a segment is emptied:
// it keeps its offset, but not its record. Some consumers fail on such a marker.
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
	if c.cleaner.newestOfProducer(b) {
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
