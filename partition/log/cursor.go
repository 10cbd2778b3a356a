package log

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Cursor lets a tool continue to read a log's files where it stopped. The tool must verify that the
// segment is unchanged up to there, because a broker may have truncated or compacted it.
type Cursor struct {
	Next id.Offset // follows the last batch that was read; 0 before the first
	// Position follows that batch in Segment. If it is 0, reading continues at the beginning of the segment
	// that contains Next.
	Segment  id.Offset
	Position int64
	Epochs   []EpochStart // of the batches before Position in Segment
}

// remaining returns the segments that the cursor has yet to pass.
func (c Cursor) remaining(dir string, bases []id.Offset) ([]id.Offset, error) {
	if c.Position == 0 {
		following, _ := slices.BinarySearch(bases, c.Next+1)
		return bases[max(following-1, 0):], nil
	}
	i, found := slices.BinarySearch(bases, c.Segment)
	if !found {
		return nil, fmt.Errorf("%s: %w", segmentPath(dir, c.Segment, logSuffix), vfs.ErrNotExist)
	}
	return bases[i:], nil
}

// startIn returns where the reading of a segment begins.
func (c Cursor) startIn(base id.Offset) scanEnd {
	if c.Position > 0 && c.Segment == base {
		return scanEnd{position: c.Position, next: c.Next}
	}
	return scanEnd{next: base}
}

// Outline is what the directory of a log shows without its segments being read.
type Outline struct {
	Start       id.Offset
	DeletesFrom id.Offset            // see Log.DeletesFrom
	Files       map[id.Offset]string // names, by base offset
}

// ReadOutline describes a log that this process has not opened, and changes nothing.
func ReadOutline(fsys vfs.FS, dir string) (Outline, error) { return newInspector(fsys, dir).outline() }

// outline also loads the compaction state.
func (in *inspector) outline() (Outline, error) {
	names, err := in.files.fs.ReadDir(in.files.dir)
	if err != nil {
		return Outline{}, err
	}
	cp, _, err := readCheckpoint(in.files.fs, in.files.dir)
	err = errors.Join(err, in.compaction.load())
	if err != nil {
		return Outline{}, err
	}
	files := segmentFiles(names)
	if len(files) == 0 {
		return Outline{}, fmt.Errorf("%s contains no log segment", in.files.dir)
	}
	marked, _ := markedStart(names)
	first := slices.Min(slices.Collect(maps.Keys(files)))
	return Outline{Start: max(cp.start, marked, first), DeletesFrom: in.compaction.deletesCompleteFrom(), Files: files}, nil
}
