package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Recovery is what Open found.
type Recovery struct {
	// Clean means that the log was closed cleanly and needed no scan.
	Clean bool
	// ScannedBytes were read and checked.
	ScannedBytes int64
	// RebuiltIndexes counts the segments whose index files were missing or damaged.
	RebuiltIndexes int
	// CutBytes were truncated from the newest segment at offset CutAt because of CutCause. This is
	// normal after a crash, which may tear unsynced writes.
	CutBytes int64
	CutAt    id.Offset
	CutCause error
	// Rot means that the bad batch had been synced or is followed by a valid one, which indicates
	// disk corruption. The truncated bytes are saved in a .damaged file.
	Rot bool
	// LostBelow, unless 0, means that synced records between the log end and this offset are lost.
	LostBelow id.Offset
	// Damaged lists corruption in sealed segments and markers, and any that this or an earlier run skipped
	// while it rebuilt the log's state. It is left for the caller to repair.
	Damaged []*CorruptError
}

// Open opens or creates a log. After a crash it truncates a torn tail and rebuilds indexes, epochs
// and producer state. All remaining records are then durable. now, in milliseconds, becomes the
// last-seen time of the producers found by the scan. The caller must ensure that only one process
// opens the directory.
//
// Errors: ErrTopicMismatch, ErrLegacyFormat, an invalid Config, I/O errors.
func Open(fsys vfs.FS, dir string, cfg Config, now int64) (*Log, Recovery, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, Recovery{}, fmt.Errorf("open log %s: %w", dir, err)
	}
	o := opener{l: unopened(fsys, dir), now: now, lost: -1}
	o.l.writer.cfg = cfg
	o.l.logger = cfg.Logger
	if err := o.open(); err != nil {
		o.l.countSmall(nil)
		for _, f := range o.files {
			err = errors.Join(err, f.Close())
		}
		if errors.Is(err, errSplit) { // this ends, because each split shortens the newest segment
			return Open(fsys, dir, cfg, now)
		}
		return nil, Recovery{}, fmt.Errorf("open log %s: %w", dir, err)
	}
	o.l.countSmall(o.l.view.Load().sealed)
	o.reportSkipped()
	o.log()
	return o.l, o.report, nil
}

// opener holds the state of one Open.
type opener struct {
	l      *Log
	now    int64
	files  []vfs.File
	cp     checkpoint
	known  bool      // the log start is known from the checkpoint or the caller
	lost   id.Offset // base of the empty placeholder for lost segments, or -1
	report Recovery
	v      view
	// scanned holds the epochs found by scanning from offset scannedFrom.
	scanned     epochScan
	scannedFrom id.Offset
	// producers follows the same scan, and is nil without one. rollSnapshots has its snapshots if they are valid.
	producers     *producerScan
	rollSnapshots map[id.Offset][]byte
	// skippedFiles are the skips that earlier runs have recorded.
	skippedFiles []skippedBatches
	// sawDurableEnd means that the last scan found a batch that ends at Config.DurableTo.
	sawDurableEnd bool
	// epochsOnDisk is what the file says; nil if there is none that can be read.
	epochsOnDisk  []EpochStart
	epochsCorrupt bool
	// mustRewrite makes the next scan, that of the newest segment, rewrite the bytes that are not
	// known to be durable. rewritten says that there were some.
	mustRewrite, rewritten bool
}

