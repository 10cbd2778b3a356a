package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// progress counts how often each kind of client has succeeded.
type progress struct {
	mu sync.Mutex
	of map[string]int
}

// expect names a kind of client, and returns what it calls after each success.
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

// enough successes show that a client goes on. The first ones may have been on their way.
const minSuccesses = 4

// await returns when each kind of client has gone on. It has a fault for each one that has not, within the limit.
func (p *progress) await(ctx context.Context, limit time.Duration) (faults []check.Fault) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := p.now()
	for {
		still := p.now()
		maps.DeleteFunc(still, func(who string, n int) bool { return n >= before[who]+minSuccesses })
		if len(still) > 0 && pause(ctx, 20*time.Millisecond) {
			continue
		}
		for _, who := range slices.Sorted(maps.Keys(still)) {
			faults = append(faults, check.Fault{Rule: "stands still", What: fmt.Sprintf("%s succeeded %d times in %v", who, still[who]-before[who], limit)})
		}
		return faults
	}
}
