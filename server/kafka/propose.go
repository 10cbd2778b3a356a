package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Bounds and default for the client's timeout on a metadata command.
const (
	minCommandWait     = time.Second
	maxCommandWait     = time.Minute
	defaultCommandWait = 15 * time.Second
)

func commandWait(timeoutMs int32) time.Duration {
	if timeoutMs <= 0 {
		return defaultCommandWait
	}
	return min(max(time.Duration(timeoutMs)*time.Millisecond, minCommandWait), maxCommandWait)
}

// propose puts a command into the log for a client that waits at most timeoutMs (0 or less: the default).
func (b *broker) propose(ctx context.Context, timeoutMs int32, cmd *statepb.Command) (*statepb.Result, error) {
	if ctx.Err() != nil { // a disconnected client's commands would otherwise pile up
		return nil, fmt.Errorf("the metadata change was not submitted: %w", context.Cause(ctx))
	}
	if why := b.chargeMetadata(ctx, b.deps.Views.View(), cmd); why != "" {
		return &statepb.Result{Code: statepb.Code_INVALID, Text: why}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commandWait(timeoutMs))
	defer cancel()
	return b.deps.Proposer.Propose(ctx, cmd)
}
