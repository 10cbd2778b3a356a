package broker

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/parallel"
)

// eachLimit is how many commands of one request are in the proposer at once; they share Raft entries.
const eachLimit = 64

// each calls fn for 0 to n-1, several at a time, and returns when all are done.
func each(n int, fn func(i int)) {
	if n == 1 {
		fn(0)
		return
	}
	// Neither the context nor the calls can fail.
	_ = parallel.For(context.Background(), n, eachLimit, func(_ context.Context, i int) error { fn(i); return nil })
}
