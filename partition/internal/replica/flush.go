package replica

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// flush.messages and flush.ms add the syncs that flush.on.ack does not imply. With flush.on.ack=true
// every append is synced at once, so only acks=1 writes have more to wait for.

// flushDue reports whether the log has reached flush.messages.
func (r *Replica) flushDue(l *log.Log) bool {
	unsynced := int64(l.LogEnd() - l.SyncedEnd())
	return unsynced > 0 && unsynced >= r.Config().FlushMessages
}

// flushTimer runs while a log has records that only flush.ms will sync. Its lock is taken last.
type flushTimer struct {
	mu    sync.Mutex
	timer *time.Timer // nil while it is not running
}

// start calls due after a delay, unless the timer is already running.
func (t *flushTimer) start(delay time.Duration, due func()) {
	if delay == math.MaxInt64 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer == nil {
		t.timer = time.AfterFunc(delay, func() {
			t.stop() // first, so that an append which the sync misses starts the timer again
			due()
		})
	}
}

func (t *flushTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

// flushFetched applies both settings to a follower's append, before its next fetch acknowledges it.
func (r *Replica) flushFetched(l *log.Log) error {
	switch {
	case !r.env.UnsyncedAcks: // the fetcher syncs
	case r.flushDue(l):
		return r.sync()
	default:
		r.requestSync()
	}
	return nil
}

// awaitFlush makes item i of a wait for the local sync, if its append in epoch has reached
// flush.messages. r.mu is held.
func (r *Replica) awaitFlush(epoch id.LeaderEpoch, a *Acks, i int) {
	l := r.store.log
	// With flush.on.ack, acks=all waits for the sync anyway. acks=0 has no response.
	mayPrecedeSync := a.one || (a.all && r.env.UnsyncedAcks)
	if !mayPrecedeSync || !r.flushDue(l) {
		return
	}
	w := a.addFlush(i, r, l.LogEnd())
	if !r.lead.leadsIn(epoch) {
		w.settle(fmt.Errorf("%w: %s lost its leadership after the append", errcode.ErrNotLeader, r))
		return
	}
	r.lead.tenure.acks.insertFlush(w)
	r.queueSync()
}
