package testtool

import (
	"context"
	"sync/atomic"
)

// Proposer fakes the Propose method of a node's metadata log. C is the command and R the result; they are
// parameters because this package cannot import the metadata. It is safe for concurrent use.
type Proposer[C, R any] struct {
	// Commit applies a command, as the log does without faults. It must be set before the first Propose.
	Commit func(context.Context, C) (R, error)

	interceptor atomic.Pointer[func(context.Context, C) (R, error)]
}

// Propose passes a command to the interceptor, or to Commit if there is none.
func (p *Proposer[C, R]) Propose(ctx context.Context, command C) (R, error) {
	if f := p.interceptor.Load(); f != nil && *f != nil {
		return (*f)(ctx, command)
	}
	return p.Commit(ctx, command)
}

// Intercept makes f handle all later proposals; nil ends that. f may delay or fail a command, or commit others
// around it. The command itself applies only if f passes it to Commit.
func (p *Proposer[C, R]) Intercept(f func(context.Context, C) (R, error)) { p.interceptor.Store(&f) }
