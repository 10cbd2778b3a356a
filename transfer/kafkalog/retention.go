package kafkalog

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
	err = errors.Join(listErr, err)
	if err != nil {
		return err
	}
	r := newReader()
	r.readAhead = 4 * surveySampleBytes
	r.onRead = func(int64) error { return ctx.Err() }
	for tp, path := range replicas {
		limit, ok := limits[tp]
		if !ok {
			continue
		}
		sum := byTopic[tp.Topic]
		segments, err := listSegments(path, checkpoints.logStart[tp], dir.Corrupt)
		if err == nil {
			err = limit.addExpired(r, segments, now.UnixMilli()-limit.Ms, &sum)
		}
		kafkaIsDeleting := errors.Is(err, errChanged) || errors.Is(err, fs.ErrNotExist)
		if err != nil && !kafkaIsDeleting {
			return err
		}
		if sum.Segments > 0 {
			byTopic[tp.Topic] = sum
		}
	}
	return nil
}

// addExpired adds the expired segments of a log to sum. Retention deletes only a prefix, so the first segment
// that it keeps ends the count. Times before cutoff, in milliseconds, are too old.
func (limit Retention) addExpired(r *reader, segments []sourceSegment, cutoff int64, sum *Expired) error {
	var laterBytes int64 // of the segments after the current one
	for _, s := range segments {
		laterBytes += usedBytes(s)
	}
	for _, s := range segments {
		size := usedBytes(s)
		if size == 0 {
			continue
		}
		laterBytes -= size
		expiresBySize := limit.Bytes >= 0 && laterBytes >= limit.Bytes
		if !expiresBySize {
			expires, early, err := limit.expiresByTime(r, s, cutoff)
			if !expires {
				return err
			}
			if early {
				sum.Early++
			}
		}
		sum.Segments++
		sum.Bytes += size
	}
	return nil
}

// expiresByTime reports whether a segment is past retention.ms. early means that Kafka would keep it.
func (limit Retention) expiresByTime(r *reader, s sourceSegment, cutoff int64) (expires, early bool, err error) {
	fileIsRecent := s.info.ModTime().UnixMilli() >= cutoff
	indexed, hasEmptyIndex := indexedTimestamp(s)
	switch {
	case limit.Ms < 0, limit.ByFile && fileIsRecent:
		return false, false, nil
	case indexed >= cutoff: // the time index spares the reading
		return false, false, nil
	}
	// errSampled ends the reading at the first batch that is young enough to keep the segment.
	err = r.each(s, 0, func(b record.Batch) error {
		if b.MaxTimestamp() >= cutoff {
			return errSampled
		}
		agesWithFile := b.MaxTimestamp() == record.NoTimestamp
		if agesWithFile && fileIsRecent {
			return errSampled
		}
		return nil
	})
	if errors.Is(err, errSampled) {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	kafkaUsesFileTime := hasEmptyIndex && !s.active()
	return true, kafkaUsesFileTime && fileIsRecent, nil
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
