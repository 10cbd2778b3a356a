package fetcher

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// turns lets live replication go before a backlog. TCP would give each of the two connections half of a
// full link, however much the in-sync replicas need.
//
// While the live fetcher's responses are large, the backlog fetcher makes one fetch for each of them.
// That is the share that its partitions would have in a common response, so it still advances. Once a
// live response is small, the link has spare capacity, and the backlog fetcher is not limited.
//
// Invariant: the backlog fetcher never waits for a live fetch that is waiting for new records.
type turns struct {
	changed task.Signal // wakes the backlog fetcher

	mu         sync.Mutex
	hasBacklog bool // the backlog fetcher has partitions
	liveIsBusy bool // the last live response was large
	taken      bool // the backlog fetcher has fetched since that response
}

func newTurns() *turns { return &turns{changed: task.NewSignal()} }

// setBacklog records whether the backlog fetcher has partitions.
func (t *turns) setBacklog(has bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hasBacklog = has
}

// liveRoundEnded records the bytes that a round of the live fetcher has received, which are 0 without a response.
func (t *turns) liveRoundEnded(bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.liveIsBusy = t.hasBacklog && bytes >= overlapBytes
	t.taken = false
	t.changed.Notify()
}

// limitsBacklog reports whether the backlog fetcher may wait for the next live response.
func (t *turns) limitsBacklog() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.liveIsBusy
}

// await blocks until the backlog fetcher may fetch. It returns false if ctx ends first.
func (t *turns) await(ctx context.Context) bool {
	for !t.take() {
		if !t.changed.Wait(ctx) {
			return false
		}
	}
	return true
}

func (t *turns) take() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.liveIsBusy && t.taken {
		return false
	}
	t.taken = true
	return true
}
