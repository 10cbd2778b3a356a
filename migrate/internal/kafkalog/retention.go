package kafkalog

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Retention is a topic's limits. A negative one does not apply.
type Retention struct {
	Ms, Bytes int64
	// SegmentBytes is segment.bytes. Whole segments are deleted, so a log exceeds Bytes by up to that much.
	SegmentBytes int64
	// ByFile means that a segment is no older than its file, whatever its timestamps.
	ByFile bool
}

// Expired describes the segments that barnabas's first retention pass deletes.
type Expired struct {
	Segments int   `json:"segments"`
	Bytes    int64 `json:"bytes"`
	// Early counts those that Kafka keeps. It ages a segment with an empty time index by file time.
	Early int `json:"early,omitempty"`
}

// PreviewRetention adds to byTopic what is past retention in the replicas that have limits. It reads
// only the segments that neither their time index nor their first records show to be young enough.
func PreviewRetention(ctx context.Context, dir Dir, limits map[id.TopicPartition]Retention, now time.Time, byTopic map[string]Expired) error {
	replicas, _, listErr := dir.listSource()
	checkpoints, err := readCheckpoints(dir.Source)
	if err = errors.Join(listErr, err); err != nil {
		return err
	}
	r := newReader()
	r.readAhead, r.onRead = 4*surveySampleBytes, func(int64) error { return ctx.Err() }
	for tp, path := range replicas {
		limit, ok := limits[tp]
		if !ok {
			continue
		}
		sum := byTopic[tp.Topic]
		segments, err := listSegments(path, checkpoints.logStart[tp], dir.Corrupt)
		if err == nil {
			err = limit.preview(r, segments, now.UnixMilli()-limit.Ms, &sum)
		}
		if err != nil && !errors.Is(err, errChanged) && !errors.Is(err, fs.ErrNotExist) { // otherwise Kafka is deleting them
			return err
		}
		if sum.Segments > 0 {
			byTopic[tp.Topic] = sum
		}
	}
	return nil
}

// preview counts the expired prefix of a log. Times before cutoff, in milliseconds, are too old.
func (limit Retention) preview(r *reader, segments []sourceSegment, cutoff int64, sum *Expired) error {
	var left int64
	for _, s := range segments {
		left += usedBytes(s)
	}
	for _, s := range segments {
		size := usedBytes(s)
		if left -= size; size == 0 {
			continue
		}
		if limit.Bytes < 0 || left < limit.Bytes {
			recent := s.info.ModTime().UnixMilli() >= cutoff
			indexed, emptyIndex := indexedTimestamp(s)
			if limit.Ms < 0 || limit.ByFile && recent || indexed >= cutoff {
				return nil
			}
			err := r.each(s, 0, func(b record.Batch) error {
				if b.MaxTimestamp() >= cutoff || b.MaxTimestamp() == record.NoTimestamp && recent {
					return errSampled
				}
				return nil
			})
			if errors.Is(err, errSampled) {
				return nil
			} else if err != nil {
				return err
			}
			if recent && emptyIndex && !s.active() {
				sum.Early++
			}
		}
		sum.Segments, sum.Bytes = sum.Segments+1, sum.Bytes+size
	}
	return nil
}

// indexedTimestamp returns the last entry of a segment's time index, or 0.
func indexedTimestamp(s sourceSegment) (ms int64, empty bool) {
	f, info, err := openSegment(sourceSegment{path: filepath.Join(filepath.Dir(s.path), segmentName(s.base, ".timeindex"))})
	if err != nil {
		return 0, false
	}
	defer func() { _ = f.Close() }()
	var entry [12]byte
	_, _ = f.ReadAt(entry[:], info.Size()-int64(len(entry))) // the segment is read instead
	return int64(binary.BigEndian.Uint64(entry[:])), info.Size() == 0
}
