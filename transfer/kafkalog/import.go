package kafkalog

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// This file plans an import and runs it on a pool of workers. Each replica is imported by a replicaImport
// (import_replica.go) into a target, which keeps the manifest (manifest.go).

// Dir pairs one of Kafka's log directories with the directory that receives its replicas. Hard
// links need both on the same mount.
type Dir struct {
	Source, Target string
	// Corrupt names the segments whose invalid batches are left out, as SegmentKey does.
	Corrupt []string
	// LinkOld links sealed segments in message format v0 or v1 instead of copying them. The broker
	// then converts them whenever it reads them.
	LinkOld bool
}

// listSource is listLogDir without the directory that contains the target, which may be named like
// a replica.
func (d Dir) listSource() (replicas map[id.TopicPartition]string, ignored []string, err error) {
	replicas, ignored, err = listLogDir(d.Source)
	maps.DeleteFunc(replicas, func(_ id.TopicPartition, path string) bool {
		relative, err := filepath.Rel(path, d.Target)
		return err == nil && filepath.IsLocal(relative)
	})
	return replicas, ignored, err
}

// Options controls Prepare and Finish.
type Options struct {
	// BytesPerSecond limits reads from Kafka's segments. 0 means no limit.
	BytesPerSecond int64
	// Progress, unless nil, receives byte counts. Calls are frequent and never concurrent.
	Progress func(done, total int64)
	// Include, unless nil, selects replicas. Kafka's internal topics are never imported.
	Include func(id.TopicPartition) bool
	// TopicIDs lets Prepare write the files that complete a log, so that Finish writes nothing for a
	// replica without new records.
	TopicIDs map[string]id.TopicID
	// LogStarts has log start offsets that may be newer than Kafka's checkpoints. Only Finish needs them.
	LogStarts map[id.TopicPartition]id.Offset
	// FS, unless nil, wraps the operating system's file system for the files of the imported logs.
	FS vfs.FS
}

// Stats counts the work of one call.
type Stats struct {
	Replicas     int   `json:"replicas"`
	ReadBytes    int64 `json:"readBytes"`
	LinkedBytes  int64 `json:"linkedBytes"`
	WrittenBytes int64 `json:"writtenBytes"`
	// ExcludedOffsets are missing from the segments of Dir.Corrupt.
	ExcludedOffsets int64 `json:"excludedOffsets,omitempty"`
	// Links is the number of hard links that Finish makes.
	Links int `json:"-"`
}

// Prepare imports the current content of Kafka's logs while Kafka runs. A later call imports only
// what has changed. It leaves no hard links, which would keep Kafka's retention from freeing space:
// Finish makes them. It must not be called once a node has used a target directory, because it
// discards whatever the source does not have.
func Prepare(ctx context.Context, dirs []Dir, opts Options) (Stats, error) {
	_, stats, err := (&importRun{opts: opts, topicIDs: opts.TopicIDs}).run(ctx, dirs)
	return stats, err
}

// Finish is Prepare for a stopped Kafka, and also makes the logs ready to open. It leaves out
// topics that are not in topicIDs.
func Finish(ctx context.Context, dirs []Dir, topicIDs map[string]id.TopicID, opts Options) ([]Summary, Stats, error) {
	return (&importRun{opts: opts, final: true, topicIDs: topicIDs}).run(ctx, dirs)
}

// importRun is one call of Prepare or Finish.
type importRun struct {
	opts     Options
	final    bool // Kafka has stopped, as in Finish; a rehearsal also sets it
	topicIDs map[string]id.TopicID
	meter    meter
}

// importWorker holds the buffers and counters of one goroutine.
type importWorker struct {
	reader *reader
	output *bufio.Writer
	stats  Stats
}

