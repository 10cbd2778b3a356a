package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// CountLostHeaders returns, by topic, the number of records whose headers an export would drop. The node may be
// running. Unlike a dry run of Export, it reads neither the topics that keep their headers nor the segments that
// Kafka wrote in an old format. bytesPerSecond limits the reads, unless it is 0.
func CountLostHeaders(ctx context.Context, replicas []ExportReplica, bytesPerSecond int64) (map[string]int64, error) {
	limit := &meter{bytesPerSecond: bytesPerSecond}
	files := log.WithJournals(vfs.OS()) // the segment files lack what is in the node's write cache
	counts := make([]int64, len(replicas))
	err := parallel.For(ctx, len(replicas), workers, func(ctx context.Context, i int) (err error) {
		r := replicas[i]
		if r.Format.Magic >= 2 {
			return nil
		}
		for range maxAttempts { // the node may delete or compact a segment meanwhile
			counts[i], err = r.countHeaders(ctx, files, limit)
			if !errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
		if err != nil {
			return fmt.Errorf("read %s-%d: %w", r.Topic, r.Partition, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	byTopic := map[string]int64{}
	for i, count := range counts {
		if count > 0 {
			byTopic[replicas[i].Topic] += count
		}
	}
	return byTopic, nil
}

func (r ExportReplica) countHeaders(ctx context.Context, files vfs.FS, limit *meter) (count int64, err error) {
	outline, err := log.ReadOutline(vfs.OS(), r.Path)
	if err != nil {
		return 0, err
	}
	codecs := record.NewCodecs(0)
	countRecord := func(rec *record.Record) error {
		if rec.Offset >= outline.Start && rec.HeaderCount() > 0 {
			count++
		}
		return nil
	}
	from := log.Cursor{Next: max(outline.Start, endOfOldFormats(r.Adopted))}
	found, err := from.Inspect(files, r.Path, func(_ id.Offset, _ int64, b record.Batch) error {
		if err := errors.Join(ctx.Err(), limit.read(ctx, int64(len(b)))); err != nil {
			return err
		}
		return eachRecord(codecs, b, countRecord)
	})
	if err != nil {
		return 0, err
	}
	return count, damageIn(found)
}

// endOfOldFormats returns an offset below which Kafka's replica in dir has only messages in formats 0 and 1, which
// have no headers. Whatever it cannot read lowers the result, so that the caller reads more of its own log.
func endOfOldFormats(dir string) (end id.Offset) {
	segments, err := listSegments(dir, 0, nil)
	if err != nil {
		return 0
	}
	for _, s := range segments {
		// A segment can change to format 2 at any entry. It has not if the next one still begins in an old format.
		if !beginsInOldFormat(s.path) {
			break
		}
		end = s.base
	}
	return end
}

func beginsInOldFormat(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // it was only read
	prefix := make([]byte, entryPrefixSize)
	if _, err := io.ReadFull(f, prefix); err != nil {
		return false
	}
	_, magic, err := record.Peek(prefix)
	return err == nil && magic < 2
}
