package log

import (
	"fmt"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// logReader reads the segments of whichever version it is given, so it also serves a recovery or a truncation whose
// version is not published yet. It owns the read hints (readhints.go), and is safe for concurrent use.
//
// Invariant: it changes no file, and takes none of the log's locks. A caller that reads a published version must
// itself allow for files that are replaced or truncated meanwhile, as Log.Read does.
type logReader struct {
	files      logFiles
	compaction *compactionState // only read, for the holes that the log may have
	// hints is nil until a read finds an index sparse, or reads a sealed segment.
	hints       atomic.Pointer[readHints]
	wrongEpochs wrongEpochs
}

// segment returns a reader for v.sealed[i], or for the active segment if i is len(v.sealed).
func (lr *logReader) segment(v *version, i int) *segmentReader {
	r := &segmentReader{
		fs: lr.files.fs, dir: lr.files.dir, epochs: v.epochs, wrongEpochs: &lr.wrongEpochs, hints: &lr.hints, gen: v.gen,
		holes: lr.compaction.holes.Load(), loose: lr.compaction.loose.Load(),
	}
	if i < len(v.sealed) {
		s := v.sealed[i]
		r.base = s.base
		r.next = s.next
		r.log = s.log
		r.size = s.size
		r.verified = s.verified
		r.isSealed = true
		r.lastEntry = func(bound indexBound) indexEntry { return lastEntryInFile(lr.files.fs, lr.files.dir, s, bound) }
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

// read is Log.Read for one version.
func (lr *logReader) read(v *version, f Fetch) ([]byte, error) {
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
		r := lr.segment(v, i)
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

// sizeAt is Log.SizeAt for one version.
func (lr *logReader) sizeAt(v *version, offset id.Offset) (int, error) {
	for i := v.find(offset); i <= len(v.sealed) && offset < v.end; i++ {
		r := lr.segment(v, i)
		at, found, err := r.locate(offset)
		if found || err != nil {
			return int(at.size), err
		}
		offset = max(offset, r.next)
	}
	return 0, nil
}
