package log

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A roll makes a segment's indexes, the epochs, the producer state and the checkpoint durable, which
// takes about ten syncs. With Config.BackgroundRolls an append only writes these files, and a
// goroutine syncs them. Until the checkpoint is durable, recovery rebuilds them from the segment.
//
// The checkpoint file has the recovery point, above which Open scans the segments. A roll ends by publishing a new
// version, the immutable state of the log that readers see (version.go).

// maxUnfinishedRolls bounds the segments that recovery must scan. The next roll waits for them.
const maxUnfinishedRolls = 16

// stagedRoll lists the files of one roll.
type stagedRoll struct {
	indexes  []string     // written in place, because readers need them at once
	replaces []stagedFile // renamed in this order, each once everything before it is durable
	after    *version     // the log just after the roll
}

type stagedFile struct{ temp, path string }

// roller decides when the active segment is sealed, and begins the next one. Its caller holds the writer lock, and
// it takes durability.mu itself.
//
// Invariant: the records of a segment are durable before the next segment exists.
type roller struct {
	files      logFiles
	segments   *segmentSet
	durability *durability
	recovery   *recoveryState
	rolls      *unfinishedRolls
	producers  *producerState
}

// rollIfNeeded seals the active segment if the batches, of size bytes and up to offset last, should not go into it.
func (ro *roller) rollIfNeeded(v *version, batches []byte, size int64, last id.Offset, now int64) (*version, error) {
	b, _, err := record.Next(batches)
	if err != nil {
		return nil, err
	}
	if !ro.mustRoll(v, b, size, last, now) {
		return v, nil
	}
	return ro.rollForAppend(v, now)
}

// mustRoll is Kafka's LogSegment.shouldRoll. The age is measured between the first batch's timestamp and the new
// one's; by the clock if there are none. An empty segment is rolled only if its base is too far away for the index.
//
// size and last are the bytes and the last offset of what is to be appended, which begins with b. If now is
// math.MinInt64, the clock is ignored. maySeal postpones the roll if there are too many small segments.
func (ro *roller) mustRoll(v *version, b record.Batch, size int64, last id.Offset, now int64) bool {
	a := &v.active
	cfg := &ro.segments.writer.cfg
	if last-a.base > math.MaxInt32 {
		return v.end > a.base
	}
	if !ro.segments.maySeal(a) {
		return false
	}
	age := now - a.created
	if ts := b.MaxTimestamp(); a.firstTS >= 0 && ts >= 0 {
		age = ts - a.firstTS
	} else if now == math.MinInt64 {
		age = 0
	}
	remaining := cfg.SegmentMs - max(age, 0)
	expired := remaining < max(cfg.JitterMs, 0) && remaining < ro.jitter(a.base) // most appends need no hash
	indexFull := cfg.IndexBytes > 0 && int64(a.indexEntries()+1)*indexEntrySize > cfg.IndexBytes
	segmentFull := a.size+size > cfg.SegmentBytes
	return expired || indexFull || segmentFull
}

