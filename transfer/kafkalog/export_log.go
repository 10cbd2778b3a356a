package kafkalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A log is exported in three steps. delimit chooses its offsets. The replica's own batches, those below
// ownEnd, then pass through beginSegment and addOwn (export_original.go), which link a segment where they can.
// Last, complete appends what only the leader has (export_catchup.go) and closes the log. exportReplica runs
// these steps in one pass, and a followedReplica exports most batches ahead of them.
//
// A Magic below 2 is an old format, which has no transaction markers, headers or leader epochs. The writer's
// stopLinking turns a segment into a copy, once its content differs from its source file.

// logExport converts the batches of one log to a Format.
type logExport struct {
	source  vfs.FS // has the replica's log
	format  Format
	topicID id.TopicID
	writer  *kafkaWriter
	codecs  *record.Codecs
	buffer  []byte
	result  Exported
	ownEnd  id.Offset // where the replica's own batches end, and those of the leader begin
	// original, unless nil, has the current segment's remaining batches as Kafka stored them.
	original *originalSegment

	// For formats without transactions: the transactions whose records are left out, by producer ID.
	aborted   map[int64][]abortedTransaction
	undecided openTransactions
}

func newLogExport(fsys *vfs.Deferred, logDir string, tp id.TopicPartition, topicID id.TopicID, format Format) *logExport {
	if !format.TopicIDs {
		topicID = id.TopicID{}
	}
	return &logExport{source: vfs.OS(), format: format, topicID: topicID, codecs: record.NewCodecs(0), result: Exported{Topic: tp.Topic, Partition: tp.Partition},
		writer: &kafkaWriter{
			fs:        fsys,
			dir:       filepath.Join(logDir, replicaName(tp)),
			reserve:   WhileStopped,
			open:      openTransactions{},
			producers: producerState{},
		},
		aborted: map[int64][]abortedTransaction{}, undecided: openTransactions{}}
}

// exportReplica exports a whole log. It reads the log twice for an old format, first for the transactions' outcomes.
func (e *logExport) exportReplica(ctx context.Context, r ExportReplica, progress *meter) (err error) {
	own := &StoppedLog{}
	if r.Path != "" {
		if own, err = new(tail).readStoppedOn(e.source, r.Path); err != nil {
			return err
		}
	}
	// A log whose first batch is corrupt seems to be empty, and eachBatch would not verify it.
	seemsEmpty := r.Path != "" && own.Start == own.End
	if seemsEmpty && r.Fetch == nil {
		err = e.tolerate(r, own.requireEmpty())
		if err != nil {
			return err
		}
	}
	epochs := e.delimit(r, own.Position)
	if e.format.Magic < 2 {
		if err := e.findUncommitted(ctx, r); err != nil {
			return err
		}
	}
	current, active := id.Offset(-1), id.Offset(0)
	for base := range own.files {
		active = max(active, base)
	}
	err = e.eachBatch(ctx, r, func(segment id.Offset, b record.Batch) error {
		err := progress.read(ctx, int64(len(b)))
		if err == nil && segment != current {
			current = segment
			err = e.beginSegment(r, segment, own.files[segment], segment != active, b)
		}
		if err != nil {
			return err
		}
		return e.addOwn(b)
	})
	e.closeOriginal()
	if err != nil {
		return err
	}
	return e.complete(ctx, r, epochs)
}

// delimit sets the offsets of the export, and returns its leader epochs.
func (e *logExport) delimit(r ExportReplica, own Position) []log.EpochStart {
	e.result.Start, e.result.End, e.ownEnd = own.Start, own.End, own.End
	if r.Leader != nil {
		e.limitTo(own.commonEnd(*r.Leader), r.Leader)
	}
	if r.Fetch == nil {
		return own.Epochs
	}
	e.result.End = r.Leader.End
	return r.Leader.Epochs
}

// complete follows the replica's own batches.
func (e *logExport) complete(ctx context.Context, r ExportReplica, epochs []log.EpochStart) error {
	err := e.catchUp(ctx, r)
	if err != nil {
		return err
	}
	return e.close(epochs)
}

// suspend writes what has been converted, and frees the buffers until more follows.
func (e *logExport) suspend() error {
	e.codecs = record.NewCodecs(0)
	e.buffer = nil
	if o := e.original; o != nil {
		e.original = &originalSegment{file: o.file, read: o.read, own: o.own}
	}
	return e.writer.suspend()
}

// segmentBase accounts for releases before 0.11, which take the log start offset from the first file name.
func (e *logExport) segmentBase(base id.Offset) id.Offset {
	if e.format.Magic < 2 {
		return max(base, e.result.Start)
	}
	return base
}

