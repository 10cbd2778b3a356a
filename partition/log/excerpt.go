package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file has the reads with which a backup or tiered storage copies part of a log elsewhere.

// Excerpt is a run of batches with what a reader needs besides them.
type Excerpt struct {
	Batches []byte
	Aborted []AbortedRange // the transactions that overlap Batches
	ModTime int64          // of the segment file, in milliseconds
}

// AbortedRange is an aborted transaction, from its first record to its marker.
type AbortedRange struct {
	ProducerID    int64
	First, Marker id.Offset
}

// ReadExcerpt is Read, and atomically describes the result.
func (l *Log) ReadExcerpt(f Fetch) (Excerpt, error) {
	return l.segments.consistently(func(v *version) (e Excerpt, err error) {
		e.Batches, err = l.reader.read(v, f)
		if err != nil || len(e.Batches) == 0 {
			return e, err
		}
		first := record.Batch(e.Batches).BaseOffset()
		info, err := l.files.fs.Stat(segmentPath(l.files.dir, l.reader.segment(v, v.find(first)).base, logSuffix))
		if err != nil {
			return e, err
		}
		e.ModTime = info.ModTime.UnixMilli()
		found, err := l.files.abortedIn(v, first, LastOffset(e.Batches)+1)
		for _, a := range found {
			e.Aborted = append(e.Aborted, AbortedRange{a.ProducerID, a.First, a.marker})
		}
		return e, err
	})
}

// SegmentRange is the size of the segment with the offsets [Base, End).
type SegmentRange struct {
	Base, End id.Offset
	Bytes     int64
}

// SegmentRanges lists the segments, oldest first. Unlike Segments, it does not access the disk.
func (l *Log) SegmentRanges() []SegmentRange {
	v := l.segments.current.Load()
	all := make([]SegmentRange, 0, len(v.sealed)+1)
	for _, s := range v.sealed {
		all = append(all, SegmentRange{s.base, s.next, s.size})
	}
	return append(all, SegmentRange{v.active.base, v.end, v.active.size})
}

// SizeFrom returns the size of the batch that holds an offset and of all later ones.
func (l *Log) SizeFrom(offset id.Offset) (int64, error) {
	return l.segments.consistently(func(v *version) (size int64, _ error) {
		if offset >= v.end {
			return 0, nil
		}
		i := v.find(offset)
		size = v.active.size
		for _, s := range v.sealed[i:] {
			size += s.size
		}
		r := l.reader.segment(v, i)
		at, found, err := r.locate(max(offset, r.base))
		if !found {
			return size - r.size, err
		}
		return size - at.pos, err
	})
}
