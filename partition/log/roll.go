package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A roll makes a segment's indexes, the epochs, the producer state and the checkpoint durable, which
// takes about ten syncs. With Config.BackgroundRolls an append only writes these files, and a
// goroutine syncs them. Until the checkpoint is durable, recovery rebuilds them from the segment.

// maxUnfinishedRolls bounds the segments that recovery must scan. The next roll waits for them.
const maxUnfinishedRolls = 16

// unfinishedRolls are the rolls whose files are written but not durable.
type unfinishedRolls struct {
	manual bool // a test calls finishRolls

	mu       sync.Mutex
	queue    []stagedRoll  // oldest first
	finished chan struct{} // closed when the queue is empty; nil unless somebody is working on it
}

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
	if err := l.finishRolls(); err != nil {
		return nil, err
	}
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if _, err := l.syncLocked(); err != nil {
		return nil, err
	}
	if err := v.active.writeIndexes(l.fs, l.dir); err != nil {
		return nil, err
	}
	if err := l.writeEpochs(v.epochs); err != nil {
		return nil, err
	}
	if err := l.writeProducers(v); err != nil {
		return nil, err
	}
	a, err := l.beginSegment(createSegment, v.end, now)
	if err != nil {
		return nil, err
	}
	next := l.publishRoll(v, a)
	if err := l.writeCheckpoint(checkpointAt(v)); err != nil {
		return nil, err
	}
	return next, l.pruneProducers(next)
}

// checkpointAt is the checkpoint of a log whose records and epochs are all durable.
func checkpointAt(v *view) checkpoint {
	return checkpoint{start: v.start, recovery: v.end, epochs: sumOfEpochs(v.epochs)}
}

func (l *Log) publishRoll(v *view, a active) *view {
	next := *v
	next.sealed = append(v.sealed[:len(v.sealed):len(v.sealed)], v.active.seal(v.end))
	next.active = a
	next.active.tail = v.active.tail
	l.writer.bytesSince = 0
	l.writer.recoveryPoint = v.end
	l.publish(&next)
	return &next
}

// rollForAppend is roll, but syncs only the segment's unsynced records if it can.
func (l *Log) rollForAppend(v *view, now int64) (*view, error) {
	l.rolls.mu.Lock()
	backlog := len(l.rolls.queue)
	l.rolls.mu.Unlock()
	// Recovery trusts the files of a segment that ends at the recovery point.
	if !l.writer.cfg.BackgroundRolls || v.end <= l.writer.recoveryPoint || len(l.writer.marks) > 0 || backlog >= maxUnfinishedRolls {
		return l.roll(v, now)
	}
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if _, err := l.syncLocked(); err != nil {
		return nil, err
	}
	var a active
	staged, err := l.stageRoll(v)
	if err == nil {
		a, err = l.beginSegment(createSegmentFiles, v.end, now)
	}
	if err != nil {
		for _, f := range staged.replaces {
			_ = l.fs.Remove(f.temp) // Open removes it otherwise
		}
		return nil, err
	}
	//plant:directory-unsynced skip
	l.dirUnsynced.Store(true)
	staged.after = l.publishRoll(v, a)
	l.rolls.mu.Lock()
	l.rolls.queue = append(l.rolls.queue, staged)
	l.rolls.mu.Unlock()
	if !l.rolls.manual {
		go l.finishRollsInTurn(l.writer.cfg.RollSlots)
	}
	return staged.after, nil
}