func (o *opener) open() (err error) {
	l := o.l
	durable := l.writer.cfg.DurableTo
	if err := vfs.EnsureDir(l.files.fs, l.files.dir); err != nil {
		return err
	}
	var known bool
	if o.cp, known, err = readCheckpoint(l.files.fs, l.files.dir); err != nil {
		return err
	}
	o.cp.start = max(o.cp.start, l.writer.cfg.StartsAt)
	o.known = known || durable > 0
	if !o.known && !o.isOwnFirstSegment() { // Kafka may have written this directory
		if err := rejectLegacySegments(l.files.fs, l.files.dir); err != nil {
			return err
		}
	}
	if err := checkTopic(l.files.fs, l.files.dir, l.writer.cfg.TopicID); err != nil {
		return err
	}
	bases, err := o.segments()
	if err != nil {
		return err
	}
	o.scannedFrom = All
	for i, base := range bases[:max(0, len(bases)-1)] {
		err := o.openSealed(base, bases[i+1])
		err = o.restoreLostMap(base, bases[i+1], err)
		if err != nil {
			return err
		}
	}
	if len(bases) > 0 {
		err = o.openNewest(bases[len(bases)-1])
	} else {
		err = o.create(o.cp.start)
	}
	if err != nil {
		return err
	}
	if err := o.resolveStart(); err != nil {
		return err
	}
	if err := l.compaction.clampCleaned(o.v.end); err != nil {
		return err
	}
	if err := o.loadSkipped(); err != nil {
		return err
	}
	if err := o.loadEpochs(); err != nil {
		return err
	}
	for _, s := range o.v.sealed {
		s.verified = verifiedFrom(s.size)
	}
	o.v.active.boundIndexes()
	o.v.active.verified = verifiedFrom(o.v.active.size)
	l.learnTail(&o.v)
	l.view.Store(&o.v)
	l.durability.setEnd(o.v.end)
	l.recovery.setPoint(o.v.end)
	asOf, found, err := o.recoverProducers()
	if err != nil {
		return err
	}
	if err := l.loadAborted(&o.v, asOf, found); err != nil {
		return err
	}
	if err := o.snapshotRolls(); err != nil {
		return err
	}
	shorter := durable > o.v.end // records were lost: invalidate barnabas.closed before the log regrows
	if !shorter && o.report.Clean && asOf == o.v.end {
		l.writer.settled = true
		return nil
	}
	sum := o.cp.epochs
	stale := false // the checkpoint has the checksum of another file of epochs
	if o.epochFileOutdated() {
		stale, sum = o.cp.epochs != 0, o.v.rebuildableEpochsSum()
		if err := ignoreDiskFull(l.files.writeEpochs(o.v.epochs)); err != nil {
			return err
		}
	}
	if !shorter && !known && o.v.end == 0 && len(o.v.epochs) == 0 && len(l.producers.byID) == 0 {
		// A never-used log needs no checkpoint, since a missing one reads as zeros. This matters
		// when thousands of partitions are created at once.
		l.writer.settled, o.report.Clean = true, len(bases) > 0
		return nil
	}
	lessThanClosed := o.report.CutBytes > 0 && l.writer.cfg.DurableTo == 0 // barnabas.closed may be stale
	if !shorter && !stale && !lessThanClosed && o.report.ScannedBytes < cheapScan && o.v.start == o.cp.start && o.v.end >= o.cp.recovery {
		return nil // rescanning is cheaper than a checkpoint
	}
	return ignoreDiskFull(l.recovery.writeCheckpoint(checkpoint{start: o.v.start, recovery: o.v.end, epochs: sum}))
}

// epochFileOutdated reports whether Open must rewrite the epoch file. As in a running log, the file may lack the epochs that begin in the
// active segment: every recovery scans that segment, and a roll or Close writes them.
func (o *opener) epochFileOutdated() bool {
	epochs, stored := o.v.epochs, len(o.epochsOnDisk)
	if o.epochsCorrupt || stored >= len(epochs) {
		return !slices.Equal(epochs, o.epochsOnDisk)
	}
	return !slices.Equal(epochs[:stored], o.epochsOnDisk) || epochs[stored].Start < o.v.active.base
}

// cheapScan is how many bytes are scanned in the time that a checkpoint takes to be written.
const cheapScan = 1 << 20

// ignoreDiskFull drops ENOSPC from a write that is only an optimization. A log must open on a full
// disk, so that retention can free space.
func ignoreDiskFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return err
}

// create makes the first segment of an empty log: a new one, or one whose TruncateFullyAndStartAt was interrupted.
func (o *opener) create(base id.Offset) error {
	if err := o.l.producers.clearHistory(); err != nil {
		return err
	}
	a, err := createSegment(o.l.files.fs, o.l.files.dir, base, o.now)
	if err != nil {
		return err
	}
	o.files = append(o.files, a.log)
	o.v.active, o.v.end = a, base
	return nil
}