// jitter returns a segment's roll jitter in milliseconds, a stable hash of directory and base.
func (ro *roller) jitter(base id.Offset) int64 {
	most := min(ro.segments.writer.cfg.JitterMs, ro.segments.writer.cfg.SegmentMs)
	if most <= 0 {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprint(h, ro.files.dir, base)
	return int64(h.Sum64() % uint64(most))
}

// roll persists the active segment, its indexes and the producer state, then starts a new segment.
// Recovery relies on older segments being durable before the newest exists. It may return an error
// after the roll has taken effect.
func (ro *roller) roll(v *version, now int64) (*version, error) {
	if err := ro.rolls.finish(); err != nil {
		return nil, err
	}
	ro.durability.mu.Lock()
	defer ro.durability.mu.Unlock()
	if _, err := ro.durability.syncLocked(ro.segments.current.Load()); err != nil {
		return nil, err
	}
	if err := v.active.writeIndexes(ro.files.fs, ro.files.dir); err != nil {
		return nil, err
	}
	if err := ro.files.writeEpochs(v.epochs); err != nil {
		return nil, err
	}
	if err := ro.producers.write(v); err != nil {
		return nil, err
	}
	a, err := ro.beginSegment(createSegment, v.end, now)
	if err != nil {
		return nil, err
	}
	next := ro.publishRoll(v, a)
	if err := ro.recovery.writeCheckpoint(checkpointAt(v)); err != nil {
		return nil, err
	}
	return next, ro.files.pruneProducers(next)
}

// publishRoll seals the active segment of v, and publishes a version in which a follows it. It also raises the
// recovery point in memory, which counts on disk only once the roll's checkpoint file is durable.
func (ro *roller) publishRoll(v *version, a active) *version {
	next := *v
	next.sealed = append(v.sealed[:len(v.sealed):len(v.sealed)], v.active.seal(v.end))
	next.active = a
	next.active.lastBatch = v.active.lastBatch
	ro.segments.writer.bytesSince = 0
	ro.recovery.setPoint(v.end)
	ro.segments.publish(&next)
	return &next
}

// rollForAppend is roll, but syncs only the segment's unsynced records if it can.
func (ro *roller) rollForAppend(v *version, now int64) (*version, error) {
	if !ro.mayRollInBackground(v) {
		return ro.roll(v, now)
	}
	ro.durability.mu.Lock()
	defer ro.durability.mu.Unlock()
	if _, err := ro.durability.syncLocked(ro.segments.current.Load()); err != nil {
		return nil, err
	}
	var a active
	staged, err := ro.stageRoll(v)
	if err == nil {
		a, err = ro.beginSegment(createSegmentFiles, v.end, now)
	}
	if err != nil {
		for _, f := range staged.replaces {
			_ = ro.files.fs.Remove(f.temp) // Open removes it otherwise
		}
		return nil, err
	}
	//plant:directory-unsynced skip
	ro.durability.rolled()
	staged.after = ro.publishRoll(v, a)
	ro.rolls.add(staged, ro.segments.writer.cfg.RollSlots)
	return staged.after, nil
}

func (ro *roller) mayRollInBackground(v *version) bool {
	switch {
	case !ro.segments.writer.cfg.BackgroundRolls:
		return false
	case v.end <= ro.recovery.point:
		return false // recovery would trust the segment's files before they are durable
	case len(ro.recovery.marks) > 0:
		return false // only a checkpoint that is written at once removes start marks
	case ro.rolls.full():
		return false // this bounds what a recovery must scan
	}
	return true
}

// stageRoll writes a roll's files without syncing them. A full disk thus fails the append, not the log.
func (ro *roller) stageRoll(v *version) (r stagedRoll, err error) {
	a := &v.active
	index := func(suffix string, data []byte) {
		path := segmentPath(ro.files.dir, a.base, suffix)
		r.indexes = append(r.indexes, path)
		err = errors.Join(err, writeUnsynced(ro.files.fs, path, data))
	}
	replace := func(path string, data []byte) {
		temp := fmt.Sprintf("%s.%d.tmp", path, v.end)
		r.replaces = append(r.replaces, stagedFile{temp, path})
		err = errors.Join(err, writeUnsynced(ro.files.fs, temp, data))
	}
	if ro.producers.transactional.Load() {
		err = ro.producers.backfillTxnIndexes(v)
		index(txnIndexSuffix, encodeAborted(a.aborted))
	}
	index(indexSuffix, encodeIndex(a.index))
	index(timeIndexSuffix, a.encodeTimeIndex())
	replace(filepath.Join(ro.files.dir, epochsFile), encodeEpochs(v.epochs))
	replace(segmentPath(ro.files.dir, v.end, producersSuffix), ro.producers.encode())
	replace(filepath.Join(ro.files.dir, checkpointFile), checkpointAt(v).encode())
	return r, err
}

// beginSegment creates the next segment. On failure it removes the partial one: appends may
// continue in the current segment, which Open would truncate at the newer one's base.
func (ro *roller) beginSegment(
	create func(vfs.FS, string, id.Offset, int64) (active, error), base id.Offset, now int64,
) (active, error) {
	a, err := create(ro.files.fs, ro.files.dir, base, now)
	if err == nil {
		return a, nil
	}
	left := removeFiles(ro.files.fs, ro.files.dir, base, logSuffix)
	if left == nil {
		left = ro.files.fs.SyncDir(ro.files.dir)
	}
	if left != nil {
		return a, ro.durability.fail("remove a partially created segment", errors.Join(err, left))
	}
	return a, err
}

// finishRoll makes the files of a staged roll durable. The checkpoint file vouches for the others, and is the
// last of r.replaces, so a crash before its rename leaves the segment above the recovery point.
func (d logFiles) finishRoll(r stagedRoll) error {
	for _, path := range r.indexes {
		if err := syncFile(d.fs, path); err != nil {
			return err
		}
	}
	for _, f := range r.replaces {
		if err := syncFile(d.fs, f.temp); err != nil {
			return err
		}
		if err := d.fs.Rename(f.temp, f.path); err != nil {
			return err
		}
		if err := d.fs.SyncDir(d.dir); err != nil {
			return err
		}
	}
	_ = d.pruneProducers(r.after) // the next roll tries again
	return nil
}

// persistTxnIndex makes the transaction index of an unfinished roll durable, if there is one. Recovery
// replaces the roll's other files, but keeps this one if its content is right.
func (d logFiles) persistTxnIndex(base id.Offset) error {
	f, err := d.fs.OpenRW(segmentPath(d.dir, base, txnIndexSuffix))
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		err = vfs.Persist(f, 0, size)
	}
	return errors.Join(err, f.Close())
}

func writeUnsynced(fsys vfs.FS, path string, data []byte) error {
	f, err := fsys.Create(path)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	return errors.Join(err, f.Close())
}

func syncFile(fsys vfs.FS, path string) error {
	f, err := fsys.OpenRW(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
