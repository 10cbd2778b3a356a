package kafkalog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file reads a log for an export that runs while the node serves. The node may truncate, compact or delete
// segments between two readings, so each first checks that the last batch is still in its place. If it is not,
// requireLineage decides whether the log still continues what was read.

// tail reads each batch of a barnabas log once, in steps, while the node may change the files. If compaction
// replaces the segment that it is in, it continues at the same offset in the new one.
type tail struct {
	seekPoint                   // follows the last batch; Offset is 0 before the first
	path       string           // of the seek point's segment
	epochs     []log.EpochStart // of the batches in that segment, up to the seek point
	seekPoints []seekPoint      // earlier ones, the sparser the older
}

// seekPoint is a known batch boundary, from which a StoppedLog can read without scanning its segment.
type seekPoint struct {
	cursor
	segment id.Offset
}

// segmentFile is the file that a batch was read from.
type segmentFile struct {
	base id.Offset
	path string
	info fs.FileInfo
}

var (
	// errOutdated means that batches which were read are no longer part of the log.
	errOutdated = errors.New("the log has changed")
	// errReplaced means that the node has removed or replaced a file. The tail is intact, and can read again.
	errReplaced = errors.New("the segments keep changing")
	// errEnough ends a reading before a batch.
	errEnough = errors.New("enough")
)

const (
	seekPointSpacing = 64 << 10 // the least number of bytes between two seek points of a segment
	maxSeekPoints    = 32
)

func (t *tail) clone() *tail {
	return &tail{seekPoint: t.seekPoint, path: t.path, epochs: slices.Clone(t.epochs)}
}

// resumption returns the cursor at which reading continues. It has no position unless the last batch is
// still in its place.
func (t *tail) resumption() (log.Cursor, error) {
	byOffset := log.Cursor{Next: t.Offset}
	if t.Position == 0 {
		return byOffset, nil
	}
	f, _, err := openImported(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return byOffset, nil
	}
	if err != nil {
		return byOffset, err
	}
	defer func() { _ = f.Close() }()
	if !t.validIn(f) {
		return byOffset, nil
	}
	return log.Cursor{Next: t.Offset, Segment: t.segment, Position: t.Position, Epochs: t.epochs}, nil
}

// readStopped is ReadStoppedLog without the part of the newest segment that the tail has read.
func (t *tail) readStopped(dir string) (*StoppedLog, error) { return t.readStoppedOn(vfs.OS(), dir) }

func (t *tail) readStoppedOn(fsys vfs.FS, dir string) (*StoppedLog, error) {
	from, err := t.resumption()
	if err != nil {
		return nil, err
	}
	files := &readWatchingFS{FS: fsys}
	e, err := from.ReadExtent(files, dir)
	err = cmp.Or(err, files.failure) // the extent ends before an unreadable batch, as before a torn one
	seekPoints := append(slices.Clone(t.seekPoints), t.seekPoint)
	return &StoppedLog{Position: Position{e.Start, e.End, e.Epochs}, dir: dir, files: e.Files, seekPoints: seekPoints}, err
}

// requireLineage fails if a last batch that has left its place was truncated or deleted instead of compacted.
func (t *tail) requireLineage(dir string) error {
	outline, err := log.ReadOutline(vfs.OS(), dir)
	if err != nil {
		return err
	}
	now, err := ReadStoppedLog(dir)
	if err != nil {
		return err
	}
	last := t.Offset - 1
	switch {
	case now.Start > t.Offset:
		return fmt.Errorf("%w: records were deleted before they were read", errOutdated)
	case now.End <= last:
		return fmt.Errorf("%w: it was truncated", errOutdated)
	case last < outline.DeletesFrom: // it is committed, and its epoch may be forgotten
	case now.epochAt(last) != t.Epoch:
		return fmt.Errorf("%w: another leader has replaced its last records", errOutdated)
	}
	return nil
}

