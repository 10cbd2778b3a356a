// Package parallel runs the iterations of a loop concurrently.
package parallel

import (
	"context"
	"sync"
	"sync/atomic"
)

// Range calls fn for 0 to n-1, at most limit at a time, and waits for the calls. A single call runs
// on the caller's goroutine. Syncs of logs use it, so unlike errgroup it starts no goroutine per call.
func Range(n, limit int, fn func(i int)) {
	if n == 1 {
		fn(0)
		return
	}
	var workers sync.WaitGroup
	var taken atomic.Int64
	for range min(max(limit, 1), n) {
		workers.Go(func() {
			for i := taken.Add(1); i <= int64(n); i = taken.Add(1) {
				fn(int(i - 1))
			}
		})
	}
	workers.Wait()
}

// Each is Range over a slice.
func Each[T any](items []T, limit int, fn func(T)) {
	Range(len(items), limit, func(i int) { fn(items[i]) })
}

// For is Range for calls that can fail. The first error, or the end of ctx, cancels the running
// calls, skips the remaining ones and is returned.
func For(ctx context.Context, n, limit int, fn func(ctx context.Context, i int) error) error {
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	Range(n, limit, func(i int) {
		if running.Err() != nil {
			return
		}
		if err := fn(running, i); err != nil {
			cancel(err)
		}
	})
	return context.Cause(running)
}
