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
const enough = 4

// AwaitProgress (C13) returns when each kind of client has gone on, and each group in each partition. It has a fault for each one that stands still.
func (r *Run) AwaitProgress(ctx context.Context) []check.Fault {
	if still := r.awaitClients(ctx); len(still) > 0 {
		return still
	}
	return r.awaitReaders(ctx)
}

func (r *Run) awaitClients(ctx context.Context) (faults []check.Fault) {
	limit := r.o.Patience + enough*r.paced(20)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := r.progress.now()
	for {
		still := r.progress.now()
		maps.DeleteFunc(still, func(who string, n int) bool { return n >= before[who]+enough })
		if len(still) > 0 && pause(ctx, 20*time.Millisecond) {
			continue
		}
		for _, who := range slices.Sorted(maps.Keys(still)) {
			faults = append(faults, check.Fault{Rule: "stands still", What: fmt.Sprintf("%s succeeded %d times in %v", who, still[who]-before[who], limit)})
		}
		return faults
	}
}

// awaitReaders returns when each group has read on wherever records wait for it. A partition that tells no end is left out: it may have lost a replica
// by a move, and another by the fault.
func (r *Run) awaitReaders(ctx context.Context) (faults []check.Fault) {
	asked, cancel := context.WithTimeout(ctx, 5*time.Second)
	ends, _ := r.admin.ListEndOffsets(asked, r.records) // some brokers may have answered
	cancel()
	type reader struct {
		*group
		partition int32
		at, end   int64
	}
	var behind []reader
	for _, g := range r.groups {
		for _, p := range slices.Sorted(maps.Keys(ends[r.records])) {
			if end, at := ends[r.records][p], g.reached(p); end.Err == nil && at < end.Offset {
				behind = append(behind, reader{g, p, at, end.Offset})
			}
		}
	}
	ctx, cancel = context.WithTimeout(ctx, r.o.Patience)
	defer cancel()
	for len(behind) > 0 && pause(ctx, 20*time.Millisecond) {
		behind = slices.DeleteFunc(behind, func(b reader) bool { return b.reached(b.partition) > b.at })
	}
	for _, b := range behind {
		faults = append(faults, check.Fault{Rule: "no reader", What: fmt.Sprintf("group %s stood at offset %d of %s-%d for %v, and the end was %d",
			b.name, b.at, r.records, b.partition, r.o.Patience, b.end)})
	}
	return faults
}