func (run *importRun) run(ctx context.Context, dirs []Dir) (summaries []Summary, stats Stats, err error) {
	run.meter.bytesPerSecond, run.meter.report = run.opts.BytesPerSecond, run.opts.Progress
	replicas := map[id.TopicPartition]*replicaImport{}
	for _, dir := range dirs {
		t, openErr := openTargetOn(cmp.Or(run.opts.FS, vfs.OS()), dir)
		if openErr != nil {
			return nil, stats, openErr
		}
		// Completed work is kept after an error too.
		defer func() { err = cmp.Or(err, t.commit(), t.fs.Close()) }()
		// closing leaves each imported log as a clean shutdown would, so that the broker opens it without a scan.
		closing := log.CloseAll(t.fs, t.Target)
		defer func() { err = cmp.Or(err, closing.End()) }()
		if err := run.plan(t, closing, replicas); err != nil {
			return nil, stats, err
		}
	}
	var pool [workers]importWorker
	idle := make(chan *importWorker, workers)
	for i := range pool {
		pool[i] = importWorker{reader: newReader(), output: bufio.NewWriterSize(nil, bufferSize)}
		idle <- &pool[i]
	}
	order := sortedPartitions(replicas)
	err = parallel.For(ctx, len(order), workers, func(ctx context.Context, i int) error {
		w := <-idle
		defer func() { idle <- w }()
		return replicas[order[i]].do(ctx, w)
	})
	stats.Replicas = len(order)
	for _, w := range pool {
		stats.ReadBytes += w.stats.ReadBytes
		stats.ExcludedOffsets += w.stats.ExcludedOffsets
		stats.LinkedBytes += w.stats.LinkedBytes
		stats.Links += w.stats.Links
		stats.WrittenBytes += w.stats.WrittenBytes
	}
	if err != nil {
		return nil, stats, err
	}
	run.meter.advance(run.meter.total)
	if run.final {
		for _, tp := range order {
			summaries = append(summaries, *replicas[tp].target.state(tp).Summary)
		}
	}
	return summaries, stats, nil
}

func (run *importRun) reserve() Reserve {
	if run.final {
		return WhileStopped
	}
	return WhileServing
}

func (run *importRun) includes(tp id.TopicPartition) bool {
	_, known := run.topicIDs[tp.Topic]
	switch {
	case isInternal(tp.Topic):
		return false // its content becomes metadata
	case run.final && !known:
		return false // the cluster no longer has the topic; during Prepare it may just have been created
	}
	return run.opts.Include == nil || run.opts.Include(tp)
}

// plan adds the replicas of one log directory, and removes earlier imports of replicas that it no
// longer has.
func (run *importRun) plan(t *target, closing *log.Closing, replicas map[id.TopicPartition]*replicaImport) error {
	sources, _, err := t.listSource()
	if err != nil {
		return err
	}
	checkpoints, err := readCheckpoints(t.Source)
	if err != nil {
		return err
	}
	checkpoints.logStart = checkpoints.logStart.raisedTo(run.opts.LogStarts)
	// A replica's directory in ProgressDir is created before its log and deleted after it, so it marks the
	// logs that an import may change.
	imported, importedErr := ListReplicas(filepath.Join(t.Target, ProgressDir))
	existing, existingErr := ListReplicas(t.Target)
	if err := errors.Join(importedErr, existingErr); err != nil {
		return err
	}
	for tp, path := range existing {
		if imported[tp] == "" {
			return fmt.Errorf("%s was not created by this migration and will not be overwritten; move it away or use an empty directory", path)
		}
	}
	for _, tp := range slices.Concat(slices.Collect(maps.Keys(imported)), slices.Collect(maps.Keys(t.manifest))) {
		if sources[tp] == "" || !run.includes(tp) {
			if err := t.remove(tp); err != nil {
				return err
			}
		}
	}
	for tp, path := range sources {
		if !run.includes(tp) {
			continue
		}
		if other := replicas[tp]; other != nil {
			return fmt.Errorf("both %s and %s exist; move the outdated one out of Kafka's log directories", other.source, path)
		}
		replicas[tp] = &replicaImport{run: run, target: t, closing: closing, tp: tp, source: path, dir: t.replicaDir(tp), checkpoints: checkpoints}
		if run.opts.Progress != nil {
			run.meter.total += segmentBytes(path)
		}
	}
	return nil
}

// segmentBytes estimates the size of a log for progress reports. Errors surface when the log is read.
func segmentBytes(dir string) (total int64) {
	names, _ := readNames(dir)
	segments, _ := resolveSegments(dir, names)
	for _, s := range segments {
		total += s.info.Size()
	}
	return total
}
