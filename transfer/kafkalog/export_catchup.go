package kafkalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A follower may be behind its leader when the cluster stops for a rollback. Its export then
// fetches the missing batches, in Chunks, from the leader's StoppedLog.

// chunkBytes is the target size of a Chunk. The last batch may exceed it.
const chunkBytes = 4 << 20

// Place is where a Chunk begins. Segment is a segment's base offset, and Position a byte position
// in that segment, at or before the batch that contains Offset.
type Place struct {
	Offset, Segment id.Offset
	Position        int64
}

// Chunk holds consecutive batches of one segment. It is empty at the end of the log.
type Chunk struct {
	Batches []byte
	ModTime time.Time
	Next    Place
}

// StoppedLog is a replica's log on a stopped barnabas node. The embedded Position holds its offset
// range and leader epochs.
type StoppedLog struct {
	Position
	dir        string
	files      map[id.Offset]string
	seekPoints []seekPoint // spare Chunk the reading of a segment from its beginning
}

// ReadStoppedLog loads the offset range, leader epochs and segment names of the log in dir. It
// normally scans only the newest segment.
func ReadStoppedLog(dir string) (*StoppedLog, error) {
	return new(tail).readStopped(dir)
}

// requireEmpty fails if the log only seems to be empty, because corruption hides its records. Corruption among
// deleted records does no harm if no others follow.
func (l *StoppedLog) requireEmpty() error {
	found, err := log.Inspect(vfs.OS(), l.dir, nil)
	damage := damageIn(found)
	if err != nil || damage == nil {
		return err
	}
	end, err := l.endBehindCorruption()
	if err != nil {
		return err
	}
	if max(end, found.Synced) > found.Start {
		return damage
	}
	return nil
}

// endBehindCorruption returns the offset after the last valid batch of the newest segment.
func (l *StoppedLog) endBehindCorruption() (id.Offset, error) {
	base := slices.Max(slices.Collect(maps.Keys(l.files)))
	newest := sourceSegment{path: filepath.Join(l.dir, l.files[base]), base: base, next: -1, salvage: true}
	f, size, err := openImported(newest.path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	r := newReader()
	r.reset(newest, f, size, cursor{Offset: base}, math.MaxInt64)
	for {
		b, err := r.next()
		if b == nil {
			return r.Offset, err
		}
	}
}

// Chunk returns verified batches for a replica that lacks them. Calls may be concurrent.
func (l *StoppedLog) Chunk(from Place) (c Chunk, err error) {
	bases := slices.Sorted(maps.Keys(l.files))
	for i := 0; i < len(bases) && len(c.Batches) == 0 && err == nil; i++ {
		s := sourceSegment{path: filepath.Join(l.dir, l.files[bases[i]]), base: bases[i], next: -1}
		if i+1 < len(bases) {
			s.next = bases[i+1]
		}
		if s.active() || s.next > from.Offset {
			c, err = l.chunkOf(s, from)
		}
	}
	if corrupt, ok := errors.AsType[*CorruptError](err); ok { // its message advises on Kafka's files only
		err = fmt.Errorf("%s is corrupt at byte %d: %s", corrupt.Path, corrupt.Position, corruptionRemedy(l.dir))
	}
	return c, err
}

func (l *StoppedLog) chunkOf(s sourceSegment, from Place) (c Chunk, err error) {
	info, err := os.Stat(s.path)
	if err != nil {
		return c, err
	}
	f, size, err := openImported(s.path)
	if err != nil {
		return c, err
	}
	defer func() { _ = f.Close() }()
	// Reading begins at the position that the previous Chunk returned. Without one it begins at the last seek point,
	// a cursor saved by a tail (export_tail.go), that is not past the offset, or else at the segment's start.
	r, at := newReader(), cursor{Offset: s.base}
	for _, m := range l.seekPoints {
		if m.segment == s.base && m.Offset <= from.Offset && m.validIn(f) {
			at = m.cursor
		}
	}
	if from.Segment == s.base && from.Position > 0 {
		at = cursor{Offset: from.Offset, Position: from.Position}
	}
	r.reset(s, f, size, at, l.End)
	for len(c.Batches) < chunkBytes && r.Offset < l.End {
		b, err := r.next()
		if b == nil {
			return c, err
		}
		if b.LastOffset() >= from.Offset {
			c = Chunk{append(c.Batches, b...), info.ModTime(), Place{r.Offset, s.base, r.Position}}
		}
	}
	return c, nil
}

// eachFetched calls fn for the leader's batches that the replica lacks.
func (e *logExport) eachFetched(ctx context.Context, r ExportReplica, fn func(Chunk, record.Batch) error) error {
	for at := (Place{Offset: e.ownEnd}); at.Offset < e.result.End; {
		c, err := r.Fetch(ctx, at)
		if err != nil || len(c.Batches) == 0 {
			return err
		}
		err = splitBatches(c.Batches, func(b record.Batch) error {
			if err := b.Check(); err != nil {
				return err
			}
			return fn(c, b)
		})
		if err != nil {
			return err
		}
		at = c.Next
	}
	return nil
}

// catchUp appends the leader's batches, with the leader's segment boundaries and file times.
func (e *logExport) catchUp(ctx context.Context, r ExportReplica) error {
	current := id.Offset(-1)
	return e.eachFetched(ctx, r, func(c Chunk, b record.Batch) error {
		if c.Next.Segment != current {
			if err := e.writer.roll(e.segmentBase(min(b.BaseOffset(), max(c.Next.Segment, e.ownEnd))), "", false); err != nil {
				return err
			}
			current, e.writer.segment.modTime = c.Next.Segment, c.ModTime
		}
		return e.add(b)
	})
}

func splitBatches(data []byte, fn func(record.Batch) error) error {
	for len(data) > 0 {
		size, _, err := record.Peek(data)
		if err != nil || size > int64(len(data)) {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		if err := fn(data[:size]); err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}
