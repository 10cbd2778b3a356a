// Package log is one partition's log directory: segments, indexes, epochs and producer state, on a vfs.FS.
//
// Files. NNN.log, NNN.index, NNN.timeindex, NNN.txnindex, leader-epoch-checkpoint and partition.metadata are byte-compatible with Apache
// Kafka's (1.1 to 4.x). Of our own: barnabas.checkpoint (log start, recovery point, how the last close left things) and
// NNN.producers (producer state and open transactions as of offset NNN, five batches each; Kafka's .snapshot keeps one). The active segment's indexes
// live in memory; their files are written when it is sealed or the log is closed, and made again by a scan after a crash. A broker that stops writes none of
// them, but barnabas.closed: see Closing.
//
// Durability. An appended batch is durable after a later Sync returned its end. Everything but the newest segment is durable, with
// its indexes, before the newest exists. Names are synced before data below them counts. After a failed sync the log takes no
// more writes: see ErrFailed.
//
// Concurrency. One writer at a time (appends, truncation, checkpoints, Close), guarded by a mutex all the same. Readers load an
// immutable view and never wait. Sync runs beside appends. No goroutine, timer or clock inside: time comes in arguments, as
// milliseconds.
package log

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Config of one log. The zero value of each field means its default.
type Config struct {
	// SegmentBytes is segment.bytes: a segment that would pass it is sealed. 14 to 2^31-1; default 1 GiB.
	SegmentBytes int64
	// SegmentMs is segment.ms: a segment whose first batch is older than a new one by more is sealed. Default 7 days.
	SegmentMs int64
	// JitterMs is segment.jitter.ms: up to so much less than SegmentMs, other for each segment. Default 0.
	JitterMs int64
	// IndexIntervalBytes is index.interval.bytes, the distance of index entries. Default 4096.
	IndexIntervalBytes int64
	// Small bounds the small segments of this log and of others. Default: no bound.
	Small *SmallSegments
	// KeepsDeleted: SetLogStart leaves the records of each segment in a .deleted file, until RemoveDeleted or Open.
	KeepsDeleted bool
	// TopicID, unless zero, is kept in partition.metadata; Open refuses a directory of another topic.
	TopicID id.TopicID
	// EpochsBelow is above every leader epoch that there has been, for Open: what names a newer one was changed by the disk. Default: any.
	EpochsBelow id.LeaderEpoch
	// Synced says, for Open, that the whole file system was synced after anybody last wrote to the log.
	Synced bool
	// StartsAt is known to be deleted up to here, for Open: a checkpoint that says less is lost or of an older copy.
	StartsAt id.Offset
	// DurableTo is how far the log is known to have been on disk, for Open: a crash has torn nothing below it.
	DurableTo id.Offset
	// Logger gets what recovery found. Default: none.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 1 << 30
	}
	if c.SegmentMs == 0 {
		c.SegmentMs = 7 * 24 * 3600 * 1000
	}
	if c.IndexIntervalBytes == 0 {
		c.IndexIntervalBytes = defaultIndexInterval
	}
	if c.EpochsBelow == 0 {
		c.EpochsBelow = math.MaxInt32
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.SegmentBytes < 14 || c.SegmentBytes > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("segment.bytes is %d, must be between 14 and %d", c.SegmentBytes, math.MaxInt32))
	}
	if c.SegmentMs < 1 {
		errs = append(errs, fmt.Errorf("segment.ms is %d, must be at least 1", c.SegmentMs))
	}
	if c.IndexIntervalBytes < 0 || c.IndexIntervalBytes > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("index.interval.bytes is %d, must be between 1 and %d", c.IndexIntervalBytes, math.MaxInt32))
	}
	return errors.Join(errs...)
}

// Log is an open log. See the package comment for who may call what.
type Log struct {
	fs  vfs.FS
	dir string

	view   atomic.Pointer[view]
	synced atomic.Int64
	failed atomic.Pointer[error]
	// holes: compaction took records out, here or at a leader. Without it a hole is damage.
	holes atomic.Bool
	// loose: a segment may end before the next one begins, since an earlier build compacted the log, or no segment spans the hole. Else that is damage.
	loose     atomic.Bool
	cleanedTo atomic.Int64 // compacted up to here
	// deletesFrom is DeletesFrom.
	deletesFrom atomic.Int64
	// replacedBy is ReplacedBy, as far as it is not cleanedTo.
	replacedBy atomic.Int64
	forgetAt   atomic.Int64 // the log end when Forget was called last
	evictedTo  atomic.Int64 // position in the active segment; see TrimPageCache
	// replacing is held by readers, and by who gives files other content.
	replacing sync.RWMutex

	unstable unstable

	// syncMu keeps the active file from being swapped or cut under a running Sync. Taken after writer.Mutex.
	syncMu sync.Mutex

	// writer is what only the writer touches.
	writer struct {
		sync.Mutex
		cfg           Config
		bytesSince    int64 // bytes appended since the last index entry
		small         int   // of the sealed segments, as cfg.Small was told
		producers     producers
		recoveryPoint id.Offset
		marks         []id.Offset // log starts that names in the directory tell (startmark.go)
		transactional bool        // the log has had a transaction
		txnIndexed    bool        // each sealed segment has a .txnindex file
		settled       bool        // the directory is as Close would leave it, or the log as new
	}
}

