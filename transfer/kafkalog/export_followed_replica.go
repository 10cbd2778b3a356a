package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A Following (export_following.go) has one followedReplica for each replica.
// Each round calls follow, and finish is called once the node has stopped.
//
// The tail (export_tail.go) is the reading position: tail.Offset is the first offset that has not been read.
// After errOutdated, what was read no longer matches the log, and the replica's export begins again. After
// errReplaced, the reading can be repeated.

// followedReplica feeds the logExport of one replica with the batches that the node appends.
//
// Invariant: the export is a valid log with every record of the replica below the tail. It may also have
// records that compaction has removed since, because Kafka compacts again, but never without the tombstones
// and markers that follow them. After an error for which isResumable is false, it must be discarded.
type followedReplica struct {
	ExportReplica
	export *logExport
	tail   tail
	source segmentFile // of the last exported batch
	// scout reads ahead for the outcomes of transactions, which a format without markers needs. It is nil
	// until the first transactional batch.
	scout *tail

	// These describe the log and the tail when the invariant was last verified.
	start, deletesFrom, newest, verifiedTo id.Offset

	dirTime time.Time // the directory's before the last complete round

	// isCorrupt leaves the log to Finish, which reads it in full and skips the corruption.
	isCorrupt bool
}

// round describes one step of all replicas.
type round struct {
	meter *meter
	// margin is the number of bytes at the end of each log that are left for later.
	margin int64
	limit  id.Offset // of the batches to read
}

// isResumable reports whether the export and the tail are intact after an error.
func isResumable(ctx context.Context, err error) bool {
	wasInterrupted := ctx.Err() != nil && errors.Is(err, ctx.Err())
	return wasInterrupted || errors.Is(err, errReplaced)
}

// isIdle reports whether the node has probably changed nothing. A wrong guess only leaves work for later.
func (f *followedReplica) isIdle(dirTime time.Time) bool {
	if !dirTime.Equal(f.dirTime) {
		return false
	}
	var read int64 // of the newest segment
	if f.isNewest(f.tail.segment) {
		read = f.tail.Position
	}
	info, err := os.Stat(filepath.Join(f.Path, segmentName(f.newest, ".log")))
	return err == nil && info.Size() == read
}

func (f *followedReplica) isNewest(segment id.Offset) bool { return segment >= f.newest }

// follow exports what is new in a log that the node may be writing.
func (f *followedReplica) follow(ctx context.Context, r round) error {
	dir, err := os.Stat(f.Path)
	if err != nil || f.isIdle(dir.ModTime()) {
		return err
	}
	err = f.reconcile(ctx, 0)
	if err == nil {
		err = f.readNew(ctx, r)
	}
	if err == nil {
		err = f.reconcile(ctx, 0)
	}
	if err == nil {
		f.dirTime = dir.ModTime()
	}
	suspendErr := f.export.suspend()
	if suspendErr != nil {
		return suspendErr
	}
	return err
}

var errTransactional = errors.New("a transaction's outcome is unknown")

// readNew stops at the first open transaction if the format has no markers.
func (f *followedReplica) readNew(ctx context.Context, r round) error {
	if f.scout == nil {
		err := f.exportBatches(ctx, r)
		if !errors.Is(err, errTransactional) {
			return err
		}
		f.scout = f.tail.clone()
	}
	err := f.findOutcomes(ctx, r)
	if err != nil {
		return err
	}
	r.limit = f.export.undecided.stableOffset(f.scout.Offset)
	return f.exportBatches(ctx, r)
}

// readRound advances t through the batches of a round, and passes them on to fn.
func (f *followedReplica) readRound(ctx context.Context, r round, t *tail, fn func(segmentFile, record.Batch) error) error {
	return t.read(f.Path, func(file segmentFile, position int64, b record.Batch) error {
		bytesAfter := file.info.Size() - position - int64(len(b))
		hasMargin := r.margin > 0 && f.isNewest(file.base)
		inMargin := hasMargin && bytesAfter < r.margin
		if inMargin || b.LastOffset() >= r.limit {
			return errEnough
		}
		err := r.meter.read(ctx, int64(len(b)))
		if err != nil {
			return err
		}
		return fn(file, b)
	})
}

func (f *followedReplica) findOutcomes(ctx context.Context, r round) error {
	return f.readRound(ctx, r, f.scout, func(_ segmentFile, b record.Batch) error { return f.export.noteOutcome(b) })
}

func (f *followedReplica) exportBatches(ctx context.Context, r round) error {
	return f.readRound(ctx, r, &f.tail, func(file segmentFile, b record.Batch) error {
		isOldFormat := f.Format.Magic < 2
		outcomeIsUnknown := b.IsTransactional() && f.scout == nil
		switch {
		case isOldFormat && outcomeIsUnknown:
			return errTransactional
		case isOldFormat && b.LastOffset() < f.export.result.Start:
			return nil // it is deleted, and an old release would serve it again
		}
		err := f.enterFile(file, b)
		if err != nil {
			return err
		}
		return f.export.addOwn(b)
	})
}

// enterFile prepares the writer for a batch of a file.
func (f *followedReplica) enterFile(file segmentFile, b record.Batch) error {
	e := f.export
	previous := f.source
	f.source = file
	isNewSegment := e.writer.segment == nil || file.base >= f.tail.Offset
	if isNewSegment {
		err := e.beginSegment(f.ExportReplica, file.base, filepath.Base(file.path), true, b)
		if !isStill(file.path, file.info) { // the writer may have opened its successor
			return fmt.Errorf("%w: %s was replaced", errOutdated, file.path)
		}
		return err
	}
	e.writer.segment.modTime = file.info.ModTime()
	// If compaction has replaced the file in the middle of a segment, the exported segment combines two files,
	// and can be a link to neither.
	if os.SameFile(file.info, previous.info) {
		return nil
	}
	e.closeOriginal()
	return e.writer.stopLinking()
}

