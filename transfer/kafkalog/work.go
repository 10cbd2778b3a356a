package kafkalog

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
)

// workers is the number of replicas processed at once. Each needs its buffers and the indexes of
// one segment, about 20 MB at most.
const workers = 4

// meter reports progress and limits the rate of reads.
type meter struct {
	bytesPerSecond int64
	report         func(done, total int64)
	limiter        ratelimit.Limiter

	mu          sync.Mutex
	done, total int64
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
	return m.limiter.Wait(ctx, float64(bytes), float64(m.bytesPerSecond), 100*time.Millisecond)
}