// view is what readers see: one immutable state of the log. The backing arrays of its slices are append-only while gen stays.
type view struct {
	gen    uint64 // raised when what was there may be gone or other: truncation, removal of segments, close
	closed bool
	start  id.Offset // log start
	end    id.Offset // log end: the next offset
	sealed []*segment
	active active
	epochs []EpochStart
}

// LogStart is the first offset that may be read. It falls only by truncation below it.
func (l *Log) LogStart() id.Offset { return l.view.Load().start }

// LogEnd is the offset that the next record gets.
func (l *Log) LogEnd() id.Offset { return l.view.Load().end }

// SyncedEnd is the offset below which everything is durable. It may be read without a Sync, and falls only by truncation.
func (l *Log) SyncedEnd() id.Offset { return id.Offset(l.synced.Load()) }

// Size is how many bytes the .log files hold.
func (l *Log) Size() int64 {
	v := l.view.Load()
	total := v.active.size
	for _, s := range v.sealed {
		total += s.size
	}
	return total
}

// Dir is the log's directory.
func (l *Log) Dir() string { return l.dir }

// Failed returns why the log takes no more writes, or nil.
func (l *Log) Failed() error {
	if p := l.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// SetConfig changes the configuration; it counts from the next append on. TopicID, Logger and Small stay.
func (l *Log) SetConfig(cfg Config) error {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	cfg.TopicID, cfg.Logger, cfg.Small = l.writer.cfg.TopicID, l.writer.cfg.Logger, l.writer.cfg.Small
	l.writer.cfg = cfg
	return nil
}

// Sync makes all that was appended before the call durable and returns the offset below which everything now is. It may run
// beside appends and reads; one fdatasync, none if nothing is dirty. After an error the log has failed.
func (l *Log) Sync() (id.Offset, error) {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	return l.syncLocked()
}

// syncLocked needs syncMu. Only the active segment can be dirty.
func (l *Log) syncLocked() (id.Offset, error) {
	v := l.view.Load()
	if v.closed {
		return 0, ErrClosed
	}
	if err := l.Failed(); err != nil {
		return 0, err
	}
	if l.SyncedEnd() == v.end {
		return v.end, nil
	}
	if err := v.active.log.Sync(); err != nil {
		return 0, l.fail("sync", err)
	}
	l.synced.Store(int64(v.end))
	return v.end, nil
}

// Mark is how far a log had been written when somebody began to sync the whole file system.
type Mark struct {
	gen uint64
	end id.Offset
}

// Mark is asked for before the file system is synced.
func (l *Log) Mark() Mark {
	v := l.view.Load()
	return Mark{v.gen, v.end}
}

// SyncedTo says that the file system was synced after the mark was taken. false: the log was cut or closed meanwhile; it needs a Sync of its own.
func (l *Log) SyncedTo(m Mark) bool {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if l.view.Load().gen != m.gen || l.Failed() != nil {
		return false
	}
	if m.end > l.SyncedEnd() {
		l.synced.Store(int64(m.end))
	}
	return true
}

// fail records that the log must not be written any more.
func (l *Log) fail(what string, cause error) error {
	err := fmt.Errorf("%w: %s: %s: %w", ErrFailed, l.dir, what, cause)
	if l.failed.CompareAndSwap(nil, &err) {
		return err
	}
	return l.Failed()
}

// writable is asked by every writing call, with the writer lock held.
func (l *Log) writable() (*view, error) {
	v := l.view.Load()
	if v.closed {
		return nil, fmt.Errorf("%s: %w", l.dir, ErrClosed)
	}
	if err := l.Failed(); err != nil {
		return nil, err
	}
	return v, nil
}

// Checkpoint makes the log durable and writes what shortens the next recovery: recovery point, epochs, producer state. Rolls and
// Close do it by themselves.
func (l *Log) Checkpoint() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	if err != nil || l.writer.settled {
		return err
	}
	if _, err := l.Sync(); err != nil {
		return err
	}
	if err := l.writeEpochs(v.epochs); err != nil {
		return err
	}
	l.writer.recoveryPoint = v.end
	return l.writeCheckpoint(checkpoint{start: v.start, recovery: v.end, epochs: sumOfEpochs(v.epochs)})
}

