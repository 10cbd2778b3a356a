package log

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// TimedOffset is a record found by time.
type TimedOffset struct {
	Offset      id.Offset
	Timestamp   int64
	LeaderEpoch id.LeaderEpoch
}

// TimeIndex finds the records of one log by their timestamps, and those that have none. It changes no file, and is
// safe for concurrent use. A search blocks only while files are being replaced.
type TimeIndex struct {
	files      logFiles
	segments   *segmentSet
	compaction *compactionState
	reader     *logReader
	timed      atomic.Pointer[timedRange] // nil until a search for records without timestamps (untimed.go)
}

// TimeIndex returns the means to search the log by time.
func (l *Log) TimeIndex() *TimeIndex { return &l.timeIndex }

// OffsetForTime finds the first record, at or after the log start, whose timestamp is at least ts (ListOffsets v1,
// KIP-79). Records are unpacked up to record.DefaultMaxUnpacked. found is false if all are older.
func (ti *TimeIndex) OffsetForTime(ts int64) (t TimedOffset, found bool, err error) {
	return ti.byTime(func(v *version) (TimedOffset, bool, error) {
		for i := v.find(v.start); i <= len(v.sealed); i++ {
			entry, hasLater, err := ti.timeEntryBefore(v, i, ts)
			if err != nil {
				return t, false, err
			}
			if !hasLater {
				continue
			}
			r := ti.reader.segment(v, i)
			isLateEnough := func(batch, rec int64) bool { return batch >= ts && rec >= ts }
			from := r.confirmed(entry)
			if t, found, err := r.firstWith(from, v.start, isLateEnough); found || err != nil {
				return t, found, err
			}
		}
		return t, false, nil
	})
}

// OffsetOfMaxTimestamp finds the first record with the largest timestamp (ListOffsets v7, KIP-734).
// Records below the log start offset do not count.
func (ti *TimeIndex) OffsetOfMaxTimestamp() (t TimedOffset, found bool, err error) {
	return ti.byTime(func(v *version) (TimedOffset, bool, error) {
		best := maxTimestamp{maxTS: record.NoTimestamp}
		at := -1
		for i := v.find(v.start); v.start < v.end && i <= len(v.sealed); i++ {
			base := v.active.base
			m := v.active.maxTimestamp
			if i < len(v.sealed) {
				base = v.sealed[i].base
				m = v.sealed[i].maxTimestamp
			}
			if base < v.start {
				m, err = ti.retainedMax(v, i, m)
				if err != nil {
					return t, false, err
				}
			}
			if m.maxTS > best.maxTS {
				best = m
				at = i
			}
		}
		if at < 0 {
			return t, false, nil
		}
		r := ti.reader.segment(v, at)
		return r.firstWith(best.maxTSOffset, v.start, func(_, rec int64) bool { return rec >= best.maxTS })
	})
}

// byTime repeats find until no records were removed or replaced while it ran, and adds the leader epoch.
func (ti *TimeIndex) byTime(find func(*version) (TimedOffset, bool, error)) (TimedOffset, bool, error) {
	ti.segments.replacing.RLock()
	defer ti.segments.replacing.RUnlock()
	for {
		v := ti.segments.current.Load()
		if v.closed {
			return TimedOffset{}, false, fmt.Errorf("%s: %w", ti.files.dir, ErrClosed)
		}
		t, found, err := find(v)
		if found {
			t.LeaderEpoch = epochAt(v.epochs, t.Offset)
		}
		if ti.segments.current.Load().gen == v.gen {
			return t, found, err
		}
	}
}

// retainedMax returns the largest timestamp at or above the log start offset in segment i, which
// contains that offset. all is the segment's largest timestamp including deleted records.
func (ti *TimeIndex) retainedMax(v *version, i int, all maxTimestamp) (maxTimestamp, error) {
	m := maxTimestamp{maxTS: record.NoTimestamp}
	r := ti.reader.segment(v, i)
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
		err = ti.reader.headersOf(v, i, first.LastOffset()+1, All, observeBatch, failOnCorruption)
	}
	return m, err
}

