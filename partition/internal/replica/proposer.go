package replica

import (
	"context"
	"log/slog"
	"sync"
)

// proposer commits a leader's decisions to the metadata in the background: ISR changes (isr.go),
// resignations (resign.go), and the prerequisites of a log comparison (loss.go, offsets.go). It has
// no state, and reports the results to leadership under mu.
type proposer struct {
	*shared
	mu   *sync.Mutex // Replica.mu
	meta *Metadata
	lead *leadership
}

// maxProposals bounds the ISR changes in flight. A returning broker causes one per partition, and they
// must not delay other metadata writes or time out.
const maxProposals = 1024

// complete makes one attempt at a prerequisite. Tick repeats a failed one.
func (p *proposer) complete(step *prerequisite, what string, run func(context.Context) error) {
	p.env.Go(func(ctx context.Context) {
		err := run(ctx)
		if err != nil && ctx.Err() == nil {
			p.meta.logger().Warn("failed to "+what+"; will retry", slog.Any("error", err))
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		done := step.finish(err == nil)
		if done {
			p.lead.compare()
		}
	})
}
