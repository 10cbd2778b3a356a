package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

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
// written before the first hole, and also records the cleaner's progress. A new segment is written
// as a .tmp file and committed by renaming it to <first offset>-<next offset>.swap. The old files
// are then removed and it gets its final name. Open completes an interrupted swap.

const (
	compactedFile = "compacted"
	swapSuffix    = ".swap"
)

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

// compactable lists the sealed segments below an offset up to the first with a timestamp after before; records without one are as old as their file.
func (l *Log) compactable(v *view, upTo id.Offset, before int64) []*segment {
	young := func(s *segment) bool {
		if s.maxTS != record.NoTimestamp || s.next <= l.compaction.cleaned() {
			return s.maxTS > before
		}
		info, err := l.files.fs.Stat(segmentPath(l.files.dir, s.base, logSuffix))
		return err != nil || info.ModTime.UnixMilli() > before
	}
	n := slices.IndexFunc(v.sealed, func(s *segment) bool { return s.next > upTo || before != 0 && young(s) })
	if n < 0 {
		n = len(v.sealed)
	}
	return v.sealed[:n:n]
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
	c := compactor{l: l, v: v, rules: r, codecs: codecs, segments: l.compactable(v, r.UpTo, r.WrittenBefore),
		aborted: map[int64][]aborted{}, begun: map[int64]bool{}}
	c.done.From = max(l.compaction.cleaned(), v.start)
	c.done.To = c.done.From
	c.deletesTo = min(r.DeletesTo, c.done.From)
	if n := len(c.segments); v.closed || n == 0 || c.segments[n-1].next <= c.done.From {
		return c.done, nil
	}
	entries, err := l.abortedBetween(c.segments[0].base, c.segments[len(c.segments)-1].next)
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
	if err != nil && !errors.Is(err, errTruncated) {
		return c.done, err
	}
	defer l.lockToCommitCompaction()()
	now, closed := l.writable()
	if closed != nil {
		return c.done, closed
	}
	if err != nil || c.last != nil && c.last.next > now.start && !slices.Contains(now.sealed, c.last) {
		c.done.To = c.done.From
		return c.done, nil
	}
	return c.done, l.compaction.noteCompacted(c.done.To, l.DeletesFrom())
}

// errTruncated means that input segments disappeared although the log start has not passed them.
var errTruncated = errors.New("log was truncated during compaction")

type compactor struct {
	l        *Log
	v        *view
	rules    CompactRules
	codecs   *record.Codecs
	keys     *keyMap
	segments []*segment          // still to be rewritten
	aborted  map[int64][]aborted // transactions, by producer and marker
	begun    map[int64]bool      // producers with a transactional batch whose marker is still ahead
	end      []byte              // the last batch of the new segment without its records, if it was left out
	last     *segment            // most recently swapped in
	// deletesTo is the offset below which tombstones and markers may be removed. An earlier
	// compaction removed the records they refer to, so a consumer that starts now does not need
	// them.
	deletesTo id.Offset
	dropped   id.Offset // offset after the last tombstone or marker removed
	done      Compacted
}

