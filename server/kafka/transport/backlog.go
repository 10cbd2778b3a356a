package transport

import (
	"context"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

const (
	LightRequest = 16 << 10         // a decoded request up to this size takes nothing from the shared pool
	LightBacklog = 4 * LightRequest // memory of such requests above which a connection is not read
	maxAhead     = 8 << 20          // frame bytes of a connection's unanswered requests
)

// Backlog bounds the unanswered requests of one connection. The reader adds and waits; the writer calls Done.
//
// A request counts twice: with the bytes of its frame (Add), and with its weight, the memory that it takes
// once decoded (Reserve). ahead is the sum of the frame bytes. light is the sum of the weights up to
// LightRequest, and held that of the larger ones, which are taken from pool.
type Backlog struct {
	pool               *memory.Quota
	host               string
	ahead, held, light atomic.Int64
	freed              chan struct{} // Done wakes the reader
}

// NewBacklog returns a Backlog that charges large decoded requests to the host's share of pool.
func NewBacklog(pool *memory.Quota, host string) *Backlog {
	return &Backlog{pool: pool, host: host, freed: make(chan struct{}, 1)}
}

// Reserve accounts for the memory of a decoded request.
func (b *Backlog) Reserve(weight int64) error {
	if weight <= LightRequest {
		b.light.Add(weight)
	} else if b.pool.TryAcquire(b.host, weight) {
		b.held.Add(weight)
	} else {
		return Refuse("no room",
			"the request needs %d bytes, but the decoded request memory pool is full (see barnabas.memory.limit.bytes)", weight)
	}
	return nil
}

// Add accounts for the frame of a request.
func (b *Backlog) Add(bytes int64) { b.ahead.Add(bytes) }

// Done undoes Add and Reserve.
func (b *Backlog) Done(bytes, weight int64) {
	if weight <= LightRequest {
		b.light.Add(-weight)
	} else {
		b.held.Add(-weight)
		b.pool.Release(b.host, weight)
	}
	b.ahead.Add(-bytes)
	select {
	case b.freed <- struct{}{}:
	default:
	}
}

// Close releases the memory of requests that were never answered.
func (b *Backlog) Close() { b.pool.Release(b.host, b.held.Swap(0)) }

// AwaitSpace waits until no frames are left or, unless alone is set, until n more bytes fit.
func (b *Backlog) AwaitSpace(ctx context.Context, n int, alone bool) error {
	if alone {
		n = maxAhead
	}
	return b.await(ctx, &b.ahead, int64(max(maxAhead-n, 0)))
}

// AwaitLight waits until the small requests are within LightBacklog.
func (b *Backlog) AwaitLight(ctx context.Context) error { return b.await(ctx, &b.light, LightBacklog) }

func (b *Backlog) await(ctx context.Context, used *atomic.Int64, limit int64) error {
	for used.Load() > limit {
		select {
		case <-b.freed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
