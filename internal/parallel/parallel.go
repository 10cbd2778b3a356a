// Package parallel runs the iterations of a loop concurrently.
package parallel

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// For calls fn for 0 to n-1, at most limit at a time, and waits for the calls. The first error, or
// the end of ctx, cancels the running calls, skips the remaining ones and is returned.
func For(ctx context.Context, n, limit int, fn func(ctx context.Context, i int) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(limit)
	for i := 0; i < n && running.Err() == nil; i++ {
		g.Go(func() error {
			if running.Err() != nil { // canceled while Go waited for a slot
				return nil
			}
			return fn(running, i)
		})
	}
	if g.Wait() != nil {
		return context.Cause(running)
	}
	return context.Cause(ctx)
}
