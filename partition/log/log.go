// Package log stores one partition's segments, indexes, leader epochs and producer state on a
// vfs.FS. Open recovers a Log; Closing and Closed speed up restarts; Importer adopts Kafka's
// segments; Move copies a log to another disk.
//
// # Files
//
// NNN.log, NNN.index, NNN.timeindex, NNN.txnindex, leader-epoch-checkpoint and partition.metadata
// are byte-compatible with Apache Kafka 1.1 to 4.x. barnabas.checkpoint holds the log start offset,
// recovery point and clean-close flag. NNN.producers holds producer state and open transactions at
// offset NNN, with five batches per producer where Kafka's .snapshot has one. NNN.posmap marks a
// segment in an old message format, which is converted when it is read (mapped.go).
//
// # Terms
//
//   - The active segment takes the appends. Its indexes are in memory, written on roll or Close, and
//     rebuilt after a crash. A segment is sealed once it has been rolled.
//   - A view is one immutable state of a log. Its generation rises when records are removed or replaced.
//   - The checkpoint file is barnabas.checkpoint. Its recovery point is the offset below which Open
//     need not scan sealed segments.
//   - A description is all that is needed to serve a log without a scan (description.go). Closing writes
//     one at shutdown. A Checkpointer writes one for an open log, which is called a recovery checkpoint.
//   - A stamp is the size and modification time of a file or directory, and identifies its version.
//   - A hole is a range of offsets removed by compaction. A loose log may have holes between its
//     segments too, so the loss of a segment's end cannot be detected there.
//   - A torn write is an invalid, unsynced end of the active segment, which is normal after a crash.
//     Any other invalid bytes are corruption.
//   - A marker is the control batch that ends a transaction. A start mark is a file that holds the log
//     start offset on a full disk (startmark.go).
//   - An empty batch has offsets and a producer but no records. An emptied marker is a marker whose record
//     compaction has removed. It stays to preserve its producer's epoch or the end of a segment, and some consumers
//     fail on it.
//   - A transaction is unstable while it holds back the last stable offset: until the high watermark has passed its
//     marker. Type unstable tracks those, and yields the transaction index entry of each abort (transactions.go).
//   - A snapshot is the producer state at an offset.
//   - A skip is corruption that was passed while state was derived from the batches (skipped.go).
//   - The function scan reads whole batches and checks their CRCs and offsets. Invalid bytes are no error of it:
//     its scanEnd has their position, the offset expected there and the cause. seek reads only headers, checks no
//     CRC, and stops at the first for which its callback returns true.
//   - Verified bytes are those of a segment that this process has written or checked. Only they may be sent with
//     sendfile, which checks no CRC. verifiedFrom(size) counts the first size bytes as unverified (sendfile.go).
//   - A Tail is the end offset and CRC of the last batch, which replicas compare to detect divergence (tail.go).
//   - A placeholder is an empty segment that Open creates in place of lost ones.
//   - A position counts bytes in a segment, whereas an offset counts records in the log. Segment i of a view is
//     sealed[i], or the active segment if i is len(sealed).
//   - A mapped segment is one with a .posmap file. Its size and positions refer to the converted bytes.
//   - DeletesFrom and ReplacedBy bound what compaction has removed. Below the first, tombstones and markers may
//     be gone. Below the second are all records that have superseded an older one (compact.go).
//   - A log's parts are the fields of Log that own its state besides the view, such as its producers and
//     durability.
//   - The commit journal is a log directory's write-ahead file, which makes appends to many logs durable with one
//     sync (package journal).
//   - A wrapper is a compressed message of format v0 or v1, which holds the records of one batch.
//   - To set records aside is to move them to a *-stray directory, which is left to the operator.
//   - To thin an index is to drop some of the active segment's entries, which bounds their memory (thinning.go).
//   - To fail a log is to make it reject writes until it is opened again (durability.go).
//
// A batch's CRC covers neither its base offset nor its leader epoch, and the offset and time indexes have no
// checksum. Many checks in this package therefore confirm such a value by a neighbouring batch.
//
// # Durability
//
// A batch is durable once Sync has returned an offset past it. A sealed segment is durable before
// the next one exists, and its indexes before the recovery point passes it. Directory entries are
// synced before their files' data counts as durable. After a failed sync the log rejects writes
// with ErrFailed, and the next Open rewrites what lies beyond Config.DurableTo (see vfs.Rewrite).
//
// # Concurrency
//
// A mutex serializes appends, truncation, checkpoints and Close. Readers use an immutable view and
// block only while files are being replaced. Sync runs concurrently with appends. A Log has no
// timer or clock: callers pass the time in milliseconds. Only Config.BackgroundRolls starts goroutines.
//
// That mutex is called the writer lock. The lock order is the writer lock, durability.mu, Log.replacing.
// Truncation and retention remove data without waiting for readers, so a reader compares the view's generation
// after its read, and discards the result if that has changed.
//
// # Planted bugs
//
// A comment that begins with "plant:" defines a deliberate bug, which shows that the tests can find it. Only a
// build with PLANT set compiles it (docs/dev/TESTING.md).
package log

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
)

