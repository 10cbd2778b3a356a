package health

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition"
)

// diskQueryWait is how long a health check waits for a result that needs the disk.
const diskQueryWait = 500 * time.Millisecond

// diskQuery runs a query that may block on a hung disk, one call at a time. The zero value is ready.
type diskQuery[T any] struct {
	mu      sync.Mutex
	last    T
	running <-chan struct{} // closed when the running call has returned or is overdue; nil if none runs
}

// get returns the query's result, or the previous result if the query is overdue.
func (q *diskQuery[T]) get(query func() T) T {
	q.mu.Lock()
	if q.running == nil {
		ctx, done := context.WithTimeout(context.Background(), diskQueryWait)
		q.running = ctx.Done()
		go func() {
			defer done()
			result := query()
			q.mu.Lock()
			defer q.mu.Unlock()
			q.last, q.running = result, nil
		}()
	}
	running := q.running
	q.mu.Unlock()
	<-running
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// DiskInfo is hm.Parts.Disks for callers that must not block. The result is shared: do not modify it.
func (hm *Monitor) DiskInfo() []partition.DiskInfo { return hm.disksQuery.get(hm.Parts.Disks) }

// metadataFull is hm.Raft.Full for callers that must not block.
func (hm *Monitor) metadataFull() string { return hm.fullQuery.get(hm.Raft.Full) }
