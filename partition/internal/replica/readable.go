package replica

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A read error may pass. Nothing repairs a leader that has the only copy, so it reads its unreadable batches again,
// and ends the report once it can. Each read of a bad sector can take seconds, so the pauses grow.

const longestRereadPause = 10 * time.Minute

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
