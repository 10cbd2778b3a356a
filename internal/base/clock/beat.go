package clock

import "time"

// Beat is a ticker aligned to multiples of its period since boot. Periodic tasks thus share their
// wakeups, which are the main cost of an idle node. It is not safe for concurrent use.
type Beat struct {
	C     <-chan time.Time
	timer *time.Timer
	clock Clock
	every time.Duration
}

// NewBeat returns a Beat that first ticks at the next multiple of every, which must be positive.
// With a nil clock it is unaligned. The caller must call Stop.
func NewBeat(c Clock, every time.Duration) *Beat {
	t := time.NewTimer(UntilBeat(c, every))
	return &Beat{C: t.C, timer: t, clock: c, every: every}
}

// Next rearms the beat after a tick. A timer that fired slightly early does not tick twice.
func (b *Beat) Next() {
	d := UntilBeat(b.clock, b.every)
	if d < b.every/8 {
		d += b.every
	}
	b.timer.Reset(d)
}

// Every changes the period, starting with the next call to Next.
func (b *Beat) Every(d time.Duration) { b.every = d }

// Stop ends the ticks.
func (b *Beat) Stop() { b.timer.Stop() }

// UntilBeat returns the time to the next multiple of every since boot, or every if c is nil.
func UntilBeat(c Clock, every time.Duration) time.Duration {
	if c == nil {
		return every
	}
	return every - c.Boot()%every
}
