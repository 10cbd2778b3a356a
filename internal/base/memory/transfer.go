package memory

import "time"

// ProgressInterval is how often the progress of a Transfer is checked.
const ProgressInterval = time.Second

// Transfer tracks a request or response on the network that holds memory of a Semaphore. A nil
// Transfer holds none and is never too slow.
type Transfer struct {
	pool    *Semaphore
	tenth   int // of its size
	moved   int // bytes since the last check
	checked time.Time
}

// Transfer starts to track a transfer of size bytes.
func (s *Semaphore) Transfer(size int) *Transfer {
	return &Transfer{pool: s, tenth: size / 10, checked: time.Now()}
}

// Advance records that n bytes were sent or received.
func (t *Transfer) Advance(n int) {
	if t != nil {
		t.moved += n
	}
}

// TooSlow reports whether to abort the transfer: the pool is exhausted, and at most a tenth moved
// in the last interval. Only one such transfer is aborted per interval, because if all restarted
// together none would finish. Those that moved at most a hundredth always are.
//
// A call after ProgressInterval starts the next interval. A true result counts as that interval's abort, so
// the caller must act on it.
func (t *Transfer) TooSlow() bool {
	if t == nil {
		return false
	}
	now := time.Now()
	if now.Sub(t.checked) < ProgressInterval {
		return false
	}
	slow, idle := t.moved <= t.tenth, t.moved <= t.tenth/10
	t.moved, t.checked = 0, now
	return slow && t.pool.evict(now, idle)
}

// evict decides whether a slow transfer is aborted, and records the time if so. The pool is exhausted if it
// has waiters or is overdrawn.
func (s *Semaphore) evict(now time.Time, idle bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.order.Len() == 0 && s.free >= 0 || !idle && now.Sub(s.evicted) < ProgressInterval {
		return false
	}
	s.evicted = now
	return true
}