// read verifies the new batches, and calls fn with each and its position. If fn returns an error, the tail
// stays before that batch. errEnough is not passed on.
func (t *tail) read(dir string, fn func(segmentFile, int64, record.Batch) error) error {
	from, err := t.resumption()
	hasMoved := from.Position != t.Position
	if err == nil && hasMoved {
		err = t.requireLineage(dir)
	}
	if err != nil {
		return asReplaced(err)
	}
	files := &notingFS{FS: vfs.OS()}
	var fnErr error
	found, err := from.Inspect(files, dir, func(segment id.Offset, position int64, b record.Batch) error {
		if b.LastOffset() < t.Offset { // it has been read, from an earlier file
			t.pass(segment, files.path, position, b)
			return nil
		}
		if b.BaseOffset() < t.Offset {
			fnErr = fmt.Errorf("%w: compaction has joined batches", errOutdated)
			return fnErr
		}
		fnErr = fn(segmentFile{segment, files.path, files.info}, position, b)
		if fnErr == nil {
			t.pass(segment, files.path, position, b)
		}
		return fnErr
	})
	switch {
	case fnErr == nil:
		err = asReplaced(err)
	case errors.Is(fnErr, errEnough):
		err = nil
	}
	return cmp.Or(damageIn(found), err) // after damage, fn has got batches that follow a gap
}

// asReplaced turns a missing file into errReplaced, because the node may delete a segment at any time.
func asReplaced(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w (%v)", errReplaced, err)
	}
	return err
}

// pass moves the tail behind a batch. For a batch that was read before, it only notes the epoch.
func (t *tail) pass(segment id.Offset, path string, position int64, b record.Batch) {
	if position == 0 {
		t.epochs = nil
	}
	if n := len(t.epochs); n == 0 || t.epochs[n-1].Epoch != b.LeaderEpoch() {
		t.epochs = append(t.epochs, log.EpochStart{Epoch: b.LeaderEpoch(), Start: b.BaseOffset()})
	}
	if b.LastOffset() < t.Offset-1 {
		return
	}
	t.path = path
	t.seekPoint = seekPoint{cursor{Position: position + int64(len(b)), Offset: b.LastOffset() + 1, Epoch: b.LeaderEpoch(), LastPosition: position}, segment}
	copy(t.LastHeader[:], b)
	t.noteSeekPoint()
}

// noteSeekPoint keeps seek points close together near the end of the log, where a follower's log usually ends.
func (t *tail) noteSeekPoint() {
	if n := len(t.seekPoints); n > 0 && t.seekPoints[n-1].segment == t.segment && t.Position-t.seekPoints[n-1].Position < seekPointSpacing {
		return
	}
	// When the list is full, every second seek point of its older half is dropped.
	if len(t.seekPoints) == maxSeekPoints {
		kept := t.seekPoints[:0]
		for i, m := range t.seekPoints {
			if i >= maxSeekPoints/2 || i%2 == 1 {
				kept = append(kept, m)
			}
		}
		t.seekPoints = kept
	}
	t.seekPoints = append(t.seekPoints, t.seekPoint)
}

func isSegmentFile(path string) bool {
	return strings.HasSuffix(path, ".log") || filepath.Ext(path) == ".swap"
}

// notingFS remembers which segment file it has opened last.
type notingFS struct {
	vfs.FS
	path string
	info fs.FileInfo
}

func (n *notingFS) Open(path string) (vfs.File, error) {
	if !isSegmentFile(path) {
		return n.FS.Open(path)
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f, err := n.FS.Open(path)
	if err != nil {
		return nil, err
	}
	if !isStill(path, info) {
		return nil, errors.Join(errReplaced, f.Close())
	}
	n.path, n.info = path, info
	return f, nil
}

// isStill reports whether a path denotes the same file as before.
func isStill(path string, before fs.FileInfo) bool {
	now, err := os.Stat(path)
	return err == nil && os.SameFile(now, before)
}

// readWatchingFS remembers the first failed read of a segment. It is not safe for concurrent use.
type readWatchingFS struct {
	vfs.FS
	failure error
}

func (w *readWatchingFS) Open(path string) (vfs.File, error) {
	f, err := w.FS.Open(path)
	if err != nil || !isSegmentFile(path) {
		return f, err
	}
	return readWatchingFile{f, w}, nil
}

type readWatchingFile struct {
	vfs.File
	watcher *readWatchingFS
}

func (f readWatchingFile) ReadAt(p []byte, position int64) (int, error) {
	n, err := f.File.ReadAt(p, position)
	if !errors.Is(err, io.EOF) {
		f.watcher.failure = cmp.Or(f.watcher.failure, err)
	}
	return n, err
}
