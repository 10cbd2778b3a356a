package memory

import (
	"container/list"
	"context"
	"math/bits"
	"sync"
	"time"
)

// Semaphore is a pool whose users may wait. Waiters with the same host and a similar size share a
// queue, and the queues are served round robin, so that a host with many connections cannot starve
// another.
type Semaphore struct {
	size int64

	mu      sync.Mutex
	free    int64     // negative after Force took more than was free
	order   list.List // of *queue, none of them empty; the first is served next
	queues  map[queueKey]*list.Element
	evicted time.Time // when a slow Transfer was last aborted
}

type queueKey struct {
	host string
	bits int // of the size
}

type queue struct {
	key     queueKey
	waiters list.List // of *waiter
}

type waiter struct {
	n    int64
	done chan struct{}
}

// NewSemaphore returns an unused pool of size bytes.
func NewSemaphore(size int64) *Semaphore {
	return &Semaphore{size: size, free: size, queues: map[queueKey]*list.Element{}}
}

// Size is the capacity in bytes.
func (s *Semaphore) Size() int64 { return s.size }

// Used is the number of bytes held.
func (s *Semaphore) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size - s.free
}

// Waiting is the number of blocked Acquire calls.
func (s *Semaphore) Waiting() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, el := range s.queues {
		n += el.Value.(*queue).waiters.Len()
	}
	return n
}

// AcquireUpTo takes up to n bytes without waiting, and at most a quarter of what is available, so
// that the next caller gets some too. The last quarter of the pool is reserved for Acquire.
func (s *Semaphore) AcquireUpTo(n int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.order.Len() > 0 {
		return 0
	}
	n = min(n, max(s.free-s.size/4, 0)/4)
	s.free -= n
	return n
}

// Force accounts for n bytes that are already allocated, even if the pool is full.
func (s *Semaphore) Force(n int64) {
	s.mu.Lock()
	s.free -= n
	s.mu.Unlock()
}

// Acquire waits for n bytes on behalf of a client at host. n must not exceed Size. It fails only
// when ctx ends.
func (s *Semaphore) Acquire(ctx context.Context, host string, n int64) error {
	s.mu.Lock()
	if s.order.Len() == 0 && s.free >= n {
		s.free -= n
		s.mu.Unlock()
		return nil
	}
	w := &waiter{n: n, done: make(chan struct{})}
	key := queueKey{host, bits.Len64(uint64(n))}
	if s.queues[key] == nil {
		s.queues[key] = s.order.PushBack(&queue{key: key})
	}
	q := s.queues[key].Value.(*queue)
	el := q.waiters.PushBack(w)
	s.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	select {
	case <-w.done: // granted as ctx ended
		s.free += n
	default:
		s.dequeueLocked(q, el)
	}
	s.grantLocked()
	s.mu.Unlock()
	return context.Cause(ctx)
}

// Release returns n bytes.
func (s *Semaphore) Release(n int64) {
	if n == 0 {
		return
	}
	s.mu.Lock()
	s.free += n
	s.grantLocked()
	s.mu.Unlock()
}

// grantLocked serves the queues in turn. It stops at the first waiter that does not fit, so that small
// requests cannot starve a large one.
func (s *Semaphore) grantLocked() {
	for next := s.order.Front(); next != nil; next = s.order.Front() {
		q := next.Value.(*queue)
		el := q.waiters.Front()
		w := el.Value.(*waiter)
		if w.n > s.free {
			return
		}
		s.free -= w.n
		s.order.MoveToBack(next)
		s.dequeueLocked(q, el)
		close(w.done)
	}
}

func (s *Semaphore) dequeueLocked(q *queue, waiter *list.Element) {
	if q.waiters.Remove(waiter); q.waiters.Len() == 0 {
		s.order.Remove(s.queues[q.key])
		delete(s.queues, q.key)
	}
}
