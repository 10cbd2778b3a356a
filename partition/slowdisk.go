package partition

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// widenAfter is how long a round of disk operations may take before the rest of it runs with up to maxDiskWorkers at once.
	widenAfter     = 250 * time.Millisecond
	maxDiskWorkers = 512

	// syncsToCatchUp bounds the consecutive syncs that a follower needs to catch up: two fetches, each with a segment roll.
	syncsToCatchUp = 24
	// maxLagFactor bounds how far slow syncs extend replica.lag.time.max.ms.
	maxLagFactor = 5
)

// onDisk runs fn on each item, n at a time, and waits for all. On a slow disk it runs more at once, so that a round over many logs
// takes about as long as one operation.
func onDisk[T any](items []T, n int, fn func(T)) {
	if len(items) <= n {
		InParallel(items, n, fn)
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

// observeSync records the duration of a sync that had data to write.
func (m *Manager) observeSync(took time.Duration) {
	m.lastSync.Store(int64(took))
	m.deps.Synced(took)
}

// lagLimit is how long a follower may lag. It grows while this broker's own syncs are slow: removing a follower that is no slower than
// its leader would cost redundancy and gain nothing.
func (m *Manager) lagLimit() time.Duration {
	return max(m.cfg.ReplicaLagMax, min(syncsToCatchUp*time.Duration(m.lastSync.Load()), maxLagFactor*m.cfg.ReplicaLagMax))
}
