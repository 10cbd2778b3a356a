package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// progress counts how often each kind of client has succeeded.
type progress struct {
	mu sync.Mutex
	of map[string]int
}

// expect registers a client and returns the function that it must call after each success.
func (p *progress) expect(who string) (succeeded func()) {
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.of == nil {
			p.of = map[string]int{}
		}
		p.of[who] += n
	}
	add(0)
	return func() { add(1) }
}

func (p *progress) now() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.of)
}

// minSuccesses is the number of successes that proves progress. The first few may already have been
// in flight.
const minSuccesses = 4

// await waits up to limit for every client to make progress, and returns a fault for each that does
// not.
func (p *progress) await(ctx context.Context, limit time.Duration) (faults []check.Fault) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := p.now()
	for {
		still := p.now()
		maps.DeleteFunc(still, func(who string, n int) bool { return n >= before[who]+minSuccesses })
		if len(still) > 0 && clock.Sleep(ctx, 20*time.Millisecond) {
			continue
		}
		for _, who := range slices.Sorted(maps.Keys(still)) {
			faults = append(faults, check.Fault{
				Rule: "stands still",
				What: fmt.Sprintf("%s succeeded %d times in %v", who, still[who]-before[who], limit),
			})
		}
		return faults
	}
}
