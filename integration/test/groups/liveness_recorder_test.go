//go:build compat

package groups

import (
	"slices"
	"sync"
	"time"
)

// recorder collects a trace from concurrent clients.
type recorder struct {
	start time.Time
	mu    sync.Mutex
	trace trace
}

func (r *recorder) now() time.Duration { return time.Since(r.start) }

func (r *recorder) delivered(d delivery) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d.At = r.now()
	r.trace.Deliveries = append(r.trace.Deliveries, d)
}

func (r *recorder) failed(reader string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trace.Failures = append(r.trace.Failures, failure{reader, r.now()})
}

func (r *recorder) lostCommit(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trace.LostCommits = append(r.trace.LostCommits, what)
}

func (r *recorder) rebalanced() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trace.Rebalances = append(r.trace.Rebalances, r.now())
}

// active counts the partitions of a topic that a reader received in the last second, and
// the members that received them.
func (r *recorder) active(reader, topic string) (partitions, members int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	read, reading := map[int32]bool{}, map[int]bool{}
	for _, d := range slices.Backward(r.trace.Deliveries) {
		if d.At < r.now()-time.Second {
			break
		}
		if d.Reader == reader && d.Topic == topic {
			read[d.Number], reading[d.Member] = true, true
		}
	}
	return len(read), len(reading)
}

func (r *recorder) snapshot(windows []window) *trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &trace{windows, slices.Clone(r.trace.Deliveries), slices.Clone(r.trace.Failures), slices.Clone(r.trace.Rebalances), slices.Clone(r.trace.LostCommits)}
}
