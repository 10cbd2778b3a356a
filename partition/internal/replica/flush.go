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

// flusher decides when a replica's log is synced, and hands it to the syncer of its directory (sync.go).
//
// flush.messages and flush.ms add the syncs that flush.on.ack does not imply. With flush.on.ack=true
// every append is synced at once, so only acks=1 writes have more to wait for.
type flusher struct {
	r     *Replica
	timer flushTimer
}

// due reports whether the log has reached flush.messages.
func (fl *flusher) due(l *log.Log) bool {
	unsynced := int64(l.LogEnd() - l.SyncedEnd())
	return unsynced > 0 && unsynced >= fl.r.Config().FlushMessages
}

// flushTimer runs while a log has records that only flush.ms will sync. Its lock is taken last.
type flushTimer struct {
	mu      sync.Mutex
	running *time.Timer // nil while it is not running
}

// start calls due after a delay, unless the timer is already running.
func (t *flushTimer) start(delay time.Duration, due func()) {
	if delay == math.MaxInt64 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running == nil {
		t.running = time.AfterFunc(delay, func() {
			t.stop() // first, so that an append which the sync misses starts the timer again
			due()
		})
	}
}

func (t *flushTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running != nil {
		t.running.Stop()
		t.running = nil
	}
}

// afterFetch applies both settings to a follower's append, before its next fetch acknowledges it.
func (fl *flusher) afterFetch(l *log.Log) error {
	switch {
	case !fl.r.env.UnsyncedAcks: // the fetcher syncs
	case fl.due(l):
		return fl.sync()
	default:
		fl.request()
	}
	return nil
}

// await makes item i of a wait for the local sync, if its append in epoch has reached
// flush.messages. Replica.mu is held.
func (fl *flusher) await(epoch id.LeaderEpoch, a *Acks, i int) {
	r := fl.r
	l := r.store.log
	// With flush.on.ack, acks=all waits for the sync anyway. acks=0 has no response.
	mayPrecedeSync := a.one || (a.all && r.env.UnsyncedAcks)
	if !mayPrecedeSync || !fl.due(l) {
		return
	}
	w := a.addFlush(i, r, l.LogEnd())
	if !r.lead.leadsIn(epoch) {
		w.settle(fmt.Errorf("%w: %s lost its leadership after the append", errcode.ErrNotLeader, r))
		return
	}
	r.lead.tenure.acks.insertFlush(w)
	fl.queue()
}

// request schedules a sync of what has been appended so far. With flush.on.ack=false, the topic's
// flush settings decide when.
func (fl *flusher) request() {
	r := fl.r
	if !r.env.UnsyncedAcks {
		fl.queue()
	} else if l := r.store.currentLog(); l != nil && fl.due(l) {
		fl.queue()
	} else {
		fl.timer.start(r.Config().FlushAfter, fl.queue)
	}
}

func (fl *flusher) queue() {
	r := fl.r
	r.store.syncer.queued.Add(r)
	r.store.syncer.due.Notify()
}

// requestFor is request for an append to l that is part of a producer's request.
func (fl *flusher) requestFor(a *Acks, l *log.Log) {
	r := fl.r
	switch {
	case r.env.UnsyncedAcks || !l.Journaled():
		fl.request()
	case a.CallerSyncs && a.all && r.Dir.JournalIsQuiet():
		// The producer waits for this commit, which is fast and serves no other append. Waking the syncer would
		// only add to its time.
		a.unsynced = r
	default:
		// The syncer is woken after the request's last append to this directory, so that they share one commit.
		r.store.syncer.queued.Add(r)
		a.syncer = r.store.syncer
	}
}

// commitJournal syncs the replica on the calling goroutine if the journal can, and otherwise queues it.
func (fl *flusher) commitJournal() {
	if rest := fl.r.store.syncer.commit([]*Replica{fl.r}); len(rest) > 0 {
		fl.queue()
	}
}

// sync syncs the log and advances the high watermark. An I/O error fails the replica.
func (fl *flusher) sync() error {
	r := fl.r
	l := r.store.currentLog()
	if l == nil {
		return errcode.ErrNotLeader
	}
	start := time.Now()
	dirty := l.SyncedEnd() < l.LogEnd()
	_, err := l.Sync()
	if err != nil {
		return r.Faults.Check("sync", l, err)
	}
	if dirty {
		r.ObserveSync(time.Since(start))
	}
	r.mu.Lock()
	r.lead.advance()
	r.mu.Unlock()
	return nil
}