// segments returns the base offsets of the live segments in order. It removes segments below the
// log start and orphaned indexes, left by an interrupted SetLogStart or truncation.
func (o *opener) segments() ([]id.Offset, error) {
	l := o.l
	if err := l.compaction.load(); err != nil {
		return nil, err
	}
	names, err := l.files.fs.ReadDir(l.files.dir)
	for _, name := range names {
		if base, next, ok := parseSwapName(name); ok && err == nil { // a compaction was interrupted
			if err = l.files.finishSwap(filepath.Join(l.files.dir, name), base, next); err == nil {
				names, err = l.files.fs.ReadDir(l.files.dir)
			}
		}
	}
	if err == nil {
		err = o.recoverMarks(names)
	}
	if err != nil {
		return nil, err
	}
	var bases []id.Offset
	have := map[id.Offset]bool{}
	for _, name := range names {
		if base, ok := parseSegmentName(name, logSuffix); ok {
			bases = append(bases, base)
			have[base] = true
		}
		if s, ok := parseSkippedName(name); ok {
			o.skippedFiles = append(o.skippedFiles, s)
		}
	}
	for len(bases) > 1 && bases[1] <= o.cp.start {
		if err := removeFiles(l.files.fs, l.files.dir, bases[0], logSuffix); err != nil {
			return nil, err
		}
		delete(have, bases[0])
		bases = bases[1:]
	}
	if o.known && len(bases) > 0 && bases[0] > o.cp.start {
		// The oldest segments are lost. Add a placeholder: advancing the log start would make
		// followers delete their copies.
		f, err := l.files.fs.Create(segmentPath(l.files.dir, o.cp.start, logSuffix))
		if err == nil {
			err = f.Close()
		}
		if err != nil {
			return nil, err
		}
		o.lost, have[o.cp.start] = o.cp.start, true
		bases = slices.Insert(bases, 0, o.cp.start)
	}
	for _, name := range names {
		for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix, positionMapSuffix} {
			base, ok := parseSegmentName(name, suffix)
			switch {
			case !ok:
			case have[base]:
				l.producers.noteTransactional(suffix == txnIndexSuffix) // even if the transactions were cut off: the file is still there
			default:
				if err := removeFiles(l.files.fs, l.files.dir, base, suffix); err != nil {
					return nil, err
				}
			}
		}
		if isLeftover(name) {
			if err := l.files.fs.Remove(filepath.Join(l.files.dir, name)); err != nil && !errors.Is(err, vfs.ErrNotExist) {
				return nil, err
			}
		}
	}
	return bases, nil
}

// isLeftover says that a file is no part of the log, and may be removed at any time.
func isLeftover(name string) bool {
	return strings.HasSuffix(name, ".tmp") && !strings.HasSuffix(name, startSuffix) || strings.HasSuffix(name, deletedSuffix)
}

func (o *opener) openFile(base id.Offset) (vfs.File, int64, error) {
	f, err := o.l.files.openSegment(base)
	if err != nil {
		return nil, 0, err
	}
	o.files = append(o.files, f)
	size, err := f.Size()
	return f, size, err
}

func (o *opener) damaged(base id.Offset, end scanEnd) {
	o.report.Damaged = append(o.report.Damaged,
		&CorruptError{Dir: o.l.files.dir, Segment: base, Position: end.position, Offset: end.next, Cause: end.cause})
}

