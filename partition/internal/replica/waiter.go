package replica

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// UntilWoken is an unlimited wait, for conditions that only an event can change.
const UntilWoken = time.Duration(1<<63 - 1)

// Waiter delays a request until a watermark changes or Timeout passes. Only Timeout needs to be
// set.
// One goroutine uses it, and calls Close at the end.
type Waiter struct {
	Timeout time.Duration
	Expired bool // the deadline has passed
	w       task.Signal
	timer   *time.Timer
	until   time.Time

	changes   Changes
	logStarts []*Subscription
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
	// A wakeup ends a subscription, so those that have fired are renewed.
	for _, sub := range p.changes.Take() {
		sub.watch(sub.watched)
	}
	return true
}

// Close removes the waiter's registrations.
func (p *Waiter) Close() {
	if p.timer != nil {
		p.timer.Stop()
	}
	for _, sub := range p.logStarts {
		sub.Cancel()
	}
}

// WatchLogStart wakes the waiter whenever a follower's log start offset or the replica's role changes.
func (p *Waiter) WatchLogStart(r *Replica) {
	p.changes.Park(p.Signal())
	sub := &Subscription{Changes: &p.changes}
	sub.watch(&r.watch.start)
	p.logStarts = append(p.logStarts, sub)
}
