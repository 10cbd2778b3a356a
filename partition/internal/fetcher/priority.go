package fetcher

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/partition/internal/task"
)

// livePriority lets live replication go before a backlog. TCP would give each of the two connections half of
// a full link, however much the in-sync replicas need.
//
// While the live fetcher's responses are large, the backlog fetcher makes one fetch for each of them.
// That is the share that its partitions would have in a common response, so it still advances. Once a
// live response is small, the link has spare capacity, and the backlog fetcher is not limited.
//
// Invariant: the backlog fetcher never waits for a live fetch that is waiting for new records.
type livePriority struct {
	changed task.Signal // wakes the backlog fetcher

	mu         sync.Mutex
	hasBacklog bool // the backlog fetcher has partitions
	liveIsBusy bool // the last live response was large
	taken      bool // the backlog fetcher has fetched since that response
}

func newLivePriority() *livePriority { return &livePriority{changed: task.NewSignal()} }

// setBacklog records whether the backlog fetcher has partitions.
func (p *livePriority) setBacklog(has bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasBacklog = has
}

// liveRoundEnded records the bytes that a round of the live fetcher has received, which are 0 without a response.
func (p *livePriority) liveRoundEnded(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.liveIsBusy = p.hasBacklog && bytes >= overlapBytes
	p.taken = false
	p.changed.Notify()
}

// limitsBacklog reports whether the backlog fetcher may wait for the next live response.
func (p *livePriority) limitsBacklog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.liveIsBusy
}

// await blocks until the backlog fetcher may fetch. It returns false if ctx ends first.
func (p *livePriority) await(ctx context.Context) bool {
	for !p.take() {
		if !p.changed.Wait(ctx) {
			return false
		}
	}
	return true
}

func (p *livePriority) take() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.liveIsBusy && p.taken {
		return false
	}
	p.taken = true
	return true
}