// openSealed opens a sealed segment. It was durable before its successor existed, so any defect is
// corruption, not a torn write. Trailing garbage is truncated; other defects are only reported.
func (o *opener) openSealed(base, next id.Offset) error {
	l := o.l
	f, size, err := o.openFile(base)
	if err != nil {
		return err
	}
	a := newActive(base, f, o.now)
	trusted := false
	if next <= o.cp.recovery {
		var end scanEnd
		if end, trusted, err = o.loadIndexed(&a, size); err != nil {
			return err
		}
		trusted = trusted && end.cause == nil && (end.next == next || l.compaction.loose.Load() && end.next <= next && base != o.lost)
	} else if err := l.files.persistTxnIndex(base); err != nil {
		return err
	}
	if !trusted {
		end, err := o.scan(&a, size, next > o.cp.recovery)
		if err != nil {
			return err
		}
		if end.next > next || end.cause == nil && end.next < next && (!l.compaction.loose.Load() || base == o.lost) {
			end.cause = endsEarly(end.next, next)
		}
		if end.cause != nil && end.next < next {
			err = o.indexPastCorruption(&a, size, end, next)
			if err != nil {
				return err
			}
		}
		if end.next > next { // which of its batches are wrong is not known
			end.position, end.next = 0, base
		}
		switch {
		case end.cause != nil && end.next == next: // complete, but with trailing garbage
			if a.log, err = o.unshare(base, f); err != nil {
				return err
			}
			if err := errors.Join(a.log.Truncate(end.position), a.log.Sync()); err != nil {
				return err
			}
			size = end.position
		case end.cause != nil:
			o.damaged(base, end)
		}
		err = a.writeIndexes(l.files.fs, l.files.dir)
		if err != nil && ignoreDiskFull(err) == nil { // partial indexes would mislead
			err = removeFiles(l.files.fs, l.files.dir, base, indexSuffix, timeIndexSuffix)
		}
		if err != nil {
			return err
		}
		o.report.RebuiltIndexes++
	}
	a.size = size
	o.v.sealed = append(o.v.sealed, a.seal(next))
	return nil
}

// indexPastCorruption continues the scan of a sealed segment that has stopped at bad. Otherwise its valid batches
// behind bad would be unreadable, and retention and the epochs would not account for them.
func (o *opener) indexPastCorruption(a *active, size int64, bad scanEnd, next id.Offset) error {
	l := o.l
	r := l.reader(&view{active: active{base: a.base, log: a.log, size: size}, end: next}, 0)
	interval := l.writer.cfg.IndexIntervalBytes
	var since int64
	add := func(b record.Batch, position int64) {
		if position != a.size {
			since = math.MaxInt32 + 1 // exceeds every interval: reads pass corruption only by an index entry
		}
		a.size = position
		since = a.add(b, since, interval)
		if next > o.cp.recovery {
			o.scanned.add(b)
		}
	}
	callerReportsFirst := func(scanEnd, id.Offset) error { return nil }
	return r.walkPastCorruption(bad, All, add, callerReportsFirst)
}

// loadIndexed fills a from the index files and walks the headers behind the last entry. ok is false if the files cannot be used.
func (o *opener) loadIndexed(a *active, size int64) (end scanEnd, ok bool, err error) {
	l := o.l
	end.next = a.base
	a.index, a.times, err = loadIndexes(l.files.fs, l.files.dir, a.base, size)
	if errors.Is(err, errBadIndex) || errors.Is(err, vfs.ErrNotExist) {
		return end, false, nil
	}
	if err != nil {
		return end, false, err
	}
	if n := len(a.times); n > 0 {
		a.maxTimestamp = maxTimestamp{a.times[n-1].timestamp, a.base + id.Offset(a.times[n-1].offset)}
	}
	first := true
	// Retention relies on the largest timestamp, and the time index has no checksum. Verify that
	// the indexed batch has it and that no batch visited has a later one.
	proven, later := len(a.times) == 0, false
	checkTime := func(b record.Batch) {
		later = later || b.MaxTimestamp() > a.maxTS
		proven = proven || b.MaxTimestamp() == a.maxTS && b.BaseOffset() <= a.maxTSOffset && b.LastOffset() >= a.maxTSOffset
	}
	_, _, _, err = seek(a.log, 0, size, func(b record.Batch) bool {
		checkTime(b)
		a.firstTS = b.MaxTimestamp()
		first = false
		return true
	})
	if err == nil && !first {
		from := int64(0)
		if n := len(a.index); n > 0 {
			from = int64(a.index[n-1].position)
		}
		l.writer.bytesSince = 0
		end.position, _, _, err = seek(a.log, from, size, func(b record.Batch) bool {
			checkTime(b)
			end.next = b.LastOffset() + 1
			return false
		})
		l.writer.bytesSince = end.position - from
	}
	if err == nil && !proven {
		_, _, _, err = seek(a.log, int64(floorEntry(a.index, int64(a.maxTSOffset-a.base)).position), size, func(b record.Batch) bool {
			checkTime(b)
			return b.LastOffset() >= a.maxTSOffset
		})
	}
	if errors.Is(err, record.ErrCorrupt) {
		end.cause, err = err, nil
	}
	a.size = size
	return end, proven && !later, err
}

