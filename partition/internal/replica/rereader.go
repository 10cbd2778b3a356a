package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// rereader reads a replica's unreadable blocks again, because a read error may pass, as after the reset of a disk
// controller. Such a block goes through two states:
//
//  1. It is suspected for Config.RetryFailed. Reads of it fail, and nothing else changes, because a repair
//     would move the leadership, which can lose acks=1 records, and truncate a log that may be intact.
//  2. If it is still unreadable then, it is corruption. Nothing repairs a leader that has the only copy, so that
//     one keeps reading it, and ends the report once it can. Each such read can take seconds, so the pauses grow.
type rereader struct {
	r *Replica

	// serial is held during a second read, so that only the first in a corrupt range scans it. It is taken before
	// the replica's locks.
	serial   sync.Mutex
	suspects []id.Offset // guarded by Replica.mu
}

const (
	// maxSuspects bounds a replica's pending rereads. A further offset is suspected when its next read fails.
	maxSuspects        = 16
	longestRereadPause = 10 * time.Minute
)

// schedule reads an unreadable block again later, and records the corruption that it has caused if the error lasts.
func (rr *rereader) schedule(what string, l *log.Log, found *log.CorruptError, block *vfs.UnreadableError) {
	r := rr.r
	r.mu.Lock()
	isNew := rr.suspect(found.Offset)
	r.mu.Unlock()
	if !isNew {
		return
	}
	r.env.Go(func(ctx context.Context) {
		if clock.Sleep(ctx, r.env.RetryFailed) {
			rr.reread(what, l, found, block)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		rr.suspects = slices.DeleteFunc(rr.suspects, func(at id.Offset) bool { return at == found.Offset })
	})
}

// reread repeats a failed read. The block is read by itself too, because it may belong to an index, or lie
// behind the batch at the reported offset.
func (rr *rereader) reread(what string, l *log.Log, found *log.CorruptError, block *vfs.UnreadableError) {
	rr.serial.Lock()
	defer rr.serial.Unlock()
	if !rr.isOpenLog(l) {
		return
	}
	_, err := l.Read(log.Fetch{Offset: max(found.Offset, l.LogStart()), UpTo: log.All, MinOneBatch: true})
	if !errors.Is(err, record.ErrCorrupt) && block.Lasts(rr.r.env.FS) {
		err = found
	}
	if rr.isOpenLog(l) {
		_ = rr.r.Faults.checkAtOnce(what, l, err) // which logs corruption; the file system has logged any read error
	}
}

// isOpenLog reports whether l is still the log of this replica, and has not failed.
func (rr *rereader) isOpenLog(l *log.Log) bool {
	r := rr.r
	r.mu.Lock()
	defer r.mu.Unlock()
	offline := r.lead.role == Failed || r.lead.role == Closed
	return !offline && r.store.log == l
}

// awaitReadable ends when the corruption from an offset on is readable, or is no longer the lowest of a leader.
func (rr *rereader) awaitReadable(ctx context.Context, l *log.Log, from id.Offset) {
	r := rr.r
	for pause := r.env.RetryFailed; clock.Sleep(ctx, pause); pause = min(2*pause, longestRereadPause) {
		to, isCurrent := rr.corruptRange(l, from)
		if !isCurrent {
			return
		}
		if !isReadable(l, from, to) {
			continue
		}
		r.mu.Lock()
		cleared := r.store.log == l && r.integrity.readAgain(from, to)
		r.watch.touch()
		r.lead.followers.wake()
		r.mu.Unlock()
		if cleared {
			r.Logger().Warn("unreadable batches can be read again; check the disk")
			return
		}
	}
}

// corruptRange returns the end of the known corruption, if this replica leads with l and that begins at from.
func (rr *rereader) corruptRange(l *log.Log, from id.Offset) (to id.Offset, isCurrent bool) {
	r := rr.r
	r.mu.Lock()
	defer r.mu.Unlock()
	isLeadersLog := r.lead.role == Leading && r.store.log == l
	return r.integrity.intactFrom, isLeadersLog && r.integrity.corruptFrom == from
}

// isReadable reports whether the batches [from, to) are valid, and the log's state accounts for all batches.
func isReadable(l *log.Log, from, to id.Offset) bool {
	for at := from; at < to; {
		data, err := readToCheck(l, max(at, l.LogStart()))
		if err != nil || len(data) == 0 { // the corruption is reported already
			return false
		}
		at = log.LastOffset(data) + 1
	}
	return from < to && l.Skipped() == nil
}

// suspect adds an offset to the suspects, unless it is one or there are too many. Replica.mu is held.
func (rr *rereader) suspect(at id.Offset) (added bool) {
	if slices.Contains(rr.suspects, at) || len(rr.suspects) == maxSuspects {
		return false
	}
	rr.suspects = append(rr.suspects, at)
	return true
}
