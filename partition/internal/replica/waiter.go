package replica

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// watchers are the parked calls of one mark of one replica, guarded by its lock. A call may watch a mark twice.
type watchers map[task.Signal]int

func (ws *watchers) add(w task.Signal) {
	if *ws == nil {
		*ws = watchers{}
	}
	(*ws)[w]++
}

func (ws watchers) remove(w task.Signal) {
	if ws[w]--; ws[w] <= 0 {
		delete(ws, w)
	}
}

func (ws watchers) wake() {
	for w := range ws {
		w.Notify()
	}
}

// UntilWoken as a wait: only an event changes the answer.
const UntilWoken = time.Duration(1<<63 - 1)

// Waiter is a call that waits: a watcher on marks, and a deadline. The zero value with Timeout set is ready.
type Waiter struct {
	Timeout time.Duration
	Expired bool // the deadline has passed: one more look, then answer
	w       task.Signal
	timer   *time.Timer
	until   time.Time
	marks   []watchedMark
}

type watchedMark struct {
	r  *Replica
	ws *watchers
}

// Watching reports whether the timeout has started.
func (p *Waiter) Watching() bool { return p.w != nil }

// watch adds a mark; ws is guarded by r.mu.
func (p *Waiter) watch(r *Replica, ws *watchers) {
	p.Signal()
	r.mu.Lock()
	ws.add(p.w)
	r.mu.Unlock()
	p.marks = append(p.marks, watchedMark{r, ws})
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

// Sleep waits for a mark, for again to pass, or for the deadline; false when ctx has ended.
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

// Close gives the marks up.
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
func (p *Waiter) WatchHighWatermark(r *Replica) { p.watch(r, &r.s.hwWatch) }

// WatchLogStart wakes the waiter when a follower's log start offset or the replica's role changes.
func (p *Waiter) WatchLogStart(r *Replica) { p.watch(r, &r.s.startWatch) }