// Log is an open partition log. It is safe for concurrent use.
//
// Its own methods append, read, sync, truncate and close. Every other job has a type of its own, which a method of
// that name returns: Retention, Cleaner, Repairer, Restorer, TimeIndex, Producers and Wrappers.
type Log struct {
	files    logFiles
	segments segmentSet

	// These own the state that the jobs share. Each alone changes its fields, and none knows the Log.
	durability durability
	recovery   recoveryState
	rolls      unfinishedRolls
	producers  producerState
	compaction compactionState

	reader        viewReader
	replayer      replayer
	roller        roller
	swapper       swapper
	timeIndex     TimeIndex
	producerTable ProducerTable
	wrappers      Wrappers

	// checkpointer belongs to the DescriptionStore of the log's directory, once the log is open.
	checkpointer checkpointerState

	forgetAt  atomic.Int64 // the log end when Forget was called last
	evictedTo atomic.Int64 // position in the active segment; see TrimPageCache
}

// unopened returns a Log without a view. cfg has its defaults.
func unopened(fsys vfs.FS, dir string, cfg Config) *Log {
	files := logFiles{fsys, dir}
	l := &Log{
		files:      files,
		durability: durability{logFiles: files},
		recovery:   recoveryState{logFiles: files},
		producers:  producerState{logFiles: files},
		compaction: compactionState{logFiles: files},
	}
	l.rolls = unfinishedRolls{logFiles: files, durability: &l.durability}
	l.segments = segmentSet{
		files: files, durability: &l.durability, rolls: &l.rolls,
		linked: linkedSegments{files: files, durability: &l.durability},
	}
	l.reader = viewReader{files: files, compaction: &l.compaction, wrongEpochs: wrongEpochs{logger: cfg.Logger, dir: dir}}
	l.replayer = replayer{
		files: files, reader: &l.reader, compaction: &l.compaction, producers: &l.producers, logger: cfg.Logger,
	}
	l.roller = roller{
		files: files, segments: &l.segments, durability: &l.durability, recovery: &l.recovery, rolls: &l.rolls,
		producers: &l.producers,
	}
	l.swapper = swapper{segments: &l.segments, durability: &l.durability, compaction: &l.compaction, producers: &l.producers}
	l.timeIndex = TimeIndex{files: files, segments: &l.segments, compaction: &l.compaction, reader: &l.reader}
	l.producerTable = ProducerTable{files: files, segments: &l.segments, producers: &l.producers, replayer: &l.replayer}
	l.segments.writer.cfg = cfg
	return l
}

// loadedLog is the result of an opener or a resumer, apart from what they have stored in the log's parts.
type loadedLog struct {
	view       view
	syncedEnd  id.Offset // it also becomes the recovery point
	bytesSince int64     // bytes of the active segment that follow its last index entry
	settled    bool      // Close has nothing to write
}

// adopt makes a log from unopened ready for use. Nobody else has the log yet.
func (l *Log) adopt(found loadedLog) {
	l.segments.writer.bytesSince = found.bytesSince
	l.segments.writer.settled = found.settled
	l.durability.setEnd(found.syncedEnd)
	l.recovery.setPoint(found.syncedEnd)
	l.segments.current.Store(new(found.view))
	l.segments.countSmall(found.view.sealed)
}

// LogStart is the first offset that may be read. It falls only by truncation below it.
func (l *Log) LogStart() id.Offset { return l.segments.current.Load().start }

// LogEnd is the offset that the next record gets.
func (l *Log) LogEnd() id.Offset { return l.segments.current.Load().end }

// SyncedEnd is the offset below which everything is durable. It may be read without a Sync, and falls only by
// truncation.
func (l *Log) SyncedEnd() id.Offset { return l.durability.end() }

// Size is how many bytes the .log files hold.
func (l *Log) Size() int64 {
	v := l.segments.current.Load()
	total := v.active.size
	for _, s := range v.sealed {
		total += s.storedSize()
	}
	return total
}

// Dir is the log's directory.
func (l *Log) Dir() string { return l.files.dir }

// Failed returns why the log takes no more writes, or nil.
func (l *Log) Failed() error { return l.durability.failure() }

// SetConfig changes the configuration; it counts from the next append on. TopicID, Logger and Small stay.
func (l *Log) SetConfig(cfg Config) error {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	cfg.TopicID = l.segments.writer.cfg.TopicID
	cfg.Logger = l.segments.writer.cfg.Logger
	cfg.Small = l.segments.writer.cfg.Small
	l.segments.writer.cfg = cfg
	return nil
}

// Sync makes all that was appended before the call durable and returns the offset below which everything now is.
// It may run beside appends and reads; one fdatasync, none if nothing is dirty. After an error the log has failed.
func (l *Log) Sync() (id.Offset, error) {
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	return l.durability.syncLocked(l.segments.current.Load())
}

// Mark is a log's write position before a sync of the whole file system, or a journal commit.
type Mark struct {
	gen uint64
	end id.Offset
}

// Mark returns the position to pass to SyncedTo after syncing the file system.
func (l *Log) Mark() Mark {
	v := l.segments.current.Load()
	return Mark{v.gen, v.end}
}

