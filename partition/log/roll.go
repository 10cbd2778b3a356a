package log

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A roll makes a segment's indexes, the epochs, the producer state and the checkpoint durable, which
// takes about ten syncs. With Config.BackgroundRolls an append only writes these files, and a
// goroutine syncs them. Until the checkpoint is durable, recovery rebuilds them from the segment.

// maxUnfinishedRolls bounds the segments that recovery must scan. The next roll waits for them.
const maxUnfinishedRolls = 16

// stagedRoll lists the files of one roll.
type stagedRoll struct {
	indexes  []string     // written in place, because readers need them at once
	replaces []stagedFile // renamed in this order, each once everything before it is durable
	after    *view        // the log just after the roll
}

type stagedFile struct{ temp, path string }

// roll persists the active segment, its indexes and the producer state, then starts a new segment.
// Recovery relies on older segments being durable before the newest exists. It may return an error
// after the roll has taken effect.
func (l *Log) roll(v *view, now int64) (*view, error) {
	if err := l.rolls.finish(); err != nil {
		return nil, err
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	if _, err := l.durability.syncLocked(l.view.Load()); err != nil {
		return nil, err
	}
	if err := v.active.writeIndexes(l.files.fs, l.files.dir); err != nil {
		return nil, err
	}
	if err := l.files.writeEpochs(v.epochs); err != nil {
		return nil, err
	}
	if err := l.producers.write(v); err != nil {
		return nil, err
	}
	a, err := l.beginSegment(createSegment, v.end, now)
	if err != nil {
		return nil, err
	}
	next := l.publishRoll(v, a)
	if err := l.recovery.writeCheckpoint(checkpointAt(v)); err != nil {
		return nil, err
	}
	return next, l.files.pruneProducers(next)
}

// checkpointAt is the checkpoint of a log whose records and epochs are all durable.
func checkpointAt(v *view) checkpoint {
	return checkpoint{start: v.start, recovery: v.end, epochs: sumOfEpochs(v.epochs)}
}

// cleanCheckpointAt is checkpointAt for a log whose active segment has current index files too.
func cleanCheckpointAt(v *view) checkpoint {
	c := checkpointAt(v)
	c.clean = true
	c.activeBase = v.active.base
	c.activeSize = v.active.size
	return c
}

// publishRoll seals the active segment of v, and publishes a view in which a follows it. It also raises the
// recovery point in memory, which counts on disk only once the roll's checkpoint file is durable.
func (l *Log) publishRoll(v *view, a active) *view {
	next := *v
	next.sealed = append(v.sealed[:len(v.sealed):len(v.sealed)], v.active.seal(v.end))
	next.active = a
	next.active.tail = v.active.tail
	l.writer.bytesSince = 0
	l.recovery.setPoint(v.end)
	l.publish(&next)
	return &next
}

// rollForAppend is roll, but syncs only the segment's unsynced records if it can.
func (l *Log) rollForAppend(v *view, now int64) (*view, error) {
	if !l.mayRollInBackground(v) {
		return l.roll(v, now)
	}
	l.durability.mu.Lock()
	defer l.durability.mu.Unlock()
	if _, err := l.durability.syncLocked(l.view.Load()); err != nil {
		return nil, err
	}
	var a active
	staged, err := l.stageRoll(v)
	if err == nil {
		a, err = l.beginSegment(createSegmentFiles, v.end, now)
	}
	if err != nil {
		for _, f := range staged.replaces {
			_ = l.files.fs.Remove(f.temp) // Open removes it otherwise
		}
		return nil, err
	}
	//plant:directory-unsynced skip
	l.durability.rolled()
	staged.after = l.publishRoll(v, a)
	l.rolls.add(staged, l.writer.cfg.RollSlots)
	return staged.after, nil
}

func (l *Log) mayRollInBackground(v *view) bool {
	switch {
	case !l.writer.cfg.BackgroundRolls:
		return false
	case v.end <= l.recovery.point:
		return false // recovery would trust the segment's files before they are durable
	case len(l.recovery.marks) > 0:
		return false // only a checkpoint that is written at once removes start marks
	case l.rolls.full():
		return false // this bounds what a recovery must scan
	}
	return true
}

// stageRoll writes a roll's files without syncing them. A full disk thus fails the append, not the log.
func (l *Log) stageRoll(v *view) (r stagedRoll, err error) {
	a := &v.active
	index := func(suffix string, data []byte) {
		path := segmentPath(l.files.dir, a.base, suffix)
		r.indexes = append(r.indexes, path)
		err = errors.Join(err, writeUnsynced(l.files.fs, path, data))
	}
	replace := func(path string, data []byte) {
		temp := fmt.Sprintf("%s.%d.tmp", path, v.end)
		r.replaces = append(r.replaces, stagedFile{temp, path})
		err = errors.Join(err, writeUnsynced(l.files.fs, temp, data))
	}
	if l.producers.transactional.Load() {
		err = l.producers.backfillTxnIndexes(v)
		index(txnIndexSuffix, encodeAborted(a.aborted))
	}
	index(indexSuffix, encodeIndex(a.index))
	index(timeIndexSuffix, a.encodeTimeIndex())
	replace(filepath.Join(l.files.dir, epochsFile), encodeEpochs(v.epochs))
	replace(segmentPath(l.files.dir, v.end, producersSuffix), l.producers.encode())
	replace(filepath.Join(l.files.dir, checkpointFile), checkpointAt(v).encode())
	return r, err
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
