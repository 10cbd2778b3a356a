package env

import (
	"math"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
)

// Replication quotas (KIP-73): a topic lists its throttled replicas, and a broker has a follower
// rate and a leader rate. In-sync replicas are never throttled.

// Throttle limits a byte rate.
type Throttle struct {
	env            *Env
	bytesPerSecond func() float64
	limiter        ratelimit.Limiter // on the boot clock

	mu          sync.Mutex
	backlogRate float64 // the rate at which limiter's backlog was computed
}

// throttleAhead is the allowed burst, as time at the full rate. It avoids very short sleeps.
const throttleAhead = 100 * time.Millisecond

// Delay returns how long to wait before transferring more.
func (t *Throttle) Delay(now time.Duration) time.Duration {
	if t.limiter.Backlog(now) > throttleAhead {
		t.applyRate(now)
	}
	return max(t.limiter.Backlog(now)-throttleAhead, 0)
}

// applyRate returns the current rate. If that was raised, it shortens the backlog in proportion;
// otherwise one batch sent at a tiny rate would hold up replication long after the change.
func (t *Throttle) applyRate(now time.Duration) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := t.rate()
	if rate > t.backlogRate {
		secondsSaved := t.limiter.Backlog(now).Seconds() * (1 - t.backlogRate/rate)
		t.limiter.Charge(now, -secondsSaved, 1)
	}
	t.backlogRate = rate
	return rate
}

func (t *Throttle) rate() float64 {
	return max(t.bytesPerSecond(), 1)
}

// Limit caps n at one second's worth of bytes.
func (t *Throttle) Limit(n int) int { return int(min(float64(n), t.rate())) }

// Record charges transferred bytes to the throttle.
func (t *Throttle) Record(bytes int) {
	now := t.env.Clock.Boot()
	rate := t.applyRate(now)
	t.limiter.Charge(now, min(float64(bytes), rate*time.Hour.Seconds()), rate)
}

// Throttle returns a limiter whose rate is a dynamic broker setting.
func (e *Env) Throttle(setting string) *Throttle {
	return e.NewThrottle(func() float64 { return e.Settings().Number(setting, math.MaxInt64) })
}

// NewThrottle returns a limiter whose rate may change at any time.
func (e *Env) NewThrottle(bytesPerSecond func() float64) *Throttle {
	return &Throttle{env: e, bytesPerSecond: bytesPerSecond}
}
