package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file exports all logs of a node in one pass. A logExport (export_log.go) converts each log, and its
// kafkaWriter (export_writer.go) writes the files. Following (export_following.go) reaches the same result in
// rounds, and shares the function export.

// Position is the range of offsets in a barnabas log, with its leader epochs.
type Position struct {
	Start  id.Offset        `json:"start"`
	End    id.Offset        `json:"end"`
	Epochs []log.EpochStart `json:"epochs"`
}

// commonEnd returns the end of the latest leader epoch that both logs have, in the log where it is
// shorter (KIP-101), or 0.
func (p Position) commonEnd(other Position) id.Offset {
	for i, e := range slices.Backward(p.Epochs) {
		if j := slices.IndexFunc(other.Epochs, func(o log.EpochStart) bool { return o.Epoch == e.Epoch }); j >= 0 {
			return min(p.epochEnd(i), other.epochEnd(j))
		}
	}
	return 0
}

// Extends reports whether p has all records of other, and more.
func (p Position) Extends(other Position) bool {
	return p.End > other.End && p.commonEnd(other) == other.End
}

// LastEpoch is the leader epoch of the last record, or -1.
func (p Position) LastEpoch() id.LeaderEpoch { return p.epochAt(p.End) }

func (p Position) epochAt(offset id.Offset) id.LeaderEpoch {
	for _, e := range slices.Backward(p.Epochs) {
		if e.Start <= offset {
			return e.Epoch
		}
	}
	return -1
}

func (p Position) epochEnd(i int) id.Offset {
	if i+1 < len(p.Epochs) {
		return p.Epochs[i+1].Start
	}
	return p.End
}

// ExportReplica names a replica to export.
type ExportReplica struct {
	Topic     string
	Partition int32
	TopicID   id.TopicID
	Path      string // empty if the broker has no log of it yet
	Format    Format
	// Adopted, unless empty, is where Kafka had the replica. Segments there that still have the same
	// records are linked instead of converted back.
	Adopted string
	// Leader, unless nil, limits the export to the records that the leader has too.
	Leader *Position
	// Fetch, unless nil, reads the Leader's log. The export then has all of the leader's records.
	Fetch func(context.Context, Place) (Chunk, error)
	// SkipsCorruption leaves out the rest of each corrupt segment, where the export would otherwise fail.
	SkipsCorruption bool
}

// GeneratedLog is a partition of one of Kafka's internal topics.
type GeneratedLog struct {
	Topic     string
	Partition int32
	TopicID   id.TopicID
	Format    Format
	Batches   []GeneratedBatch
}

// GeneratedBatch holds records whose offsets Export assigns. Transactional records form an open
// transaction of the given producer.
type GeneratedBatch struct {
	Records       []record.Record
	Transactional bool
	ProducerID    int64
	ProducerEpoch int16
}

// ExportOptions controls Export.
type ExportOptions struct {
	// DryRun computes the result and writes nothing.
	DryRun bool
	// Staying has the paths of Kafka's replicas that remain beside the export. They keep their checkpoints.
	Staying []string
	// BytesPerSecond limits the reads, unless it is 0.
	BytesPerSecond int64
	// Progress, unless nil, receives byte counts. Calls are frequent and never concurrent.
	Progress func(done, total int64)
}

// Exported describes a log written for Kafka.
type Exported struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Start     id.Offset `json:"start"`
	End       id.Offset `json:"end"`
	// WrittenBytes excludes hard-linked segments.
	WrittenBytes int64 `json:"writtenBytes"`
	// NeededBytes adds an estimate for indexes and small files.
	NeededBytes int64  `json:"neededBytes"`
	Losses      Losses `json:"losses"`
}