// classifyError interprets an error on segments that may have been removed concurrently: nil if the
// log start has passed the first, errTruncated if any is otherwise gone, and else err.
func (c *compactor) classifyError(of []*segment, err error) error {
	v := c.l.viewAfterRenames()
	switch {
	case err == nil || !v.closed && !slices.ContainsFunc(of, func(s *segment) bool { return !slices.Contains(v.sealed, s) }):
		return err
	case of[0].next <= v.start:
		return nil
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
		err := c.batches(ctx, s, func(b record.Batch) error {
			if _, aborted := c.abortedWith(b); aborted || b.LastOffset() < c.done.From || b.IsControl() {
				return nil
			}
			if !c.keys.fits(b.Count()) {
				if c.done.To > c.done.From {
					return errStop
				}
				c.keys = newKeyMap(b.Count(), math.MaxInt64) // exceed the limit for one batch, to make progress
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
		})
		if errors.Is(err, errStop) {
			c.segments = c.segments[:i+1]
			return nil
		}
		if err := c.classifyError(c.segments[i:i+1], err); err != nil {
			return err
		}
		c.done.To = s.next
	}
	return nil
}

// batches calls fn for each batch of a segment.
func (c *compactor) batches(ctx context.Context, s *segment, fn func(record.Batch) error) error {
	expected := s.base
	end, err := scan(s.log, 0, s.size, s.base, true, func(b record.Batch, pos int64) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if b.LastOffset() >= s.next {
			return &CorruptError{Dir: c.l.files.dir, Segment: s.base, Position: pos, Offset: expected, Cause: overlapsNext(b, s.next)}
		}
		expected = b.LastOffset() + 1
		if err := c.worked(len(b)); err != nil {
			return err
		}
		return fn(b)
	})
	if err == nil && end.cause == nil && end.next < s.next && !c.l.compaction.loose.Load() {
		end.cause = endsEarly(end.next, s.next)
	}
	if err == nil && end.cause != nil {
		err = &CorruptError{Dir: c.l.files.dir, Segment: s.base, Position: end.position, Offset: end.next, Cause: end.cause}
	}
	return err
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
	first, limit := c.segments[0], c.l.segmentBytes()
	name := segmentPath(c.l.files.dir, first.base, logSuffix) + ".tmp"
	f, err := c.l.files.fs.Create(name)
	if err != nil {
		return err
	}
	a := newActive(first.base, f, 0)
	c.end = c.end[:0]
	n, since := 0, int64(0)
	for err == nil && n < len(c.segments) {
		s := c.segments[n]
		if n > 0 && (a.size > limit/2 || a.size+s.size > math.MaxInt32 || s.next-first.base > math.MaxInt32) {
			break
		}
		n++
		since, err = c.rewrite(ctx, &a, s, since)
	}
	if err == nil && len(c.end) > 0 {
		_, err = c.write(&a, c.end, since)
	}
	old := c.segments[:n]
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return c.classifyError(old, errors.Join(err, c.l.files.fs.Remove(name)))
	}
	if c.last, err = c.l.swap(name, old, &a, c.dropped, c.done.To); errors.Is(err, errTruncated) {
		return c.classifyError(old, err)
	} else if err != nil {
		return err
	}
	for _, s := range old {
		c.done.Before += s.storedSize()
	}
	c.done.After += a.size
	c.segments = c.segments[n:]
	return nil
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
		if c.end = c.end[:0]; len(out) == 0 {
			c.end = record.Emptied(c.end, b)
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
	_, aborted := c.abortedWith(b)
	horizon, set := b.DeleteHorizon()
	// The key map ends at done.To. Removing a later tombstone would expose older values.
	gathered := b.LastOffset() < c.done.To
	kept, deletes := 0, false
	expired := set && c.rules.Now >= horizon && b.LastOffset() < c.deletesTo
	wanted := func(rec *record.Record) bool {
		if aborted || gathered && (rec.Key == nil || c.keys.newer(rec.Key, rec.Offset)) {
			return false
		}
		if rec.Value == nil && expired {
			c.dropped = max(c.dropped, rec.Offset+1)
			return false
		}
		kept++
		deletes = deletes || gathered && rec.Value == nil
		return true
	}
	start := len(out)
	out, err := c.codecs.Filter(out, b, 0, wanted)
	switch {
	case err != nil:
		return out[:start], err
	case kept == 0 && !c.l.newestOfProducer(b):
		return out[:start], nil
	case deletes && !set: // start the tombstones' retention period
		kept = 0
		if out, err = c.codecs.Filter(out[:start], b, c.rules.horizon(), wanted); err != nil {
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
	if c.begun[b.ProducerID()] {
		delete(c.begun, b.ProducerID())
		if entry, ok := c.abortedWith(b); ok {
			a.aborted = append(a.aborted, entry)
		}
		return append(out, b...), nil
	}
	horizon, set := b.DeleteHorizon()
	switch {
	case b.Count() > 0 && !set: // start the marker's retention period
		return c.codecs.Filter(out, b, c.rules.horizon(), func(*record.Record) bool { return true })
	case b.Count() > 0 && (c.rules.Now < horizon || b.LastOffset() >= c.deletesTo):
		return append(out, b...), nil
	}
	if b.Count() > 0 {
		c.dropped = max(c.dropped, b.LastOffset()+1)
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

// notCompacted, as replacedBy, says that a new segment has no holes that the old one lacked.
const notCompacted id.Offset = -1

// swap replaces the old segments with the compacted file called name, first raising DeletesFrom to
// dropped and ReplacedBy to replacedBy. It returns errTruncated if they are no longer in the log.
func (l *Log) swap(name string, old []*segment, a *active, dropped, replacedBy id.Offset) (*segment, error) {
	compacted, err := l.publishSwap(name, old, a, dropped, replacedBy)
	if err != nil {
		return nil, err
	}
	for _, s := range old { // closing a removed file frees its blocks, which appends must not wait for
		err = errors.Join(err, s.log.Close())
	}
	return compacted, err
}

// CommitsCompaction reports whether an append would wait for a compaction, which may take a dozen syncs.
func (l *Log) CommitsCompaction() bool { return l.committingCompaction.Load() }

func (l *Log) lockToCommitCompaction() (unlock func()) {
	l.writer.Lock()
	l.committingCompaction.Store(true)
	return func() {
		l.committingCompaction.Store(false)
		l.writer.Unlock()
	}
}

// publishSwap is swap, but leaves the files of the old segments open.
func (l *Log) publishSwap(name string, old []*segment, a *active, dropped, replacedBy id.Offset) (*segment, error) {
	defer l.lockToCommitCompaction()()
	v, err := l.writable()
	if err != nil {
		return nil, errors.Join(err, l.files.fs.Remove(name))
	}
	i := slices.Index(v.sealed, old[0])
	if i < 0 || len(v.sealed) < i+len(old) || !slices.Equal(v.sealed[i:i+len(old)], old) {
		return nil, errors.Join(errTruncated, l.files.fs.Remove(name))
	}
	if firstHole := !l.compaction.holes.Load() && replacedBy != notCompacted; firstHole || dropped > l.DeletesFrom() || replacedBy > l.ReplacedBy() {
		if err := l.compaction.noteReplaced(l.compaction.cleaned(), max(dropped, l.DeletesFrom()), max(replacedBy, l.ReplacedBy())); err != nil {
			return nil, errors.Join(err, l.files.fs.Remove(name))
		}
	}
	next := old[len(old)-1].next
	ready := swapPath(l.files.dir, a.base, next)
	//plant:swap-order for _, s := range old { _ = removeFiles(l.files.fs, l.files.dir, s.base, logSuffix) }
	if err := l.files.fs.Rename(name, ready); err != nil {
		return nil, err
	}
	// Readers open files by name and must not see the new content through the old view.
	l.replacing.Lock()
	defer l.replacing.Unlock()
	if err := l.files.finishSwap(ready, a.base, next); err != nil {
		return nil, l.durability.fail("swap in a compacted segment", err)
	}
	f, err := l.files.fs.OpenRW(segmentPath(l.files.dir, a.base, logSuffix))
	if err == nil {
		a.log = f
		err = a.writeIndexes(l.files.fs, l.files.dir)
	}
	if err == nil && l.producers.txnIndexed {
		err = writeAborted(l.files.fs, l.files.dir, a.base, a.aborted)
	}
	if err != nil {
		return nil, l.durability.fail("swap in a compacted segment", err)
	}
	changed, compacted := *v, a.seal(next)
	changed.gen++
	changed.sealed = slices.Concat(v.sealed[:i], []*segment{compacted}, v.sealed[i+len(old):])
	l.publish(&changed)
	return compacted, nil
}

func swapPath(dir string, base, next id.Offset) string {
	return filepath.Join(dir, fmt.Sprintf("%020d-%020d%s", int64(base), int64(next), swapSuffix))
}

func parseSwapName(name string) (base, next id.Offset, ok bool) {
	rest, ok := strings.CutSuffix(name, swapSuffix)
	from, to, _ := strings.Cut(rest, "-")
	b, err1 := strconv.ParseInt(from, 10, 64)
	n, err2 := strconv.ParseInt(to, 10, 64)
	return id.Offset(b), id.Offset(n), ok && err1 == nil && err2 == nil
}

// finishSwap removes the segments that the .swap file ready replaces, and renames it to .log. Each
// step is idempotent and durable before the next. The rename becomes durable with the next
// directory sync; until then Open may have to repeat it.
func (d logFiles) finishSwap(ready string, base, next id.Offset) error {
	//plant:swap-unsynced skip
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	names, err := d.fs.ReadDir(d.dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		if at, ok := parseSegmentName(n, logSuffix); ok && at >= base && at < next {
			if err := removeFiles(d.fs, d.dir, at, logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix); err != nil {
				return err
			}
		}
		if at, ok := parseSegmentName(n, positionMapSuffix); ok && at >= base && at < next { // a crash may have left it without its segment
			err := removeFiles(d.fs, d.dir, at, positionMapSuffix)
			if err != nil {
				return err
			}
		}
	}
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	return d.fs.Rename(ready, segmentPath(d.dir, base, logSuffix))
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
	return l.compaction.noteReplaced(l.compaction.cleaned(), max(deletesFrom, l.DeletesFrom()), max(replacedBy, l.ReplacedBy()))
}
