// Package task has the concurrency helpers that the parts of package partition share: signals, sets of
// pending work, goroutine groups, and parallel loops over logs whose disks may be slow.
//
// It also has the Schedule of the reconciler, the part of package partition that opens, updates and deletes
// replicas to match the metadata.
package task

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Signal wakes one goroutine. Notifications that arrive while it is busy are merged.
type Signal chan struct{}

// NewSignal returns a Signal with no notification pending.
func NewSignal() Signal { return make(Signal, 1) }

// Notify never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait blocks until a notification arrives. It returns false if ctx ends first.
func (s Signal) Wait(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s:
		return true
	}
}

// Ticks yields once per interval until ctx ends.
func Ticks(ctx context.Context, c clock.Clock, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		beat := clock.NewBeat(c, interval)
		defer beat.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-beat.C:
			}
			beat.Next()
			if !yield() {
				return
			}
		}
	}
}

// Pending is a concurrent set of items that await processing. The zero value is empty.
type Pending[T comparable] struct {
	mu    sync.Mutex
	items map[T]struct{}
}

// Add inserts items.
func (p *Pending[T]) Add(items ...T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.items == nil {
		p.items = map[T]struct{}{}
	}
	for _, it := range items {
		p.items[it] = struct{}{}
	}
}

// Take removes and returns all items, in no order.
func (p *Pending[T]) Take() []T {
	p.mu.Lock()
	defer p.mu.Unlock()
	items := slices.AppendSeq(make([]T, 0, len(p.items)), maps.Keys(p.items))
	p.items = nil // a cleared map would keep its size, and the cost of iterating over it
	return items
}

// Group owns background goroutines.
type Group struct {
	mu  sync.Mutex
	ctx context.Context // nil before Start and after Wait
	wg  sync.WaitGroup
}

// Start sets the context that the goroutines receive.
func (g *Group) Start(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ctx = ctx
}

// Go runs fn on a new goroutine. It does nothing before Start or after Wait.
func (g *Group) Go(fn func(context.Context)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if ctx := g.ctx; ctx != nil {
		g.wg.Go(func() { fn(ctx) })
	}
}

// Wait returns when all goroutines have ended.
func (g *Group) Wait() {
	g.mu.Lock()
	g.ctx = nil
	g.mu.Unlock()
	g.wg.Wait()
}