// Export durably writes a Kafka log directory, except for meta.properties. logDir is a staging
// directory: partition directories that it already has are deleted. Sealed segments that Kafka can
// read unchanged are hard-linked.
func Export(ctx context.Context, logDir string, replicas []ExportReplica, generated []GeneratedLog, opts ExportOptions) (results []Exported, err error) {
	// A nil file system makes the writers count bytes without writing them.
	var fsys *vfs.Deferred
	source := vfs.OS()
	if opts.DryRun { // the node may be running, with its latest records only in its write cache and its journal
		source = log.WithJournals(source)
	} else {
		if fsys, err = openStaging(logDir); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, fsys.Close()) }()
	}
	progress := &meter{report: opts.Progress, bytesPerSecond: opts.BytesPerSecond}
	for _, r := range replicas {
		progress.total += segmentBytes(r.Path)
	}
	results, err = export(ctx, fsys, logDir, replicas, generated, opts, func(ctx context.Context, r ExportReplica) (e *logExport, err error) {
		for range maxAttempts { // during a dry run the node may be running, and deleting or compacting segments
			e = r.newExport(fsys, logDir)
			e.source = source
			before, _ := readNames(r.Path)
			err = e.exportReplica(ctx, r, progress)
			after, _ := readNames(r.Path)
			changedByNode := opts.DryRun && !slices.Equal(before, after)
			if err == nil || !changedByNode {
				break
			}
			e.writer.abandon()
		}
		return e, err
	})
	if err == nil {
		progress.advance(progress.total)
	}
	return results, err
}

func (r ExportReplica) newExport(fsys *vfs.Deferred, logDir string) *logExport {
	return newLogExport(fsys, logDir, id.TopicPartition{Topic: r.Topic, Partition: r.Partition}, r.TopicID, r.Format)
}

// export completes a log directory, with a function that exports one replica.
func export(ctx context.Context, fsys *vfs.Deferred, logDir string, replicas []ExportReplica, generated []GeneratedLog, opts ExportOptions,
	exportReplica func(context.Context, ExportReplica) (*logExport, error),
) (results []Exported, err error) {
	results = make([]Exported, len(replicas)+len(generated))
	err = parallel.For(ctx, len(results), workers, func(ctx context.Context, i int) (err error) {
		var e *logExport
		if i < len(replicas) {
			e, err = exportReplica(ctx, replicas[i])
		} else {
			g := generated[i-len(replicas)]
			e = newLogExport(fsys, logDir, id.TopicPartition{Topic: g.Topic, Partition: g.Partition}, g.TopicID, g.Format)
			err = e.generate(g.Batches)
		}
		results[i] = e.result
		if err != nil {
			e.writer.abandon()
			return fmt.Errorf("export %s-%d: %w", e.result.Topic, e.result.Partition, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if opts.DryRun {
		return results, nil
	}
	return results, errors.Join(writeCheckpoints(fsys, logDir, results, opts.Staying), fsys.Flush())
}

// openStaging creates logDir, or deletes the partition directories that an earlier export has left in it. The
// returned file system postpones syncs until its Flush.
func openStaging(logDir string) (*vfs.Deferred, error) {
	if err := vfs.EnsureDir(vfs.OS(), logDir); err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(logDir, ".lock")); err == nil {
		return nil, fmt.Errorf("a broker has used %s, so it will not be overwritten; export into an empty directory", logDir)
	}
	existing, err := ListReplicas(logDir)
	for _, path := range existing {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err != nil {
		return nil, err
	}
	return vfs.DeferSyncs(vfs.OS(), logDir)
}

// writeCheckpoints marks all records as flushed and committed.
func writeCheckpoints(fsys vfs.FS, logDir string, logs []Exported, staying []string) error {
	starts, ends := offsets{}, offsets{}
	for _, l := range logs {
		tp := id.TopicPartition{Topic: l.Topic, Partition: l.Partition}
		starts[tp], ends[tp] = l.Start, l.End
	}
	for name, content := range map[string]offsets{recoveryPointFile: ends, highWatermarkFile: ends, logStartFile: starts} {
		if len(staying) > 0 {
			old, err := readOffsets(filepath.Join(filepath.Dir(staying[0]), name))
			if err != nil {
				return err
			}
			for _, path := range staying {
				if tp, ok := parseReplicaName(filepath.Base(path)); ok {
					content[tp] = old[tp]
				}
			}
		}
		if err := vfs.WriteFileAtomic(fsys, filepath.Join(logDir, name), content.encode()); err != nil {
			return err
		}
	}
	return nil
}
