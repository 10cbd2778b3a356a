package memory

import "sync"

// Quota is a pool for memory that is already allocated, so that waiting would not help. When it is
// full each host may still hold 1/64 of its size, up to twice the size in total. One host therefore
// cannot lock out the others.
type Quota struct {
	size int64

	mu     sync.Mutex
	used   int64
	byHost map[string]int64
}

// NewQuota returns an unused pool of size bytes.
func NewQuota(size int64) *Quota { return &Quota{size: size, byHost: map[string]int64{}} }

// Used is the number of bytes held.
func (q *Quota) Used() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used
}

// TryAcquire takes n bytes for a client at host, if they are available.
func (q *Quota) TryAcquire(host string, n int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used+n > 2*q.size || q.used+n > q.size && q.byHost[host]+n > q.size/64 {
		return false
	}
	q.used += n
	q.byHost[host] += n
	return true
}

// Release returns n bytes of host.
func (q *Quota) Release(host string, n int64) {
	if n == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used -= n
	if q.byHost[host] -= n; q.byHost[host] == 0 {
		delete(q.byHost, host)
	}
}
