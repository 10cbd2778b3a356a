package env

import (
	"sync"
	"time"
)

// Pressure slows bulk work (compaction, uploads and replicas that catch up) in proportion to the
// latency of journal commits. Producers of small batches wait for those, and the latency rises with
// contention for either the disk or the CPU. The zero value is ready and safe for concurrent use.
type Pressure struct {
	mu      sync.Mutex
	average time.Duration // exponentially weighted
	last    time.Time
}

const (
	// bytesPerCommit is the bulk work allowed in the time of one commit: 320 MB/s at 0.2 ms.
	bytesPerCommit = 64_000
	// quietAfter is the time without a commit after which nobody counts as waiting.
	quietAfter = 250 * time.Millisecond
	// maxSlowdown bounds the factor by which Pause prolongs work, however slow the disk is.
	maxSlowdown = 3
)

// Committed records the latency of a commit that has just ended.
func (p *Pressure) Committed(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.average += (took - p.average) / 8
	p.last = time.Now()
}

// Rate returns the bytes per second that bulk work should not exceed now, or 0 for no limit.
func (p *Pressure) Rate() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.average <= 0 || time.Since(p.last) > quietAfter {
		return 0
	}
	return bytesPerCommit / p.average.Seconds()
}

// Pause returns how long to wait after processing bytes in the time worked.
func (p *Pressure) Pause(bytes int, worked time.Duration) time.Duration {
	rate := p.Rate()
	if rate == 0 {
		return 0
	}
	atRate := time.Duration(float64(bytes) / rate * float64(time.Second))
	return max(min(atRate, maxSlowdown*worked)-worked, 0)
}
