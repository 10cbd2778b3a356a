package replica

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A read error may pass, as after the reset of a disk controller. An unreadable block goes through two states:
//
//  1. It is suspected for Config.RetryFailed. Reads of it fail, and nothing else changes, because a repair
//     would move the leadership, which can lose acks=1 records, and truncate a log that may be intact.
//  2. If it is still unreadable then, it is corruption. Nothing repairs a leader that has the only copy, so that
//     one keeps reading it, and ends the report once it can. Each such read can take seconds, so the pauses grow.

const (
	// maxSuspects bounds a replica's pending rereads. A further offset is suspected when its next read fails.
	maxSuspects        = 16
	longestRereadPause = 10 * time.Minute
)

// rereadLater records the corruption that an unreadable block has caused only if the error lasts.
func (r *Replica) rereadLater(what string, l *log.Log, found *log.CorruptError, block *vfs.UnreadableError) {
	r.mu.Lock()
	isNew := r.repair.suspect(found.Offset)
	r.mu.Unlock()
	if !isNew {
		return
	}
	r.env.Go(func(ctx context.Context) {
		if clock.Sleep(ctx, r.env.RetryFailed) {
			r.reread(what, l, found, block)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.repair.endSuspicion(found.Offset)
	})
}

// reread repeats a failed read. The block is read by itself too, because it may belong to an index, or lie
// behind the batch at the reported offset.
func (r *Replica) reread(what string, l *log.Log, found *log.CorruptError, block *vfs.UnreadableError) {
	r.rereadMu.Lock()
	defer r.rereadMu.Unlock()
	if !r.isOpenLog(l) {
		return
	}
	_, err := l.Read(log.Fetch{Offset: max(found.Offset, l.LogStart()), UpTo: log.All, MinOneBatch: true})
	if !errors.Is(err, record.ErrCorrupt) && block.Lasts(r.env.FS) {
		err = found
	}
	if r.isOpenLog(l) {
		_ = r.checkErrorAtOnce(what, l, err) // which logs corruption; the file system has logged any read error
	}
}

// isOpenLog reports whether l is still the log of this replica, and has not failed.
func (r *Replica) isOpenLog(l *log.Log) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	offline := r.lead.role == Failed || r.lead.role == Closed
	return !offline && r.store.log == l
}

// awaitReadable ends when the corruption from an offset on is readable, or is no longer the lowest of a leader.
func (r *Replica) awaitReadable(ctx context.Context, l *log.Log, from id.Offset) {
	for pause := r.env.RetryFailed; clock.Sleep(ctx, pause); pause = min(2*pause, longestRereadPause) {
		to, isCurrent := r.corruptRange(l, from)
		if !isCurrent {
			return
		}
		if !isReadable(l, from, to) {
			continue
		}
		r.mu.Lock()
		cleared := r.store.log == l && r.repair.readAgain(from, to)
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
func (r *Replica) corruptRange(l *log.Log, from id.Offset) (to id.Offset, isCurrent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isLeadersLog := r.lead.role == Leading && r.store.log == l
	return r.repair.intactFrom, isLeadersLog && r.repair.corruptFrom == from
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
