package kafka

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// These limit how many commands of one request are in the proposer at once, where they share Raft
// entries. Other clients' commands queue behind them.
const (
	eachLimit = 64
	// smallLimit applies to commands that take microseconds to apply, such as changes of ACLs.
	smallLimit = 1024
)

// each calls fn for 0 to n-1, several at a time, and returns when all are done.
func each(n int, fn func(i int)) { parallel.Range(n, eachLimit, fn) }

// changeEach is each for the items of an administrative request, with up to limit at a time. It waits
// for the other brokers once, after the last item.
func (b *broker) changeEach(ctx context.Context, n, limit int, change func(ctx context.Context, i int)) {
	if n > 1 && b.deps.Batch != nil {
		var finish func()
		ctx, finish = b.deps.Batch(ctx)
		defer func() {
			defer waiting(ctx)()
			finish()
		}()
	}
	parallel.Range(n, limit, func(i int) { change(ctx, i) })
}

// configLimit is the limit of changeEach for configurations of up to largest bytes. Concurrent
// commands pass the check of max.metadata.bytes together, so their total must be a small part of it.
func (b *broker) configLimit(largest int) int {
	const overhead = 256 // bytes of a configuration besides its names and values
	budget := smallLimit * overhead
	if b.cfg.MaxMetadataBytes > 0 {
		budget = min(budget, b.deps.Views.View().SharedLimit(usage.MetadataKey, b.cfg.MaxMetadataBytes)/16)
	}
	return max(1, budget/(overhead+largest))
}

func settingSize(name string, value *string) int {
	if value == nil {
		return len(name)
	}
	return len(name) + len(*value)
}
