package synctest

import "time"

// Clock is a clock.Clock that follows the time of a bubble.
type Clock struct{ booted time.Time }

// NewClock returns the clock of a machine that booted an hour ago.
func NewClock() Clock { return Clock{time.Now().Add(-time.Hour)} }

// Now returns time.Now.
func (Clock) Now() time.Time { return time.Now() }

// Boot returns the time since boot.
func (c Clock) Boot() time.Duration { return time.Since(c.booted) }
