package kafkalog

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Bookmark is a position in one of Kafka's logs that can be stored. The zero value is the start.
type Bookmark struct {
	Segment id.Offset // the base offset of the segment
	Cursor  cursor    // the position after the last batch that was read, with that batch's header (reader.go)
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
// of 0 means no limit. corrupt names the segments whose invalid batches are skipped, as SegmentKey does.
//
// The bookmark passes a batch before fn sees its records. It must not be stored or reused after an error,
// because the rest of that batch would be skipped.
func (m *Bookmark) ReadRecords(ctx context.Context, dir string, bytesPerSecond int64, fn func(record.Batch, *record.Record) error, corrupt ...string) error {
	dir = filepath.Clean(dir)
	checkpoints, err := readCheckpoints(filepath.Dir(dir))
	if err != nil {
		return err
	}
	tp, _ := parseReplicaName(filepath.Base(dir))
	// from is the lowest offset that is still to be delivered. r decodes the segments, and rate throttles it.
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
			// eachAfter resumes at the bookmark if that is valid in this segment, and otherwise reads all of it.
			// Below intactTo, Kafka has flushed or committed the records, so invalid bytes are not a torn write.
			err = r.eachAfter(*m, segments[i], checkpoints.intactTo(tp), deliver)
		}
		if !errors.Is(err, errChanged) || attempt == maxAttempts {
			return err
		}
	}
}
