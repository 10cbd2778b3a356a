package kafkalog

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// workers is the number of replicas processed at once. Each needs its buffers and the indexes of one segment, about 20 MB at most.
const workers = 4

// forEach calls fn for 0 to n-1 concurrently, and stops at the first error.
func forEach(ctx context.Context, n int, fn func(ctx context.Context, worker, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
				if err := fn(ctx, worker, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

// meter reports progress and limits the rate of reads.
type meter struct {
	bytesPerSecond int64
	report         func(done, total int64)

	mu          sync.Mutex
	done, total int64
	nextRead    time.Time
}

func (m *meter) advance(bytes int64) {
	if m.report == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done = min(m.done+bytes, m.total)
	m.report(m.done, m.total)
}

// read accounts for bytes that were read, and waits as long as the rate limit requires.
func (m *meter) read(ctx context.Context, bytes int64) error {
	m.advance(bytes)
	if m.bytesPerSecond <= 0 {
		return ctx.Err()
	}
	m.mu.Lock()
	if earliest := time.Now().Add(-100 * time.Millisecond); m.nextRead.Before(earliest) { // time spent working counts, up to a small burst
		m.nextRead = earliest
	}
	m.nextRead = m.nextRead.Add(time.Duration(bytes) * time.Second / time.Duration(m.bytesPerSecond))
	wait := time.Until(m.nextRead)
	m.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(wait):
	}
	return ctx.Err()
}