// limitTo lowers the end offset. A replica of which nothing remains begins at the leader's log
// start offset.
func (e *logExport) limitTo(end id.Offset, leader *Position) {
	e.result.Start = max(e.result.Start, leader.Start)
	e.result.End = min(e.result.End, end)
	if e.result.End <= e.result.Start {
		e.result.Start, e.result.End = leader.Start, leader.Start
	}
	e.ownEnd = e.result.End
}

// eachBatch verifies the replica's log and calls fn for its batches below ownEnd.
func (e *logExport) eachBatch(ctx context.Context, r ExportReplica, fn func(segment id.Offset, b record.Batch) error) error {
	if e.result.Start == e.ownEnd {
		return nil
	}
	found, err := log.Inspect(e.source, r.Path, func(segment id.Offset, _ int64, b record.Batch) error {
		switch err := ctx.Err(); {
		case err != nil:
			return err
		case b.LastOffset() >= e.ownEnd:
			return nil // the leader does not have it
		case e.format.Magic < 2 && b.LastOffset() < e.result.Start:
			return nil // it is deleted, and an old release would serve it again
		}
		return fn(segment, b)
	})
	return cmp.Or(err, e.tolerate(r, damageIn(found)))
}

// tolerate returns err, unless that is corruption which the replica's export skips.
func (e *logExport) tolerate(r ExportReplica, err error) error {
	if !r.skips(err) {
		return err
	}
	e.result.Losses.CorruptLogs = 1
	return nil
}

func (r ExportReplica) skips(err error) bool {
	_, isCorruption := errors.AsType[*log.CorruptError](err)
	return isCorruption && r.SkipsCorruption
}

// damageIn ignores a torn tail, which the node would truncate.
func damageIn(found log.Inspection) error {
	if len(found.Damaged) == 0 || found.Torn {
		return nil
	}
	return fmt.Errorf("%w; %s", found.Damaged[0], corruptionRemedy(found.Damaged[0].Dir))
}

// corruptionRemedy is for the log in dir.
func corruptionRemedy(dir string) string {
	tp, _ := parseReplicaName(filepath.Base(dir))
	return fmt.Sprintf("let the running cluster restore the segment from another replica, or stop that node and run %s on its host, "+
		"so that the rollback uses another replica's log. If no other takes part, pass `%s` on every host instead, "+
		"which leaves out the rest of each corrupt segment",
		shell.Barnabas("data set-aside", dir).Code(), shell.Option("--accept-loss", tp.Topic))
}

// findUncommitted finds the aborted and open transactions. In a format without markers their
// records would appear committed.
func (e *logExport) findUncommitted(ctx context.Context, r ExportReplica) error {
	err := e.eachBatch(ctx, r, func(_ id.Offset, b record.Batch) error { return e.noteOutcome(b) })
	if err == nil {
		err = e.eachFetched(ctx, r, func(_ Chunk, b record.Batch) error { return e.noteOutcome(b) })
	}
	if r.Leader != nil && e.result.End < r.Leader.End { // only the leader knows how the open ones ended
		e.limitTo(e.undecided.stableOffset(e.result.End), r.Leader)
	}
	return err
}

// noteOutcome must see a transaction's marker before its records are added. It never fails.
func (e *logExport) noteOutcome(b record.Batch) error {
	if t, aborted := e.undecided.update(b); aborted {
		e.aborted[b.ProducerID()] = append(e.aborted[b.ProducerID()], t)
	}
	return nil
}

// generatedBatchBytes keeps generated batches far below Kafka's size limits.
const generatedBatchBytes = 64 << 10

// generate writes a log of an internal topic, from offset 0 and in leader epoch 0.
func (e *logExport) generate(batches []GeneratedBatch) error {
	for _, g := range batches {
		h := record.PlainHeader()
		h.LeaderEpoch = 0
		if g.Transactional {
			if e.format.Magic < 2 {
				e.result.Losses.UndecidedRecords += int64(len(g.Records))
				continue
			}
			h.Transactional, h.ProducerID, h.ProducerEpoch, h.BaseSequence = true, g.ProducerID, g.ProducerEpoch, 0
		}
		for records := slices.Clone(g.Records); len(records) > 0; {
			n := 0
			for size := 0; n < len(records) && size < generatedBatchBytes; n++ {
				size += len(records[n].Key) + len(records[n].Value)
				records[n].Offset = e.result.End + id.Offset(n)
			}
			b, err := e.codecs.Build(nil, h, records[:n])
			if err == nil && e.result.End == 0 {
				err = e.writer.roll(0, "", false)
			}
			if err == nil {
				err = e.add(b)
			}
			if err != nil {
				return err
			}
			records, e.result.End = records[n:], e.result.End+id.Offset(n)
		}
	}
	e.result.Losses.Timestamps = 0 // the values carry the times that matter
	return e.close([]log.EpochStart{{}})
}

