// Package periodic calls a function at a fixed interval.
package periodic

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Every calls fn on another goroutine once per interval. stop cancels fn's context and waits for
// the goroutine to end.
func Every(interval time.Duration, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				fn(ctx)
			}
		}
	})
	return func() { cancel(); done.Wait() }
}

// Repeat calls fn after each interval until ctx ends.
func Repeat(ctx context.Context, interval time.Duration, fn func()) {
	for clock.Sleep(ctx, interval) {
		fn()
	}
}
