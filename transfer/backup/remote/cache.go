package remote

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/tier"
)

const (
	maxLoads      = 32 // concurrent, per cache
	maxAheadLoads = 24 // read-ahead leaves the other slots to callers that wait
	maxQueued     = 4096
	maxWaiters    = 64 // per entry; the others poll

	protectFor   = 2 * time.Second  // an unread entry is not evicted this soon after its load
	abandonAfter = 10 * time.Second // an entry that stays unread or unrequested has no reader
	retryAfter   = time.Second      // how long a failure is cached
	pollInterval = 250 * time.Millisecond

	minEntryBytes = 1 << 10 // covers the bookkeeping
)

var errClosed = errors.New("the node is shutting down")

// cache holds immutable values that it loads in the background, within a byte limit.
//
// An entry is queued, loading, unread or idle. Loads start in FIFO order, and only when there is
// space for their result. Unlike plain LRU, the cache therefore does not thrash when more is
// requested than fits: a load waits until earlier results were consumed. Callers that get
// tier.ErrPending must also poll, because the cache has no timers.
type cache[K comparable, V any] struct {
	ctx      context.Context // of the loads
	capacity int64
	estimate func(K) int64
	load     func(context.Context, K) (_ V, size int64, _ error)
	// Optional; called with mu held.
	onHit   func(V)
	onEvict func(K, V)

	loads sync.WaitGroup

	mu      sync.Mutex
	entries map[K]*entry[K, V]

	// mu guards the stages and the entries too. Each entry is in exactly one stage. It is unread from the end
	// of its load, even a failed one, until it is consumed or abandoned, and then idle.
	queued, loading, unread, idle stage
}

// stage holds the entries in one state, oldest first.
type stage struct {
	list.List
	bytes int64
}

type entry[K comparable, V any] struct {
	key     K
	value   V
	err     error
	size    int64
	at      time.Time // when it was loaded; before that, when it was last requested
	waiters []chan<- struct{}
	stage   *stage
	element *list.Element
}

// moveTo makes e the newest entry of a stage, or of none for nil.
func (e *entry[K, V]) moveTo(to *stage) {
	if e.stage != nil {
		e.stage.Remove(e.element)
		e.stage.bytes -= e.size
	}
	e.stage = to
	if to != nil {
		e.element = to.PushBack(e)
		to.bytes += e.size
	}
}

// get returns a cached result or tier.ErrPending. It requests a load unless wake is nil.
func (c *cache[K, V]) get(key K, wake chan<- struct{}) (none V, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	switch {
	case c.ctx.Err() != nil:
		return none, errClosed
	case e == nil || e.stage == &c.queued || e.stage == &c.loading:
	case e.err == nil:
		c.idle.MoveToBack(e.element) // no effect on an unread entry
		if c.onHit != nil {
			c.onHit(e.value)
		}
		return e.value, nil
	case time.Since(e.at) < retryAfter:
		return none, e.err
	default:
		c.removeLocked(e)
		e = nil
	}
	if wake == nil {
		return none, tier.ErrPending
	}
	if e == nil && c.queued.Len() < maxQueued {
		e = c.enqueueLocked(key)
	}
	if e != nil {
		e.at = time.Now()
		if len(e.waiters) < maxWaiters && !slices.Contains(e.waiters, wake) {
			e.waiters = append(e.waiters, wake)
		}
	}
	c.admitLocked()
	return none, tier.ErrPending
}

// wait is a blocking get that also marks the entry as consumed.
func (c *cache[K, V]) wait(ctx context.Context, key K) (V, error) {
	wake := make(chan struct{}, 1)
	for {
		value, err := c.get(key, wake)
		if !errors.Is(err, tier.ErrPending) {
			c.consumed(key)
			return value, err
		}
		select {
		case <-wake:
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return value, context.Cause(ctx)
		}
	}
}

// prefetch starts a load if that delays no other. It returns false if it lacks the resources.
func (c *cache[K, V]) prefetch(key K) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != nil {
		return true
	}
	c.admitLocked()
	if c.queued.Len() > 0 || c.loading.Len() >= maxAheadLoads || c.loading.bytes+c.unread.bytes+c.estimate(key) > c.capacity/2 {
		return false
	}
	c.enqueueLocked(key)
	c.admitLocked()
	return true
}

// consumed makes an entry evictable.
func (c *cache[K, V]) consumed(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && e.stage == &c.unread {
		e.moveTo(&c.idle)
		c.admitLocked()
	}
}

func (c *cache[K, V]) used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.usedLocked()
}

func (c *cache[K, V]) usedLocked() int64 { return c.loading.bytes + c.unread.bytes + c.idle.bytes }

// close waits for the loads. c.ctx must have ended.
func (c *cache[K, V]) close() {
	c.mu.Lock()
	loading := c.loading.Len() > 0 // none starts after this
	c.mu.Unlock()
	if loading {
		c.loads.Wait()
	}
}

func (c *cache[K, V]) enqueueLocked(key K) *entry[K, V] {
	if c.entries == nil {
		c.entries = map[K]*entry[K, V]{}
	}
	e := &entry[K, V]{key: key, size: max(c.estimate(key), minEntryBytes), at: time.Now()}
	c.entries[key] = e
	e.moveTo(&c.queued)
	return e
}

func (c *cache[K, V]) removeLocked(e *entry[K, V]) {
	if e.stage != &c.queued && e.err == nil && c.onEvict != nil {
		c.onEvict(e.key, e.value)
	}
	e.moveTo(nil)
	delete(c.entries, e.key)
}

func (*cache[K, V]) oldest(s *stage) *entry[K, V] { return s.Front().Value.(*entry[K, V]) }

// admitLocked starts as many queued loads as fit.
func (c *cache[K, V]) admitLocked() {
	for c.unread.Len() > 0 && time.Since(c.oldest(&c.unread).at) >= abandonAfter {
		c.oldest(&c.unread).moveTo(&c.idle)
	}
	for c.queued.Len() > 0 && c.loading.Len() < maxLoads && c.ctx.Err() == nil {
		switch e := c.oldest(&c.queued); {
		case time.Since(e.at) >= abandonAfter:
			c.removeLocked(e)
		case c.freeLocked(e.size):
			e.moveTo(&c.loading)
			c.loads.Go(func() { c.fill(e) })
		default:
			return
		}
	}
}

// freeLocked evicts entries until size bytes fit. Any size fits into an empty cache.
func (c *cache[K, V]) freeLocked(size int64) bool {
	for c.usedLocked() > max(c.capacity-size, 0) {
		switch {
		case c.idle.Len() > 0:
			c.removeLocked(c.oldest(&c.idle))
		case c.unread.Len() > 0 && time.Since(c.oldest(&c.unread).at) >= protectFor:
			c.removeLocked(c.oldest(&c.unread))
		default:
			return false
		}
	}
	return true
}

func (c *cache[K, V]) fill(e *entry[K, V]) {
	value, size, err := c.load(c.ctx, e.key)
	c.mu.Lock()
	defer c.mu.Unlock()
	e.moveTo(nil)
	e.value, e.size, e.err, e.at = value, max(size, minEntryBytes), err, time.Now()
	e.moveTo(&c.unread)
	for _, wake := range e.waiters {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
	e.waiters = nil
	c.admitLocked()
}
