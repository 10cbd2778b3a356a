package env

import (
	"math"
	"sync"
	"time"
)

// Copies that are made of partitions, as when they move, may be slowed down (KIP-73): a topic lists replicas, a broker has a rate for those that it
// copies from others, and one for those that others copy from it. A replica that is in sync is never slowed down.

// Throttle is one rate of a broker.
type Throttle struct {
	env            *Env
	bytesPerSecond func() float64

	mu   sync.Mutex
	free time.Duration // Boot time at which what was copied is paid for
}

// throttleAhead is what may be copied at once, in time of the rate: pauses are not shorter than a timer.
const throttleAhead = 100 * time.Millisecond

// Delay is how long nothing more is to be copied.
func (t *Throttle) Delay(now time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.free-now-throttleAhead, 0)
}

func (t *Throttle) rate() float64 {
	return max(t.bytesPerSecond(), 1)
}

// Limit is how much of n bytes may be copied in one piece: that of a second.
func (t *Throttle) Limit(n int) int { return int(min(float64(n), t.rate())) }

// Record notes what was copied.
func (t *Throttle) Record(bytes int) {
	rate, now := t.rate(), t.env.Clock.Boot()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free = max(t.free, now) + time.Duration(min(float64(bytes)/rate, 3600)*float64(time.Second))
}

// Throttle returns a limiter whose rate is a dynamic broker setting.
func (e *Env) Throttle(setting string) *Throttle {
	return e.NewThrottle(func() float64 { return e.Settings().Number(setting, math.MaxInt64) })
}

// NewThrottle returns a limiter whose rate may change at any time.
func (e *Env) NewThrottle(bytesPerSecond func() float64) *Throttle {
	return &Throttle{env: e, bytesPerSecond: bytesPerSecond}
}