// scan validates a segment and rebuilds its indexes in memory. Set epochs if all later segments are
// scanned too; the epochs found then override the epoch file.
func (o *opener) scan(a *active, size int64, epochs bool) (scanEnd, error) {
	l := o.l
	*a = newActive(a.base, a.log, o.now)
	since := int64(0)
	if epochs {
		o.scannedFrom = min(o.scannedFrom, a.base)
		err := o.scanProducersFrom(a.base)
		if err != nil {
			return scanEnd{}, err
		}
	}
	add := func(b record.Batch) {
		if cause := badMarker(b); cause != nil {
			o.damaged(a.base, scanEnd{a.size, b.BaseOffset(), cause})
		}
		since = a.add(b, since, l.writer.cfg.IndexIntervalBytes)
		if epochs {
			o.scanned.add(b)
			o.producers.add(b, o.now)
		}
	}
	before := o.scanned.clone()
	from, next, err := l.walkDurable(a.log, 0, size, a.base, add)
	o.sawDurableEnd = err == nil && next == l.writer.cfg.DurableTo
	file := a.log
	if o.mustRewrite && (err == nil || errors.Is(err, record.ErrCorrupt)) {
		o.mustRewrite, o.rewritten = false, from < size
		file = &rewritingFile{File: a.log, done: from, size: size} // what the scan does not reach is truncated
	}
	if errors.Is(err, record.ErrCorrupt) {
		*a, o.scanned, since = newActive(a.base, a.log, o.now), before, 0
		from, next, err = 0, a.base, nil
	}
	if err != nil {
		return scanEnd{}, err
	}
	end, err := scan(file, from, size, next, l.compaction.holes.Load(), func(b record.Batch, _ int64) error { add(b); return nil })
	l.writer.bytesSince = since
	o.report.ScannedBytes += end.position - from
	if err == nil && end.cause != nil {
		err = rejectLegacyAt(a.log, end.position, size)
	}
	return end, err
}

// badMarker checks the CRC of a control batch during a header walk. This cannot be deferred to a
// read, because the marker decides the outcome of earlier records.
func badMarker(header record.Batch) error {
	if !header.IsControl() {
		return nil
	}
	b, _, err := record.Next(header) // seek gives all of a marker
	if err != nil {
		return err
	}
	return b.Check()
}

// walkDurable passes add the headers below Config.DurableTo, starting at position at and offset
// next. It returns where the possibly torn remainder begins. As in sealed segments, CRCs are
// checked on read.
func (l *Log) walkDurable(f vfs.File, at, size int64, next id.Offset, add func(record.Batch)) (int64, id.Offset, error) {
	if l.writer.cfg.DurableTo <= next {
		return at, next, nil
	}
	var wrong error
	var lastSize int64
	var lastBase id.Offset
	at, _, _, err := seek(f, at, size, func(b record.Batch) bool {
		if wrong = follows(b, next, l.compaction.holes.Load()); wrong != nil || b.LastOffset() >= l.writer.cfg.DurableTo {
			return true
		}
		add(b)
		lastSize, _, _ = record.Peek(b)
		lastBase = b.BaseOffset()
		next = b.LastOffset() + 1
		return false
	})
	if next != l.writer.cfg.DurableTo || !errors.Is(err, record.ErrCorrupt) {
		return at, next, errors.Join(err, wrong)
	}
	// The remainder is torn from its first batch on, unless a corrupt header has led here.
	last, err := scan(f, at-lastSize, at, lastBase, false, func(record.Batch, int64) error { return nil })
	return at, next, errors.Join(err, last.cause)
}

