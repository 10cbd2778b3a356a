// Package ratelimit limits the rate of transfers and requests. Unlike golang.org/x/time/rate, it
// accepts amounts above the burst: a transfer is charged afterwards, whatever its size was.
package ratelimit

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Limiter is a leaky bucket. Its backlog is the time until the amounts charged so far fit the
// rate; a caller allows bursts by tolerating some backlog. Use either Wait, or Charge and Backlog
// with one monotonic clock. The zero value is empty and safe for concurrent use.
type Limiter struct {
	mu      sync.Mutex
	emptyAt time.Duration

	once  sync.Once
	epoch time.Time // origin of Wait's clock
}

// Charge adds amount at a positive rate, and returns the new backlog.
func (l *Limiter) Charge(now time.Duration, amount, perSecond float64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.emptyAt = max(l.emptyAt, now) + time.Duration(amount*float64(time.Second)/perSecond)
	return l.emptyAt - now
}

// Backlog returns the backlog at now.
func (l *Limiter) Backlog(now time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.emptyAt-now, 0)
}

// Wait charges amount, sleeps until the backlog is down to burst, and returns ctx.Err(). Sleeps
// under a millisecond are carried over to the next call. A rate of 0 is unlimited.
func (l *Limiter) Wait(ctx context.Context, amount, perSecond float64, burst time.Duration) error {
	if perSecond > 0 {
		l.once.Do(func() { l.epoch = time.Now() })
		if wait := l.Charge(time.Since(l.epoch), amount, perSecond) - burst; wait >= time.Millisecond {
			clock.Sleep(ctx, wait)
		}
	}
	return ctx.Err()
}