// SyncedTo records that the file system was synced after m was taken. It returns false if the log
// was meanwhile truncated, closed or otherwise invalidated, or is on another file system than its
// parent directory. It then needs its own Sync. So does a log that is busy with a roll or another sync:
// the caller serves many logs, and must not wait for one.
func (l *Log) SyncedTo(m Mark) bool {
	if !l.durability.mu.TryLock() {
		return false
	}
	defer l.durability.mu.Unlock()
	v := l.segments.current.Load()
	switch {
	case v.gen != m.gen:
		return false // other records may now have the marked offsets
	case l.Failed() != nil:
		return false // the kernel may have dropped pages, which no later sync writes
	case !journal.OnVolume(v.active.log):
		return false // the sync did not cover this file
	}
	l.durability.advance(m.end)
	return true
}

// Checkpoint makes the log durable and writes what shortens the next recovery: recovery point, epochs, producer
// state. Rolls and Close do it by themselves.
func (l *Log) Checkpoint() error {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.writable()
	if err != nil || l.segments.writer.settled {
		return err
	}
	if _, err := l.Sync(); err != nil {
		return err
	}
	if err := l.files.writeEpochs(v.epochs); err != nil {
		return err
	}
	l.recovery.setPoint(v.end)
	return l.recovery.writeCheckpoint(checkpointAt(v))
}

// Close persists all state, so that the next Open needs no scan, and closes the files. A failed log
// is only closed. Concurrent and later calls get ErrClosed. Use Closing for many logs.
func (l *Log) Close() error {
	return l.close(func(v *view) error {
		if l.segments.writer.settled {
			return nil
		}
		return l.writeCleanState(v)
	})
}

// Abandon closes a log that is about to be deleted, without syncing its active segment. Sealed
// segments stay durable, because Open relies on that if the deletion is called off.
func (l *Log) Abandon() error {
	return l.close(func(v *view) error {
		journal.Abandon(v.active.log)
		return nil
	})
}

// close calls last, unless the log has failed, and closes the files.
func (l *Log) close(last func(*view) error) error {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	v := l.segments.current.Load()
	if v.closed {
		return nil
	}
	failedBefore := l.Failed() != nil
	err := l.rolls.finish()
	// An earlier failure is no error of Close, and the state of a failed log must not be written.
	if failedBefore {
		err = nil
	} else if err == nil {
		err = last(v)
	}
	return errors.Join(err, l.closeFiles(v))
}

// writeCleanState writes everything that Open needs to skip recovery.
func (l *Log) writeCleanState(v *view) error {
	if _, err := l.durability.syncLocked(l.segments.current.Load()); err != nil {
		return err
	}
	if err := v.active.writeIndexes(l.files.fs, l.files.dir); err != nil {
		return err
	}
	if err := l.producers.write(v); err != nil {
		return err
	}
	if err := l.files.writeEpochs(v.epochs); err != nil {
		return err
	}
	// The checkpoint file vouches for all the others, so it is written last.
	return l.recovery.writeCheckpoint(cleanCheckpointAt(v))
}

// closeFiles publishes the closed state and closes every file.
func (l *Log) closeFiles(v *view) error {
	next := *v
	next.closed = true
	next.gen++
	l.segments.current.Store(&next)
	l.segments.countSmall(nil)
	return v.closeSegments()
}

// SegmentInfo describes a segment, for ListOffsets v0 and for retention.
type SegmentInfo struct {
	Base         id.Offset
	Size         int64 // bytes of the .log file
	ModTime      int64 // of the .log file, milliseconds since 1970
	MaxTimestamp int64 // largest record timestamp, or record.NoTimestamp
}

// Segments lists the segments, oldest first; the last is the active one.
func (l *Log) Segments() ([]SegmentInfo, error) { return l.SegmentsBackTo(math.MinInt64) }

// SegmentsBackTo is like Segments, but saves system calls. It reads the modification times from the newest
// segment back to the first that is at most ms, and leaves the others zero. For math.MaxInt64 it reads none.
func (l *Log) SegmentsBackTo(ms int64) ([]SegmentInfo, error) {
	v := l.segments.current.Load()
	if v.closed {
		return nil, fmt.Errorf("%s: %w", l.files.dir, ErrClosed)
	}
	out := make([]SegmentInfo, 0, len(v.sealed)+1)
	for _, s := range v.sealed {
		out = append(out, SegmentInfo{Base: s.base, Size: s.storedSize(), MaxTimestamp: s.maxTS})
	}
	out = append(out, SegmentInfo{Base: v.active.base, Size: v.active.size, MaxTimestamp: v.active.maxTS})
	modified := int64(math.MaxInt64)
	for i := len(out) - 1; i >= 0 && modified > ms; i-- {
		info, err := l.files.fs.Stat(segmentPath(l.files.dir, out[i].Base, logSuffix))
		if err != nil && l.segments.snapshotAfterRenames().gen != v.gen {
			return l.SegmentsBackTo(ms) // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		modified = info.ModTime.UnixMilli()
		out[i].ModTime = modified
	}
	return out, nil
}