// openNewest opens the active segment. After a clean Close it loads the indexes; otherwise it scans
// the segment and truncates a bad tail.
func (o *opener) openNewest(base id.Offset) error {
	l := o.l
	f, size, err := o.openFile(base)
	if err != nil {
		return err
	}
	if f, err = o.unshare(base, f); err != nil {
		return err
	}
	a := newActive(base, f, o.now)
	if o.cp.clean && o.cp.activeBase == base && o.cp.activeSize == size {
		end, ok, err := o.loadIndexed(&a, size)
		if err != nil {
			return err
		}
		if ok && end.cause == nil && (end.next == o.cp.recovery || l.compaction.loose.Load()) {
			o.report.Clean = o.report.ScannedBytes == 0
			o.v.active, o.v.end = a, o.cp.recovery
			return nil
		}
	}
	before, durable := o.scanned.clone(), l.writer.cfg.DurableTo
	o.mustRewrite = true
	end, err := o.scan(&a, size, true)
	if err == nil && end.next < durable { // DurableTo does not hold; this may be an older copy
		l.writer.cfg.DurableTo, o.scanned = 0, before
		end, err = o.scan(&a, size, true)
	}
	if err != nil {
		return err
	}
	if l.compaction.holes.Load() {
		if end, err = o.checkDurableBoundary(&a, end); err != nil {
			return err
		}
	}
	if end.cause != nil {
		if err := o.splitAfterCorruption(&a, size, end, durable); err != nil {
			return err
		}
		if err := o.cutTail(&a, size, end, durable); err != nil {
			return err
		}
	}
	modified := o.rewritten || end.cause != nil
	if modified || !l.writer.cfg.Synced || !journal.OnVolume(f) { // what survived a kill may be in the page cache only
		if err := f.Sync(); err != nil {
			return err
		}
	}
	o.v.active, o.v.end = a, end.next
	if o.v.end < o.cp.recovery {
		o.report.LostBelow = o.cp.recovery
	}
	return nil
}

// checkDurableBoundary verifies that a batch ends exactly at Config.DurableTo, and otherwise ends
// the scan before the batch that crosses it. The CRC does not cover offsets, and in a log with
// holes nothing else exposes a corrupt offset in the last batch.
func (o *opener) checkDurableBoundary(a *active, end scanEnd) (scanEnd, error) {
	durable, next := o.l.writer.cfg.DurableTo, a.base
	if durable <= a.base || durable >= end.next || o.sawDurableEnd {
		return end, nil
	}
	at, _, _, err := seek(a.log, 0, a.size, func(b record.Batch) bool {
		if b.LastOffset() >= durable {
			return true
		}
		next = b.LastOffset() + 1
		return false
	})
	if err != nil || next == durable {
		return end, err
	}
	if end, err = o.scan(a, at, true); err == nil && end.cause == nil {
		end.cause = fmt.Errorf("%w: no batch ends at the checkpointed log end offset %d", record.ErrCorrupt, durable)
	}
	return end, err
}

// cutTail truncates the active segment after its last valid batch. If a torn write cannot explain
// the bad bytes, it first saves them in a .damaged file.
func (o *opener) cutTail(a *active, size int64, end scanEnd, durable id.Offset) error {
	o.report.CutBytes, o.report.CutAt, o.report.CutCause = size-end.position, end.next, end.cause
	o.report.Damaged = slices.DeleteFunc(o.report.Damaged, func(d *CorruptError) bool { return d.Segment == a.base && d.Position >= end.position })
	followed, err := validBatchFollows(a.log, size, end)
	if err != nil {
		return err
	}
	if end.next < max(durable, o.cp.recovery) || followed {
		o.report.Rot = true
		name := segmentPath(o.l.files.dir, a.base, logSuffix) + fmt.Sprintf(".%d.damaged", end.position)
		if err := copyTail(o.l.files.fs, name, a.log, end.position, size); err != nil {
			return fmt.Errorf("save the truncated bytes: %w", err)
		}
	}
	return a.log.Truncate(end.position)
}

