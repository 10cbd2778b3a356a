package task

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
)

const (
	// widenAfter is how long a round of disk operations may take before the rest of it runs with up to maxDiskWorkers
	// at once.
	widenAfter     = 250 * time.Millisecond
	maxDiskWorkers = 512
)

// OnDisk runs fn on each item, n at a time, and waits for all. On a slow disk it runs more at once, so that a round
// over many logs takes about as long as one operation.
func OnDisk[T any](items []T, n int, fn func(T)) {
	if len(items) <= n {
		parallel.Each(items, n, fn)
		return
	}
	var next atomic.Int64
	var done sync.WaitGroup
	done.Add(len(items))
	work := func() {
		for i := next.Add(1); i <= int64(len(items)); i = next.Add(1) {
			fn(items[i-1])
			done.Done()
		}
	}
	widen := time.AfterFunc(widenAfter, func() {
		for range min(len(items)-int(next.Load()), maxDiskWorkers-n) {
			go work()
		}
	})
	defer widen.Stop()
	for range n - 1 {
		go work()
	}
	work()
	done.Wait()
}