// Close makes everything durable, so that the next Open needs no scan, and closes the files. A log that failed is only closed.
// Calls that still run, and later ones, get ErrClosed. Closing closes many.
func (l *Log) Close() error {
	return l.close(func(v *view) error {
		if l.writer.settled {
			return nil
		}
		return l.writeCleanState(v)
	})
}

// Abandon closes the files of a log that is to be deleted, and makes nothing durable. Else it is Close.
func (l *Log) Abandon() error { return l.close(func(*view) error { return nil }) }

// close closes the files after last, which a log that failed is spared.
func (l *Log) close(last func(*view) error) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	v := l.view.Load()
	if v.closed {
		return nil
	}
	var err error
	if l.Failed() == nil {
		err = last(v)
	}
	return errors.Join(err, l.closeFiles(v))
}

// settle writes all that Open needs to trust the directory unseen.
func (l *Log) writeCleanState(v *view) error {
	if _, err := l.syncLocked(); err != nil {
		return err
	}
	if err := v.active.writeIndexes(l.fs, l.dir); err != nil {
		return err
	}
	if err := l.writeProducers(v); err != nil {
		return err
	}
	if err := l.writeEpochs(v.epochs); err != nil {
		return err
	}
	return l.writeCheckpoint(checkpoint{start: v.start, recovery: v.end, clean: true, activeBase: v.active.base, activeSize: v.active.size, epochs: sumOfEpochs(v.epochs)})
}

// closeFiles publishes the closed state and closes every file.
func (l *Log) closeFiles(v *view) error {
	next := *v
	next.closed = true
	next.gen++
	l.view.Store(&next)
	l.countSmall(nil)
	var err error
	if v.active.log != nil { // else it failed while it began anew
		err = v.active.log.Close()
	}
	for _, s := range v.sealed {
		err = errors.Join(err, s.log.Close())
	}
	return err
}

// SegmentInfo describes a segment, for ListOffsets v0 and for retention.
type SegmentInfo struct {
	Base         id.Offset
	Size         int64 // bytes of the .log file
	ModTime      int64 // of the .log file, milliseconds since 1970
	MaxTimestamp int64 // largest record timestamp, or record.NoTimestamp
}

// Segments lists the segments, oldest first; the last is the active one.
func (l *Log) Segments() ([]SegmentInfo, error) {
	v := l.view.Load()
	if v.closed {
		return nil, fmt.Errorf("%s: %w", l.dir, ErrClosed)
	}
	out := make([]SegmentInfo, 0, len(v.sealed)+1)
	for _, s := range v.sealed {
		out = append(out, SegmentInfo{Base: s.base, Size: s.size, MaxTimestamp: s.maxTS})
	}
	out = append(out, SegmentInfo{Base: v.active.base, Size: v.active.size, MaxTimestamp: v.active.maxTS})
	for i := range out {
		info, err := l.fs.Stat(segmentPath(l.dir, out[i].Base, logSuffix))
		if err != nil && l.viewAfterRenames().gen != v.gen {
			return l.Segments() // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		out[i].ModTime = info.ModTime.UnixMilli()
	}
	return out, nil
}

// viewAfterRenames is the view for one who has missed a file without holding replacing: whoever took its name away has published by then.
func (l *Log) viewAfterRenames() *view {
	l.replacing.RLock()
	defer l.replacing.RUnlock()
	return l.view.Load()
}

// publish lets readers see v; the writer lock is held.
func (l *Log) publish(v *view) {
	l.writer.settled = false
	if old := l.view.Swap(v); old.gen != v.gen || len(old.sealed) != len(v.sealed) {
		l.countSmall(v.sealed)
	}
}

// find returns the position in v.sealed of the segment that holds offset, or len(v.sealed) for the active one.
func (v *view) find(offset id.Offset) int {
	if offset >= v.active.base {
		return len(v.sealed)
	}
	i, found := slices.BinarySearchFunc(v.sealed, offset, func(s *segment, o id.Offset) int { return int(max(-1, min(1, s.base-o))) })
	if !found && i > 0 {
		i--
	}
	return i
}

// latestEpoch is the epoch of the newest entry, or -1.
func (v *view) latestEpoch() id.LeaderEpoch {
	if len(v.epochs) == 0 {
		return -1
	}
	return v.epochs[len(v.epochs)-1].Epoch
}
