package log

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Inspection is what Inspect found in a log's directory.
type Inspection struct {
	Start, End     id.Offset
	Batches, Bytes int64
	Damaged        []*CorruptError // the first place in each segment that cannot be read
	// Torn means that the only corruption is an unsynced tail of the newest segment with no valid
	// batch after it. That is normal after a crash, and Open truncates it.
	Torn bool
	// Synced is an offset that the log is known to have reached durably, whatever its segments hold now.
	Synced id.Offset
}

// Inspect reads and checks a closed log without modifying it. fn, unless nil, receives each
// valid batch with its segment and position.
func Inspect(
	fsys vfs.FS, dir string, fn func(segment id.Offset, position int64, b record.Batch) error,
) (Inspection, error) {
	return Cursor{}.Inspect(fsys, dir, fn)
}

// Inspect is the function of that name for the rest of the log. If the segment of the cursor's position is
// gone, it returns vfs.ErrNotExist.
func (c Cursor) Inspect(
	fsys vfs.FS, dir string, fn func(segment id.Offset, position int64, b record.Batch) error,
) (Inspection, error) {
	var out Inspection
	in := newInspector(fsys, dir)
	err := in.compaction.load()
	if err != nil {
		return out, err
	}
	cp, known, err := readCheckpoint(fsys, dir)
	if err != nil {
		return out, err
	}
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return out, err
	}
	marked, _ := markedStart(names)
	cp.start = max(cp.start, marked)
	files := segmentFiles(names)
	bases := slices.Sorted(maps.Keys(files))
	if len(bases) == 0 {
		return out, fmt.Errorf("%s contains no log segment", dir)
	}
	out.Start = max(cp.start, bases[0])
	out.End = bases[0]
	isFirstReading := c.Next == 0 // a later one need not repeat the checks of the whole log
	// The checkpoint file has the log start offset, so a first segment above it means that older ones are lost.
	if isFirstReading && known && bases[0] > cp.start {
		out.Start = cp.start
		out.Damaged = append(out.Damaged, &CorruptError{Dir: dir, Segment: cp.start, Offset: cp.start,
			Cause: fmt.Errorf("%w: the log start offset is %d, but the first segment starts at %d",
				record.ErrCorrupt, cp.start, bases[0])})
	}
	durable := cp.recovery
	if isFirstReading {
		durable = max(durable, endWhenClosed(fsys, dir))
	}
	out.Synced = durable
	bases, err = c.remaining(dir, bases)
	if err != nil {
		return out, err
	}
	for i, base := range bases {
		end, torn, err := out.segment(in, base, files[base], c.startIn(base), fn)
		if err != nil {
			return out, err
		}
		newest := i == len(bases)-1
		switch {
		case end.cause != nil: // the scan has found invalid bytes; the other cases look for missing offsets
		case in.compaction.loose.Load(): // a hole may follow any segment
		case newest && end.next < durable:
			end.cause = fmt.Errorf("%w: the log ends at offset %d, but was synced up to %d",
				record.ErrCorrupt, end.next, durable)
		case !newest && end.next != bases[i+1]:
			end.cause = endsEarly(end.next, bases[i+1])
		}
		if end.cause != nil {
			out.Damaged = append(out.Damaged,
				&CorruptError{Dir: dir, Segment: base, Position: end.position, Offset: end.next, Cause: end.cause})
			isUnsyncedTail := newest && torn && end.next >= durable
			out.Torn = isUnsyncedTail && len(out.Damaged) == 1
		}
		out.End = end.next
		if !newest {
			out.End = bases[i+1]
		}
	}
	return out, nil
}

// inspector is what a tool knows of a log that this process has not opened. It changes no file.
type inspector struct {
	files      logFiles
	compaction compactionState // it allows no holes until it is loaded
}

func newInspector(fsys vfs.FS, dir string) *inspector {
	files := logFiles{fsys, dir}
	return &inspector{files: files, compaction: compactionState{logFiles: files}}
}

// segmentFiles picks the segments among the names in a directory, by their bases. A .swap file counts in place of
// the segments that it replaces.
func segmentFiles(names []string) map[id.Offset]string {
	files := map[id.Offset]string{}
	for _, n := range names {
		if base, ok := parseSegmentName(n, logSuffix); ok {
			files[base] = n
		}
	}
	for _, n := range names {
		if base, next, ok := parseSwapName(n); ok {
			maps.DeleteFunc(files, func(at id.Offset, _ string) bool { return at >= base && at < next })
			files[base] = n
		}
	}
	return files
}

// segment scans one segment. torn means that it stopped at a bad batch with no valid successor.
func (out *Inspection) segment(
	in *inspector, base id.Offset, name string, from scanEnd, fn func(id.Offset, int64, record.Batch) error,
) (end scanEnd, torn bool, err error) {
	f, err := OpenSegment(in.files.fs, filepath.Join(in.files.dir, name))
	if err != nil {
		return end, false, err
	}
	defer func() { _ = f.Close() }()
	size, err := f.Size()
	if err != nil {
		return end, false, err
	}
	out.Bytes += size
	holes := in.compaction.holes.Load()
	end, err = scan(f, from.position, size, from.next, holes, func(b record.Batch, at int64) error {
		out.Batches++
		if fn == nil {
			return nil
		}
		return fn(base, at, b)
	})
	if err != nil || end.cause == nil || isUnreadable(end.cause) {
		return end, false, err
	}
	err = rejectLegacyAt(f, end.position, size)
	if err != nil {
		return end, false, err
	}
	followed, err := validBatchFollows(vfs.ZeroUnreadable(f), size, end)
	return end, !followed, err
}
