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

// A log's segments, offsets and epochs are published as an immutable version (version.go), so readers need no lock.
// A change copies the current version under segments.writer, the writer lock. version.gen rises when records are
// removed or replaced. The checkpoint file has the log start offset and the recovery point, above which Open scans
// the segments.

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

	reader        logReader
	replayer      replayer
	roller        roller
	swapper       swapper
	timeIndex     TimeIndex
	producerTable ProducerTable
	wrappers      Wrappers

	// described belongs to the DescriptionStore of the log's directory, once the log is open.
	described describedState

	forgetAt  atomic.Int64 // the log end when Forget was called last
	evictedTo atomic.Int64 // position in the active segment; see TrimPageCache
}

// unopened returns a Log without a version. cfg has its defaults.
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
	l.reader = logReader{files: files, compaction: &l.compaction, wrongEpochs: wrongEpochs{logger: cfg.Logger, dir: dir}}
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
	l.wrappers.logID = lastLogID.Add(1)
	l.segments.writer.cfg = cfg
	return l
}

// loadedLog is the result of an opener or a resumer, apart from what they have stored in the log's fields.
type loadedLog struct {
	version    version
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
	l.segments.current.Store(new(found.version))
	l.segments.countSmall(found.version.sealed)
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
	return l.close(func(v *version) error {
		if l.segments.writer.settled {
			return nil
		}
		return l.writeCleanState(v)
	})
}

// Abandon closes a log that is about to be deleted, without syncing its active segment. Sealed
// segments stay durable, because Open relies on that if the deletion is called off.
func (l *Log) Abandon() error {
	return l.close(func(v *version) error {
		journal.Abandon(v.active.log)
		return nil
	})
}

// close calls last, unless the log has failed, and closes the files.
func (l *Log) close(last func(*version) error) error {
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
func (l *Log) writeCleanState(v *version) error {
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
func (l *Log) closeFiles(v *version) error {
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
		if err != nil && l.segments.versionAfterRenames().gen != v.gen {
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
