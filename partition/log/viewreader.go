package log

import (
	"fmt"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// viewReader reads the segments of whichever view it is given, so it also serves a recovery or a truncation whose
// view is not published yet. It owns the read hints (readhints.go), and is safe for concurrent use.
//
// Invariant: it changes no file, and takes none of the log's locks. A caller that reads a published view must
// itself allow for files that are replaced or truncated meanwhile, as Log.Read does.
type viewReader struct {
	files      logFiles
	compaction *compactionState // only read, for the holes that the log may have
	// hints is nil until a read finds an index sparse, or reads a sealed segment.
	hints       atomic.Pointer[readHints]
	wrongEpochs wrongEpochs
	timed       atomic.Pointer[timedRange] // nil until a search for records without timestamps (untimed.go)
}

// segment returns a reader for v.sealed[i], or for the active segment if i is len(v.sealed).
func (vr *viewReader) segment(v *view, i int) *segmentReader {
	r := &segmentReader{
		fs: vr.files.fs, dir: vr.files.dir, epochs: v.epochs, wrongEpochs: &vr.wrongEpochs, hints: &vr.hints, gen: v.gen,
		holes: vr.compaction.holes.Load(), loose: vr.compaction.loose.Load(),
	}
	if i < len(v.sealed) {
		s := v.sealed[i]
		r.base = s.base
		r.next = s.next
		r.log = s.log
		r.size = s.size
		r.verified = s.verified
		r.isSealed = true
		r.lastEntry = func(bound indexBound) indexEntry { return lastEntryInFile(vr.files.fs, vr.files.dir, s, bound) }
		return r
	}
	a := &v.active
	r.base = a.base
	r.next = v.end
	r.log = a.log
	r.size = a.size
	r.verified = a.verified
	r.lastEntry = func(bound indexBound) indexEntry { return lastEntry(a.index, bound) }
	return r
}

// read is Log.Read for one view.
func (vr *viewReader) read(v *view, f Fetch) ([]byte, error) {
	if f.Offset < v.start || f.Offset > v.end {
		return nil, fmt.Errorf("%w: %d is not in [%d, %d]", ErrOffsetOutOfRange, f.Offset, v.start, v.end)
	}
	limit := min(f.UpTo, v.end)
	for i := v.find(f.Offset); i <= len(v.sealed); i++ {
		if f.Offset >= limit {
			return nil, nil
		}
		if i == len(v.sealed) {
			if data, ok := v.active.readRecent(f, limit); ok {
				return data, nil
			}
		}
		r := vr.segment(v, i)
		data, err := r.read(f, limit)
		hasBatch := len(data) > 0 || r.more
		if err != nil || hasBatch || i == len(v.sealed) {
			return data, err
		}
		// Compaction took the rest of the segment.
		f.Offset = max(f.Offset, r.next)
	}
	return nil, nil
}

// sizeAt is Log.SizeAt for one view.
func (vr *viewReader) sizeAt(v *view, offset id.Offset) (int, error) {
	for i := v.find(offset); i <= len(v.sealed) && offset < v.end; i++ {
		r := vr.segment(v, i)
		at, found, err := r.locate(offset)
		if found || err != nil {
			return int(at.size), err
		}
		offset = max(offset, r.next)
	}
	return 0, nil
}

// retainedMax returns the largest timestamp at or above the log start offset in segment i, which
// contains that offset. all is the segment's largest timestamp including deleted records.
func (vr *viewReader) retainedMax(v *view, i int, all maxTimestamp) (maxTimestamp, error) {
	m := maxTimestamp{maxTS: record.NoTimestamp}
	r := vr.segment(v, i)
	data, err := r.read(Fetch{Offset: v.start, MinOneBatch: true}, v.end)
	if err != nil || len(data) == 0 {
		return m, err
	}
	first := record.Batch(data) // may be partly deleted, so its header cannot be used
	if all.maxTSOffset > first.LastOffset() {
		return all, nil
	}
	observe := func(ts int64, offset id.Offset) {
		if offset >= v.start && ts > m.maxTS {
			m = maxTimestamp{ts, offset}
		}
	}
	err = ToRead.WithCodecs(func(codecs *record.Codecs) error {
		records, err := codecs.Records(first)
		var rec record.Record
		for more := err == nil; more; {
			more, err = records.Next(&rec)
			if more {
				observe(rec.Timestamp, rec.Offset)
			}
		}
		return err
	})
	if err == nil {
		observeBatch := func(b record.Batch) { observe(b.MaxTimestamp(), b.LastOffset()) }
		err = vr.headersOf(v, i, first.LastOffset()+1, All, observeBatch, failOnCorruption)
	}
	return m, err
}

// timeEntryBefore is floorTime for segment i. found is false if all of the segment's records are older than ts.
func (vr *viewReader) timeEntryBefore(v *view, i int, ts int64) (e timeEntry, found bool, err error) {
	if i == len(v.sealed) {
		return floorTime(v.active.times, ts), v.active.maxTS >= ts, nil
	}
	if v.sealed[i].maxTS < ts {
		return timeEntry{}, false, nil
	}
	e, err = floorTimeInFile(vr.files.fs, vr.files.dir, v.sealed[i], ts)
	return e, true, err
}