// stageRoll writes a roll's files without syncing them. A full disk thus fails the append, not the log.
func (l *Log) stageRoll(v *view) (r stagedRoll, err error) {
	a := &v.active
	index := func(suffix string, data []byte) {
		path := segmentPath(l.dir, a.base, suffix)
		r.indexes, err = append(r.indexes, path), errors.Join(err, writeUnsynced(l.fs, path, data))
	}
	replace := func(path string, data []byte) {
		temp := fmt.Sprintf("%s.%d.tmp", path, v.end)
		r.replaces, err = append(r.replaces, stagedFile{temp, path}), errors.Join(err, writeUnsynced(l.fs, temp, data))
	}
	if l.writer.transactional {
		err = l.backfillTxnIndexes(v)
		index(txnIndexSuffix, encodeAborted(a.aborted))
	}
	index(indexSuffix, encodeIndex(a.index))
	index(timeIndexSuffix, a.encodeTimeIndex())
	replace(filepath.Join(l.dir, epochsFile), encodeEpochs(v.epochs))
	replace(segmentPath(l.dir, v.end, producersSuffix), l.encodeProducers())
	replace(filepath.Join(l.dir, checkpointFile), checkpointAt(v).encode())
	return r, err
}

// finishRollsInTurn waits for a slot, because the partitions of a topic roll at about the same time,
// and their syncs would delay the appends that have yet to roll. Other callers of finishRolls need none.
func (l *Log) finishRollsInTurn(slots chan struct{}) {
	if slots != nil {
		slots <- struct{}{}
		defer func() { <-slots }()
	}
	_ = l.finishRolls() // an error fails the log
}

// finishRolls makes the files of all earlier rolls durable. After an error the log has failed.
func (l *Log) finishRolls() error {
	u := &l.rolls
	u.mu.Lock()
	if finished := u.finished; finished != nil {
		u.mu.Unlock()
		<-finished
		return l.Failed()
	}
	defer u.mu.Unlock()
	for u.finished = make(chan struct{}); len(u.queue) > 0 && l.Failed() == nil; u.queue = u.queue[1:] {
		r := u.queue[0]
		u.mu.Unlock()
		if err := l.finishRoll(r); err != nil {
			_ = l.fail("finish a segment roll", err)
		}
		u.mu.Lock()
	}
	close(u.finished)
	u.queue, u.finished = nil, nil
	return l.Failed()
}

func (l *Log) finishRoll(r stagedRoll) error {
	for _, path := range r.indexes {
		if err := syncFile(l.fs, path); err != nil {
			return err
		}
	}
	for _, f := range r.replaces {
		if err := syncFile(l.fs, f.temp); err != nil {
			return err
		}
		if err := l.fs.Rename(f.temp, f.path); err != nil {
			return err
		}
		if err := l.fs.SyncDir(l.dir); err != nil {
			return err
		}
	}
	_ = l.pruneProducers(r.after) // the next roll tries again
	return nil
}

// snapshotRolls writes the producer state that unfinished rolls did not. Otherwise it would be lost
// once retention deletes their segments.
func (o *opener) snapshotRolls() error {
	l := o.l
	for _, sealed := range o.v.sealed {
		if len(o.report.Damaged) > 0 || sealed.kept != nil { // a snapshot vouches for everything before it
			return nil
		}
		if sealed.next <= o.cp.recovery {
			continue
		}
		s, from, err := loadProducers(l.fs, l.dir, sealed.next)
		if err != nil {
			return err
		}
		if from == sealed.next || from < l.DeletesFrom() && sealed.next <= l.cleaned() {
			continue
		}
		u := restoreUnstable(s.producers, s.ended)
		_, err = l.replay(&o.v, from, sealed.next, s.producers, u, func(int64) int64 { return o.now })
		if err == nil {
			err = vfs.WriteFileAtomic(l.fs, segmentPath(l.dir, sealed.next, producersSuffix), snapshot{s.producers, l.writer.transactional, u.unsettled()}.encode())
		}
		if err != nil {
			return ignoreDiskFull(err)
		}
	}
	return nil
}

// persistTxnIndex makes the transaction index of an unfinished roll durable, if there is one. Recovery
// replaces the roll's other files, but keeps this one if its content is right.
func (l *Log) persistTxnIndex(base id.Offset) error {
	f, err := l.fs.OpenRW(segmentPath(l.dir, base, txnIndexSuffix))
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
