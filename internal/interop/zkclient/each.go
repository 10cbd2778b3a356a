package zkclient

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
)

// workers bounds the requests in flight.
const workers = 256

// Each calls fn for the items with bounded concurrency, and stops at the first error.
func Each[T any](ctx context.Context, items []T, fn func(context.Context, T) error) error {
	return parallel.For(ctx, len(items), workers, func(ctx context.Context, i int) error { return fn(ctx, items[i]) })
}
