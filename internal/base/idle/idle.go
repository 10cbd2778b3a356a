// Package idle times out operations on lack of progress. A fixed deadline on a transfer of variable
// size fails every attempt once the link is slow enough.
package idle

import (
	"context"
	"errors"
	"time"
)

type key struct{}

type idleContext struct {
	context.Context
	timer   *time.Timer
	timeout time.Duration
}

// WithTimeout returns a context that ends with context.DeadlineExceeded once Progress has not been
// called for the timeout. It adds no deadline.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return &idleContext{ctx, timer, timeout}, func() {
		cancel(nil)
		timer.Stop()
	}
}

// Progress restarts the timeout of the innermost WithTimeout in ctx, if there is one.
func Progress(ctx context.Context) {
	if c, ok := ctx.Value(key{}).(*idleContext); ok && c.Err() == nil {
		c.timer.Reset(c.timeout)
	}
}

func (c *idleContext) Value(k any) any {
	if k == (key{}) {
		return c
	}
	return c.Context.Value(k)
}

func (c *idleContext) Err() error {
	err := c.Context.Err()
	if err != nil && errors.Is(context.Cause(c.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}
