// Package watchdog notices operations that are overdue, at less cost than a timer for each.
package watchdog

import (
	"sync"
	"sync/atomic"
	"time"
)

// Watchdog is time.AfterFunc with a fixed delay, for operations that nearly always end in time. Starting a short
// timer usually wakes another thread, which costs more than such an operation. All watches therefore share one
// timer, which is set again only after it has fired. It is safe for concurrent use.
type Watchdog struct {
	delay time.Duration

	mu      sync.Mutex
	watches Watch // the sentinel of a ring, in which the next watch is the oldest
	timer   *time.Timer
	armed   bool
}

// Watch is one operation under a Watchdog.
type Watch struct {
	dog        *Watchdog
	due        time.Time
	overdue    func()
	expired    atomic.Bool
	prev, next *Watch // nil once it has expired or was stopped
}

// New returns a Watchdog that has no timer while it is unused.
func New(delay time.Duration) *Watchdog {
	d := &Watchdog{delay: delay}
	d.watches.prev, d.watches.next = &d.watches, &d.watches
	return d
}

// Watch calls overdue on a new goroutine after the delay, unless the watch is stopped first.
func (d *Watchdog) Watch(overdue func()) *Watch {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := &Watch{dog: d, due: time.Now().Add(d.delay), overdue: overdue, prev: d.watches.prev, next: &d.watches}
	w.prev.next, w.next.prev = w, w
	if d.timer == nil {
		d.timer = time.AfterFunc(d.delay, d.expire)
	} else if !d.armed {
		d.timer.Reset(d.delay)
	}
	d.armed = true
	return w
}

// expire ends the watches that are due, and sets the timer for the next.
func (d *Watchdog) expire() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for w := d.watches.next; w != &d.watches; w = d.watches.next {
		if left := time.Until(w.due); left > 0 {
			d.timer.Reset(left)
			return
		}
		w.unlinkLocked()
		w.expired.Store(true)
		go w.overdue()
	}
	d.armed = false
}

// Stop ends the watch, and reports whether that was in time. If not, its function has been started.
func (w *Watch) Stop() (inTime bool) {
	w.dog.mu.Lock()
	defer w.dog.mu.Unlock()
	if w.next != nil {
		w.unlinkLocked()
	}
	return !w.Expired()
}

// Expired reports whether the watch's function has been started.
func (w *Watch) Expired() bool { return w.expired.Load() }

func (w *Watch) unlinkLocked() {
	w.prev.next, w.next.prev = w.next, w.prev
	w.prev, w.next = nil, nil
}
