package kafkameta

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// CoordinatorCache is a directory with a cachedLog for each internal partition. It keeps their size out of
// the downtime: without compaction, __consumer_offsets can be a cluster's largest topic. A missing,
// corrupt or outdated file only costs time.
type CoordinatorCache string

// cachedLog is a CoordinatorLog as far as it was read. It is stored as a SHA-256 sum followed by a gob.
type cachedLog struct {
	Bookmark kafkalog.Bookmark
	End      id.Offset
	Values   lastValues
	Pending  map[int64]lastValues
}

// Prepare reads all local replicas of the internal topics while Kafka runs, since leadership moves
// when it stops. A rate of 0 means no limit.
func (cache CoordinatorCache) Prepare(ctx context.Context, logDirs []string, bytesPerSecond int64, corrupt ...string) error {
	paths, err := internalReplicas(logDirs)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(cache), 0o700); err != nil {
		return err
	}
	for tp, path := range paths {
		l, at, err := cache.replay(ctx, tp, path, bytesPerSecond, corrupt)
		if err == nil {
			err = l.AddTo(&CoordinatorState{Ends: map[string]id.Offset{}}) // finds malformed records before the downtime
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		if err := cache.save(l, at); err != nil {
			return err
		}
	}
	return nil
}

// replay reads a partition to its end. It continues from the cachedLog, unless Kafka has since truncated or
// compacted the last batch that was read. The empty CoordinatorCache caches nothing.
func (cache CoordinatorCache) replay(
	ctx context.Context, tp id.TopicPartition, path string, bytesPerSecond int64, corrupt []string,
) (*CoordinatorLog, kafkalog.Bookmark, error) {
	l, at := NewCoordinatorLog(tp), kafkalog.Bookmark{}
	if c, ok := cache.load(tp); ok && c.Bookmark.Valid(path) {
		at, l.end, l.values, l.pending = c.Bookmark, c.End, c.Values, c.Pending
	}
	err := at.ReadRecords(ctx, path, bytesPerSecond, func(b record.Batch, r *record.Record) error {
		l.Apply(b, r)
		return nil
	}, corrupt...)
	return l, at, err
}

func (cache CoordinatorCache) file(tp id.TopicPartition) string {
	return filepath.Join(string(cache), partitionName(tp.Topic, tp.Partition)+".v1")
}

func (cache CoordinatorCache) load(tp id.TopicPartition) (c cachedLog, ok bool) {
	if cache == "" {
		return c, false
	}
	data, err := os.ReadFile(cache.file(tp))
	if err != nil || len(data) < sha256.Size || sha256.Sum256(data[sha256.Size:]) != [sha256.Size]byte(data) {
		return c, false
	}
	c.Values, c.Pending = lastValues{}, map[int64]lastValues{}
	err = gob.NewDecoder(bytes.NewReader(data[sha256.Size:])).Decode(&c)
	return c, err == nil
}

func (cache CoordinatorCache) save(l *CoordinatorLog, at kafkalog.Bookmark) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(cachedLog{at, l.end, l.values, l.pending}); err != nil {
		return err
	}
	if err := kafkalog.Reserve(kafkalog.WhileServing).Require(string(cache), int64(data.Len())); err != nil {
		return err
	}
	sum := sha256.Sum256(data.Bytes())
	return os.WriteFile(cache.file(l.tp), append(sum[:], data.Bytes()...), 0o600)
}
