package kafka

import (
	"context"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	// maxTieredLookups limits the concurrent lookups of one request.
	maxTieredLookups = 256
	// tieredLookupWindow is how long a request starts further lookups.
	tieredLookupWindow = 10 * time.Second
)

// tieredLookups are the offset lookups of one request that may wait for object storage. They run
// concurrently, so that the store's latency is not paid once per partition (KIP-1075).
type tieredLookups []func()

func hasTieredRecords(v *state.View, topic string) bool {
	t, ok := v.Topic(topic)
	return ok && v.HasTiers(t.ID)
}

// run skips the lookups that have not started in time. Their results must therefore be
// initialized with a retriable error.
func (lookups tieredLookups) run(ctx context.Context) {
	if len(lookups) == 0 {
		return
	}
	defer waiting(ctx)()
	ctx, cancel := context.WithTimeout(ctx, tieredLookupWindow)
	defer cancel()
	_ = parallel.For(ctx, len(lookups), maxTieredLookups, func(_ context.Context, i int) error { lookups[i](); return nil })
}
