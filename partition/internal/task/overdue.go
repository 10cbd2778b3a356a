package task

import (
	"sync/atomic"
	"time"
)

// UntilOverdue runs fn on each item, initially n at a time, without letting slow items hold up the
// others or the caller. It doubles the workers after each interval in which an item had to wait. It
// returns when every item has either finished or been running for an interval.
//
// Overdue items continue, and finished is closed after the last. The interval is thus no timeout: one
// that is too short only adds concurrency.
func UntilOverdue[T any](items []T, n int, interval time.Duration, fn func(T)) (finished <-chan struct{}) {
	done, total := make(chan struct{}), int64(len(items))
	if total == 0 {
		close(done)
		return done
	}
	var started, ended atomic.Int64
	work := func() {
		for i := started.Add(1); i <= total; i = started.Add(1) {
			fn(items[i-1])
			if ended.Add(1) == total {
				close(done)
			}
		}
	}
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for workers := 0; ; timer.Reset(interval) {
		waiting := max(int(total-started.Load()), 0)
		added := min(max(n, workers), waiting, maxDiskWorkers-workers)
		for range added {
			go work()
		}
		workers += added
		select {
		case <-done:
			return done
		case <-timer.C:
		}
		if allWereStarted := added == waiting; allWereStarted {
			return done
		}
	}
}

// Closed reports whether a channel that carries no values is closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// GroupBy divides items by a key, keeping their order.
func GroupBy[K comparable, T any](items []T, key func(T) K) map[K][]T {
	groups := map[K][]T{}
	for _, it := range items {
		k := key(it)
		groups[k] = append(groups[k], it)
	}
	return groups
}