// timeEntryBefore is floorTime for segment i. found is false if all of the segment's records are older than ts.
func (ti *TimeIndex) timeEntryBefore(v *version, i int, ts int64) (e timeEntry, found bool, err error) {
	if i == len(v.sealed) {
		return floorTime(v.active.times, ts), v.active.maxTS >= ts, nil
	}
	if v.sealed[i].maxTS < ts {
		return timeEntry{}, false, nil
	}
	e, err = floorTimeInFile(ti.files.fs, ti.files.dir, v.sealed[i], ts)
	return e, true, err
}

// confirmed returns the offset of a time index entry if the batch there matches it, and otherwise
// the segment's base. The index has no checksum.
func (r *segmentReader) confirmed(e timeEntry) id.Offset {
	offset := r.base + id.Offset(e.offset)
	same := false
	_, _, err := r.walk(r.floor(int64(e.offset)), func(b record.Batch) bool {
		same = b.LastOffset() == offset && b.MaxTimestamp() == e.timestamp
		return b.LastOffset() >= offset
	})
	if err != nil || !same {
		return r.base
	}
	return offset
}

// firstWith returns the first record at or above start for which match is true, searching from the
// batch that holds from. match receives the batch's largest timestamp and the record's.
func (r *segmentReader) firstWith(from, start id.Offset, match func(batch, rec int64) bool) (TimedOffset, bool, error) {
	from = max(from, start)
	for {
		var largest int64
		var last id.Offset
		wanted := func(b record.Batch) bool {
			largest, last = b.MaxTimestamp(), b.LastOffset()
			return last >= from && match(largest, largest)
		}
		near := r.floor(int64(from - r.base))
		at, found, err := r.walk(near, wanted)
		mayHaveSkippedIt := err == nil && !found && near.position > 0
		if errors.Is(err, record.ErrCorrupt) || mayHaveSkippedIt { // the index may be what is damaged
			at, found, err = r.walk(r.retryFrom(near), wanted)
		}
		if errors.Is(err, record.ErrCorrupt) {
			err = r.corrupt(at.pos, from, err)
		}
		if err != nil || !found {
			return TimedOffset{}, false, err
		}
		first, found, err := r.firstAt(at, from, func(rec *record.Record) bool {
			return rec.Offset >= start && match(largest, rec.Timestamp)
		})
		if found || err != nil {
			return first, found, err
		}
		// The header matched but no record did, as when the matching ones are below start.
		from = last + 1
	}
}

// searchBuffers holds the batches that are searched by time.
var searchBuffers memory.Buffers

// firstAt reads, checks and searches one batch. It reports corruption at the offset from.
func (r *segmentReader) firstAt(at batchLocation, from id.Offset, match func(*record.Record) bool) (TimedOffset, bool, error) {
	buf := searchBuffers.Get(int(at.size))
	defer searchBuffers.Put(buf)
	b := record.Batch((*buf)[:at.size])
	_, err := readFull(r.log, b, at.pos)
	if errors.Is(err, record.ErrCorrupt) {
		err = r.corrupt(at.pos, from, err)
	}
	if err != nil {
		return TimedOffset{}, false, err
	}
	if err := b.Check(); err != nil {
		return TimedOffset{}, false, r.corrupt(at.pos, from, err)
	}
	return firstIn(b, match)
}

// firstIn searches one batch. All logs share the codecs, so they are never held during a read.
func firstIn(b record.Batch, match func(*record.Record) bool) (first TimedOffset, found bool, err error) {
	err = ToRead.WithCodecs(func(codecs *record.Codecs) error {
		records, err := codecs.Records(b)
		if err != nil {
			return err
		}
		var rec record.Record
		for !found {
			if more, err := records.Next(&rec); err != nil || !more {
				return err
			}
			found = match(&rec)
		}
		first = TimedOffset{Offset: rec.Offset, Timestamp: rec.Timestamp}
		return nil
	})
	return first, found, err
}