func (e *logExport) close(epochs []log.EpochStart) error {
	epochs = slices.DeleteFunc(slices.Clone(epochs), func(s log.EpochStart) bool { return s.Start >= e.result.End })
	if e.format.Magic < 2 || e.result.Start == e.result.End {
		epochs = nil
	}
	err := e.writer.close(e.result.End, epochs, e.topicID)
	e.result.WrittenBytes, e.result.NeededBytes = e.writer.written, e.writer.written+e.writer.overhead
	return err
}

// add exports a batch in the format and with a codec that the release can read.
func (e *logExport) add(b record.Batch) (err error) {
	isOldFormat := e.format.Magic < 2
	if isOldFormat && e.dropUncommitted(b) {
		return nil
	}
	isEmptiedMarker := b.IsControl() && b.Count() == 0 // by compaction
	if isEmptiedMarker && !e.format.TopicIDs {         // the releases before topic IDs fail on it
		return e.writer.stopLinking()
	}
	codec := e.format.codecFor(b.Codec())
	if codec != b.Codec() {
		e.result.Losses.Recompressed += int64(b.Count())
		b, err = e.codecs.Recompress(b, codec)
		if err == nil {
			err = e.writer.stopLinking()
		}
		if err != nil {
			return err
		}
	}
	if isOldFormat {
		return e.downConvert(b)
	}
	if len(b) > e.maxMessageBytes() {
		e.result.Losses.Oversized++
	}
	return e.writer.appendBatch(b)
}

// codecFor returns the codec with which a batch is exported.
func (f Format) codecFor(stored record.Codec) record.Codec {
	supportsZstd := f.Zstd && f.Magic >= 2
	switch {
	case f.Uncompressed:
		return record.None
	case stored == record.Zstd && !supportsZstd:
		return record.Gzip
	}
	return stored
}

func (e *logExport) maxMessageBytes() int { return cmp.Or(e.format.MaxMessageBytes, math.MaxInt32) }

// dropUncommitted reports whether a batch has no committed records. It counts aborted and undecided ones as Losses.
func (e *logExport) dropUncommitted(b record.Batch) bool {
	if b.IsControl() || !b.IsTransactional() {
		return b.IsControl()
	}
	if first, ok := e.undecided[b.ProducerID()]; ok && first <= b.BaseOffset() {
		e.result.Losses.UndecidedRecords += int64(b.Count())
		return true
	}
	aborted := e.aborted[b.ProducerID()]
	i := sort.Search(len(aborted), func(i int) bool { return aborted[i].marker > b.BaseOffset() })
	if i < len(aborted) && aborted[i].first <= b.BaseOffset() {
		e.result.Losses.AbortedRecords += int64(b.Count())
		return true
	}
	return false
}

func (e *logExport) downConvert(b record.Batch) error {
	rules := record.DownRules{Magic: e.format.Magic, From: max(b.BaseOffset(), e.result.Start), MaxBytes: e.maxMessageBytes(), AtLeastOne: true}
	timestamp, losses := record.NoTimestamp, &e.result.Losses
	err := eachRecord(e.codecs, b, func(rec *record.Record) error {
		if rec.Offset < rules.From {
			return nil
		}
		if rec.HeaderCount() > 0 {
			losses.Headers++
		}
		if b.ProducerID() >= 0 {
			losses.ProducerIDs++
		}
		if rules.Magic > 0 {
			timestamp = max(timestamp, rec.Timestamp)
		} else if rec.Timestamp != record.NoTimestamp {
			losses.Timestamps++
		}
		return nil
	})
	// A wrapper above the size limit becomes uncompressed messages, in several steps.
	for err == nil && rules.From <= b.LastOffset() {
		var down record.Down
		if down, err = e.codecs.DownConvert(e.buffer[:0], b, rules); err != nil || len(down.Set) == 0 {
			break
		}
		if len(down.Set) > rules.MaxBytes {
			losses.Oversized++
		}
		size, _, _ := record.Peek(down.Set)
		err = e.writer.append(down.Set, rules.From, record.LastMessage(down.Set[:size]), timestamp)
		e.buffer, rules.From = down.Set, down.Next
	}
	return err
}
