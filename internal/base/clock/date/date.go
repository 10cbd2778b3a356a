// Package date provides the wall clock by which a node deletes and expires things: the latest time
// that a majority of the voters has reached. One machine with a wrong clock cannot advance it. See
// docs/dev/design/clocks.md.
package date

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Clock is one node's view of the cluster's date. It is safe for concurrent use.
//
// Now, Status, Confirmed and FileTime accept a nil Clock, which trusts the clock of the process. It serves
// components that run outside a node.
type Clock struct {
	system clock.Clock
	set    chan struct{}              // see WasSet
	latest atomic.Pointer[evaluation] // lets Now avoid the lock and the system call for boot time

	mu      sync.Mutex
	tracker tracker
}

// evaluation is a Status, and when it was computed.
type evaluation struct {
	Status
	system    time.Time // without a monotonic reading
	monotonic time.Time
}

// New returns a Clock that is unconfirmed until Update.
func New(system clock.Clock) *Clock { return &Clock{system: system, set: make(chan struct{}, 1)} }

// WasSet signals that Now has found the system clock changed. The other voters may share that clock, so
// the Survey should be repeated.
func (c *Clock) WasSet() <-chan struct{} { return c.set }

// Alone returns the Clock of a sole voter.
func Alone(system clock.Clock) *Clock {
	c := New(system)
	c.Update(Survey{Voters: 1, SelfVotes: true})
	return c
}

// Update replaces what is known about the voters' clocks.
func (c *Clock) Update(s Survey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tracker.survey = s
	c.evaluateLocked()
}

// Status compares the system clock with the last Survey.
func (c *Clock) Status() Status {
	if c == nil {
		now := time.Now()
		return Status{Confirmed: true, Exact: true, Reached: now, Estimate: now}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.evaluateLocked()
}

// evaluateLocked gives the tracker a reading of the system clock, and publishes the result for Now.
func (c *Clock) evaluateLocked() Status {
	e := &evaluation{system: c.system.Now().Round(0), monotonic: time.Now()}
	e.Status = c.tracker.observe(e.system, c.system.Boot())
	c.latest.Store(e)
	return e.Status
}

// Confirmed returns a date that has certainly been reached. If ok is false, the caller must delete
// nothing by age.
func (c *Clock) Confirmed() (now time.Time, ok bool) {
	s := c.Status()
	return s.Reached, s.Confirmed
}

// Now returns the system clock, corrected if the voters contradict it. Use it for timestamps, and for
// decisions that cannot wait and destroy nothing.
func (c *Clock) Now() time.Time {
	if c == nil {
		return time.Now()
	}
	now, e := c.system.Now(), c.latest.Load()
	// The wall clock was set if it has not kept pace with the monotonic clock since the last evaluation.
	if wasSet := e == nil || (now.Sub(e.system)-time.Since(e.monotonic)).Abs() > time.Second; wasSet {
		select {
		case c.set <- struct{}{}:
		default:
		}
		return c.Status().Estimate
	}
	if e.Error == 0 {
		return now
	}
	return e.Estimate.Add(now.Sub(e.system))
}

// Boot returns the system's boot time, so that a Clock is a clock.Clock.
func (c *Clock) Boot() time.Duration { return c.system.Boot() }

// FileTime returns the latest date at which a local file with that modification time can have been
// written. The two differ if the system clock has been behind since the process started.
func (c *Clock) FileTime(modified time.Time) time.Time {
	if c == nil {
		return modified
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tracker.lag.correct(modified)
}
