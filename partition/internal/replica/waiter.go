package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// watchers holds the requests that wait on one of a replica's watermarks.
type watchers struct {
	signals map[task.Signal]int // number of registrations; guarded by Replica.mu
	wakes   atomic.Uint64       // incremented before the signals are notified
}

func (ws *watchers) add(w task.Signal) {
	if ws.signals == nil {
		ws.signals = map[task.Signal]int{}
	}
	ws.signals[w]++
}

func (ws *watchers) remove(w task.Signal) {
	if ws.signals[w]--; ws.signals[w] <= 0 {
		delete(ws.signals, w)
	}
}

func (ws *watchers) wake() {
	ws.wakes.Add(1)
	for w := range ws.signals {
		w.Notify()
	}
}

// UntilWoken is an unlimited wait, for conditions that only an event can change.
const UntilWoken = time.Duration(1<<63 - 1)

// Waiter delays a request until a watermark changes or Timeout passes. Only Timeout needs to be
// set.
type Waiter struct {
	Timeout time.Duration
	Expired bool // the deadline has passed
	w       task.Signal
	timer   *time.Timer
	until   time.Time
	marks   []watchedMark
}

type watchedMark struct {
	r    *Replica
	ws   *watchers
	item int    // the caller's index for r
	seen uint64 // ws.wakes when last reported
}

// Watching reports whether the timeout has started.
func (p *Waiter) Watching() bool { return p.w != nil }

// watch registers with ws, which r.mu guards.
func (p *Waiter) watch(r *Replica, ws *watchers, item int) {
	p.Signal()
	r.mu.Lock()
	ws.add(p.w)
	r.mu.Unlock()
	p.marks = append(p.marks, watchedMark{r, ws, item, ws.wakes.Load()})
}

// AppendChanged appends the items whose replicas have changed since the last call, or since they were watched.
func (p *Waiter) AppendChanged(items []int) []int {
	for i := range p.marks {
		mark := &p.marks[i]
		if wakes := mark.ws.wakes.Load(); wakes != mark.seen {
			mark.seen, items = wakes, append(items, mark.item)
		}
	}
	return items
}

// Signal starts the timeout on its first call, and returns what wakes the waiter.
func (p *Waiter) Signal() task.Signal {
	if p.w == nil {
		p.w = task.NewSignal()
		p.until = time.Now().Add(p.Timeout)
		p.timer = time.NewTimer(p.Timeout)
	}
	return p.w
}

// Sleep waits for a wakeup, for again to pass, or for the deadline. It returns false if ctx ends.
func (p *Waiter) Sleep(ctx context.Context, again time.Duration) bool {
	p.Signal()
	left := time.Until(p.until)
	p.timer.Reset(max(min(left, again), 0))
	select {
	case <-ctx.Done():
		return false
	case <-p.w:
	case <-p.timer.C:
		p.Expired = !time.Now().Before(p.until)
	}
	return true
}

// Close removes the waiter's registrations.
func (p *Waiter) Close() {
	if p.timer != nil {
		p.timer.Stop()
	}
	for _, k := range p.marks {
		k.r.mu.Lock()
		k.ws.remove(p.w)
		k.r.mu.Unlock()
	}
}

// WatchHighWatermark wakes the waiter when the replica's high watermark, lease or role changes.
// AppendChanged then reports item.
func (p *Waiter) WatchHighWatermark(r *Replica, item int) { p.watch(r, &r.watch.hw, item) }

// WatchLogStart wakes the waiter when a follower's log start offset or the replica's role changes.
func (p *Waiter) WatchLogStart(r *Replica) { p.watch(r, &r.watch.start, 0) }
