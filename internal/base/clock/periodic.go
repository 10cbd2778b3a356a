package clock

import (
	"context"
	"sync"
	"time"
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
	for Sleep(ctx, interval) {
		fn()
	}
}