// reconcile checks the invariant against the node's compactions, and follows its deletions. leaderStart is
// the log start offset of the partition's leader, or 0.
func (f *followedReplica) reconcile(ctx context.Context, leaderStart id.Offset) error {
	now, err := log.ReadOutline(vfs.OS(), f.Path)
	if err != nil {
		return err
	}
	hasRecords := f.export.writer.segment != nil
	// Compaction may have removed tombstones and markers below DeletesFrom. If that offset has advanced past
	// what had been read at the last check, the export may have a record without the tombstone that deletes it.
	mayLackTombstones := now.DeletesFrom > max(f.deletesFrom, f.verifiedTo)
	if hasRecords && mayLackTombstones {
		return fmt.Errorf("%w: compaction has removed tombstones or markers before they were read", errOutdated)
	}
	earlierStart := f.start
	f.start = max(now.Start, leaderStart)
	f.deletesFrom = now.DeletesFrom
	f.newest = slices.Max(slices.Collect(maps.Keys(now.Files)))
	f.verifiedTo = f.tail.Offset
	f.export.result.Start = f.start
	if hasRecords && f.start > earlierStart {
		return f.deleteBelow(context.WithoutCancel(ctx), f.start)
	}
	return nil
}

// deleteBelow removes what the node has deleted, which also lets hard links free their space.
func (f *followedReplica) deleteBelow(ctx context.Context, start id.Offset) error {
	bases, err := f.exportedBases()
	if err != nil {
		return err
	}
	// A segment ends where the next begins. The last one is still being written, and stays.
	for len(bases) > 1 && bases[1] <= start {
		err = f.removeSegment(bases[0])
		if err != nil {
			return err
		}
		bases = bases[1:]
	}
	allDeleted := start >= f.tail.Offset
	mustTrim := f.Format.Magic < 2 && bases[0] < start // see segmentBase
	trimsOpenSegment := mustTrim && len(bases) == 1
	switch {
	case allDeleted, trimsOpenSegment: // beginning again costs at most a segment
		return fmt.Errorf("%w: its first records were deleted", errOutdated)
	case mustTrim:
		return f.exportHead(ctx, bases[0], start, bases[1])
	}
	return nil
}

// exportedBases lists the exported segments, the last of which is still being written.
func (f *followedReplica) exportedBases() ([]id.Offset, error) {
	current := f.export.writer.segment.base
	bases := []id.Offset{current}
	names, err := readNames(f.export.writer.dir)
	for _, name := range names {
		base, parseErr := strconv.ParseInt(strings.TrimSuffix(name, ".log"), 10, 64)
		if parseErr == nil && id.Offset(base) != current {
			bases = append(bases, id.Offset(base))
		}
	}
	slices.Sort(bases)
	return bases, err
}

func (f *followedReplica) removeSegment(base id.Offset) (err error) {
	for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(f.export.writer.dir, segmentName(base, suffix))))
	}
	return err
}

// exportHead replaces the first exported segment by one with the offsets from start to end.
func (f *followedReplica) exportHead(ctx context.Context, base, start, end id.Offset) error {
	w := f.export.writer
	head := &followedReplica{ExportReplica: f.ExportReplica, export: f.newExport(w.fs, filepath.Dir(w.dir)), scout: f.scout}
	defer head.close()
	head.export.writer.reserve = w.reserve
	head.export.aborted = f.export.aborted
	head.export.result.Start = start
	err := f.removeSegment(base)
	if err == nil {
		err = head.exportBatches(ctx, round{meter: new(meter), limit: end})
	}
	if err == nil && head.export.writer.segment != nil {
		err = head.export.writer.seal()
	}
	if errors.Is(err, errReplaced) { // the old segment is gone, so this cannot be resumed
		return fmt.Errorf("%w: %v", errOutdated, err)
	}
	return err
}

// finish completes the export of a stopped log, for the replica as the brokers have agreed on it.
func (f *followedReplica) finish(ctx context.Context, r ExportReplica, own *StoppedLog) error {
	e := f.export
	e.writer.reserve = WhileStopped
	epochs := e.delimit(r, own.Position)
	readTo := f.tail.Offset
	if f.scout != nil {
		readTo = max(readTo, f.scout.Offset)
	}
	if readTo > e.ownEnd {
		return fmt.Errorf("%w: the leader lacks its last records", errOutdated)
	}
	var err error
	if e.writer.segment != nil {
		err = f.reconcile(ctx, e.result.Start)
	}
	rest := round{meter: new(meter), limit: e.ownEnd}
	if err == nil && f.Format.Magic < 2 {
		err = f.findLastOutcomes(ctx, r, rest)
	}
	if err == nil && e.result.Start < e.ownEnd {
		err = f.exportBatches(ctx, rest)
	}
	e.closeOriginal()
	if err != nil {
		return err
	}
	return e.complete(ctx, r, epochs)
}

func (f *followedReplica) findLastOutcomes(ctx context.Context, r ExportReplica, rest round) error {
	if f.scout == nil {
		f.scout = f.tail.clone()
	}
	err := f.findOutcomes(ctx, rest)
	if err != nil {
		return err
	}
	return f.export.eachFetched(ctx, r, func(_ Chunk, b record.Batch) error { return f.export.noteOutcome(b) })
}

func (f *followedReplica) close() {
	f.export.closeOriginal()
	f.export.writer.abandon()
}

// discard deletes the export.
func (f *followedReplica) discard() error {
	f.close()
	return os.RemoveAll(f.export.writer.dir)
}

// everything is the limit of a round that reads to the end.
const everything id.Offset = math.MaxInt64
