package kafkalog

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Bookmark is a position in one of Kafka's logs that can be stored. The zero value is the start.
type Bookmark struct {
	Segment id.Offset
	Cursor  cursor
}

// Valid reports whether the last batch that was read is still in its place: Kafka has neither
// truncated nor compacted it away.
func (m Bookmark) Valid(dir string) bool {
	f, _, err := openSegment(sourceSegment{path: filepath.Join(dir, segmentName(m.Segment, ".log"))})
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	return m.Cursor.validIn(f)
}

// ReadRecords calls fn for each record and transaction marker after the bookmark, in offset order,
// and advances the bookmark. Kafka may be running. The arguments are valid until fn returns. A rate
// of 0 means no limit. corrupt is as in Dir.
func (m *Bookmark) ReadRecords(ctx context.Context, dir string, bytesPerSecond int64, fn func(record.Batch, *record.Record) error, corrupt ...string) error {
	dir = filepath.Clean(dir)
	checkpoints, err := readCheckpoints(filepath.Dir(dir))
	if err != nil {
		return err
	}
	tp, _ := parseReplicaName(filepath.Base(dir))
	from, r, rate := max(checkpoints.logStart[tp], m.Cursor.Offset), newReader(), &meter{bytesPerSecond: bytesPerSecond}
	r.onRead = func(bytes int64) error { return rate.read(ctx, bytes) }
	deliver := func(b record.Batch) error {
		*m = Bookmark{r.segment.base, r.cursor}
		return eachRecord(r.codecs, b, func(rec *record.Record) error {
			if rec.Offset < from {
				return nil
			}
			from = rec.Offset + 1
			return fn(b, rec)
		})
	}
	// errChanged means that Kafka has replaced a file. The next attempt lists the segments again, and from
	// keeps it from delivering a record twice.
	for attempt := 1; ; attempt++ {
		segments, err := listSegments(dir, from, corrupt)
		for i := 0; err == nil && i < len(segments); i++ {
			err = r.eachAfter(*m, segments[i], checkpoints.intactTo(tp), deliver)
		}
		if !errors.Is(err, errChanged) || attempt == maxAttempts {
			return err
		}
	}
}
