package broker

import (
	"container/list"
	"context"
	"math/bits"
	"sync"
	"time"
)

// budget is a counting semaphore of bytes. Those of one address who want about as much wait in one queue, and the queues take turns. So a client
// does not stand behind all the connections of a stranger.
type budget struct {
	mu      sync.Mutex
	all     int64
	free    int64     // below 0 when force took what was not there
	waiters list.List // of *queue, none of them empty; it is the turn of the first
	queues  map[queueKey]*list.Element
	gaveUp  time.Time // when a transfer was last ended for those who wait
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

func newBudget(n int64) *budget {
	return &budget{all: n, free: n, queues: map[queueKey]*list.Element{}}
}

// share takes up to n bytes without waiting: at most a quarter of what is free, so that whoever comes next finds some too. The last quarter of all is for
// those who wait for what they need.
func (b *budget) share(n int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters.Len() > 0 {
		return 0
	}
	n = min(n, max(b.free-b.all/4, 0)/4)
	b.free -= n
	return n
}

// force takes n bytes whether they are there or not: they are in use already.
func (b *budget) force(n int64) {
	b.mu.Lock()
	b.free -= n
	b.mu.Unlock()
}

// giveUp says that a slow transfer is to end: somebody waits, or more is taken than there is. At most one a second ends, but for hopeless ones.
func (b *budget) giveUp(now time.Time, hopeless bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters.Len() == 0 && b.free >= 0 || !hopeless && now.Sub(b.gaveUp) < transferLook {
		return false
	}
	b.gaveUp = now
	return true
}

// take waits for n bytes for a client at host; n must not exceed the whole budget. It fails only with ctx.
func (b *budget) take(ctx context.Context, host string, n int64) error {
	b.mu.Lock()
	if b.waiters.Len() == 0 && b.free >= n {
		b.free -= n
		b.mu.Unlock()
		return nil
	}
	w := &waiter{n: n, done: make(chan struct{})}
	key := queueKey{host, bits.Len64(uint64(n))}
	if b.queues[key] == nil {
		b.queues[key] = b.waiters.PushBack(&queue{key: key})
	}
	q := b.queues[key].Value.(*queue)
	el := q.waiters.PushBack(w)
	b.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	select {
	case <-w.done: // granted while we gave up
		b.free += n
	default:
		b.leave(q, el)
	}
	b.grant()
	b.mu.Unlock()
	return context.Cause(ctx)
}

// give returns bytes.
func (b *budget) give(n int64) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	b.free += n
	b.grant()
	b.mu.Unlock()
}

// grant serves waiters that fit; b.mu is held.
func (b *budget) grant() {
	for turn := b.waiters.Front(); turn != nil; turn = b.waiters.Front() {
		q := turn.Value.(*queue)
		el := q.waiters.Front()
		w := el.Value.(*waiter)
		if w.n > b.free {
			return
		}
		b.free -= w.n
		b.waiters.MoveToBack(turn)
		b.leave(q, el)
		close(w.done)
	}
}

// leave takes a waiter out of its queue; b.mu is held.
func (b *budget) leave(q *queue, waiter *list.Element) {
	if q.waiters.Remove(waiter); q.waiters.Len() == 0 {
		b.waiters.Remove(b.queues[q.key])
		delete(b.queues, q.key)
	}
}

// transfer is what a client sends or is sent, in memory of a budget. While others wait for that memory it has to end soon. nil takes no such memory.
type transfer struct {
	of     *budget
	tenth  int // of its bytes
	moved  int // since it was looked at
	looked time.Time
}

// transferLook is how often it is looked at how much has moved.
const transferLook = time.Second

func (b *budget) transfer(size int) *transfer {
	return &transfer{of: b, tenth: size / 10, looked: time.Now()}
}

func (t *transfer) move(n int) {
	if t != nil {
		t.moved += n
	}
}

// tooSlow says that less than a tenth of all has moved since the last look, while others wait. At most one transfer a second
// ends this way: if all slow ones ended together and began again, none would ever finish. But one that has moved less than a hundredth is hopeless:
// at that pace no client waits for its end.
func (t *transfer) tooSlow() bool {
	if t == nil {
		return false
	}
	now := time.Now()
	if now.Sub(t.looked) < transferLook {
		return false
	}
	slow, hopeless := t.moved <= t.tenth, t.moved <= t.tenth/10
	t.moved, t.looked = 0, now
	return slow && t.of.giveUp(now, hopeless)
}