// validBatchFollows reports whether a valid, later batch follows the bad one at end.
func validBatchFollows(f vfs.File, size int64, end scanEnd) (bool, error) {
	var prefix [record.HeaderSize]byte
	n, err := f.ReadAt(prefix[:], end.position)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	total, _, malformed := record.Peek(prefix[:n])
	if malformed != nil {
		return false, nil
	}
	_, err = scan(f, end.position+total, size, end.next, true, func(record.Batch, int64) error { return errStop })
	if errors.Is(err, errStop) {
		return true, nil
	}
	return false, err
}

func copyTail(fsys vfs.FS, name string, from vfs.File, pos, size int64) error {
	to, err := fsys.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(bulkFile{to}, 0), io.NewSectionReader(from, pos, size-pos))
	if err == nil {
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}

// resolveStart sets the log start offset. If that is above the log end, it completes the
// interrupted TruncateFullyAndStartAt.
func (o *opener) resolveStart() error {
	first := o.v.active.base
	if len(o.v.sealed) > 0 {
		first = o.v.sealed[0].base
	}
	o.v.start = max(o.cp.start, first)
	if o.v.start <= o.v.end {
		return nil
	}
	l := o.l
	err := l.files.removeSegment(o.v.active.base, o.v.active.log)
	for _, s := range slices.Backward(o.v.sealed) {
		if err == nil {
			err = l.files.removeSegment(s.base, s.log)
		}
	}
	if err != nil {
		return err
	}
	o.files, o.v = nil, view{start: o.cp.start}
	o.scanned, o.scannedFrom = epochScan{}, o.cp.start
	o.report.Clean = false
	o.l.writer.bytesSince = 0
	return o.create(o.cp.start)
}

// loadEpochs takes the file for what was not scanned, and the scan for the rest. Without a good file all headers are read.
func (o *opener) loadEpochs() error {
	l := o.l
	epochs, err := readEpochs(l.files.fs, l.files.dir)
	if n := len(epochs); n > 0 && epochs[n-1].Epoch >= l.writer.cfg.EpochsBelow || err == nil && o.cp.epochs != 0 && o.cp.epochs != sumOfEpochs(epochs) {
		err = errBadEpochs
	}
	switch {
	case errors.Is(err, errBadEpochs) || errors.Is(err, vfs.ErrNotExist):
		epochs, o.epochsCorrupt = nil, errors.Is(err, errBadEpochs)
		all := o.scanned
		if !o.scanCovers(0) {
			all = epochScan{}
			err := l.headers(&o.v, 0, All, all.add, l.files.recordSkips(&o.v, nil))
			if err != nil {
				return err
			}
		}
		epochs = all.below(l.writer.cfg.EpochsBelow)
	case err != nil:
		return err
	default:
		o.epochsOnDisk = epochs
		epochs = cutEpochs(epochs, min(o.scannedFrom, o.v.end+1))
		for _, e := range o.scanned.below(l.writer.cfg.EpochsBelow) {
			if next, err := addEpoch(epochs, e); err == nil {
				epochs = next
			}
		}
	}
	o.v.epochs = cutEpochsBelow(epochs, o.v.start)
	return nil
}

// log logs any corruption, loss or truncation that recovery found.
func (o *opener) log() {
	r, logger := &o.report, o.l.writer.cfg.Logger.With("dir", o.l.files.dir, "log_end", o.v.end)
	for _, d := range r.Damaged {
		logger.Error("log segment is corrupt and must be restored from another replica", "offset", d.Offset, "error", d.Error())
	}
	if r.LostBelow > 0 {
		logger.Error("synced records are missing from the log", "lost_below", r.LostBelow)
	}
	if r.CutBytes > 0 {
		logger.Warn("truncated an incomplete or corrupt batch at the end of the log", "bytes", r.CutBytes, "offset", r.CutAt, "bit_rot", r.Rot, "cause", r.CutCause.Error())
	}
}
