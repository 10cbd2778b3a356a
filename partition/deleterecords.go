package partition

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// DeleteItem requests a new log start offset. Offset -1 means the high watermark.
type DeleteItem struct {
	Topic     string
	Partition int32
	Offset    id.Offset
}

// DeleteResult holds the resulting low watermark, or -1 and an error.
type DeleteResult struct {
	LogStart id.Offset
	Err      error
}

// DeleteRecords deletes everything below the given offsets (DeleteRecords), and waits until each live replica has done
// it, at most for timeout. Errors: ErrUnknownTopicOrPartition, ErrNotLeader, ErrOffsetOutOfRange above the high
// watermark, ErrPolicyViolation for a topic that is only compacted, ErrRequestTimedOut, ErrStorage.
func (m *Manager) DeleteRecords(ctx context.Context, items []DeleteItem, timeout time.Duration) []DeleteResult {
	out := make([]DeleteResult, len(items))
	p := replica.Waiter{Timeout: timeout}
	defer p.Close()
	waits := make([]*replica.Replica, len(items))
	for i, it := range items {
		r, err := m.replicas.Lookup(it.Topic, it.Partition)
		if err == nil {
			items[i].Offset, err = r.Retention.DeleteBelow(ctx, it.Offset)
		}
		if err != nil {
			out[i] = DeleteResult{-1, err}
			continue
		}
		waits[i] = r
		p.WatchLogStart(r)
	}
	for {
		left := 0
		for i, r := range waits {
			if r == nil {
				continue
			}
			start, err := r.Retention.LowWatermark()
			switch {
			case err != nil:
				out[i], waits[i] = DeleteResult{-1, err}, nil
			case start >= items[i].Offset:
				out[i], waits[i] = DeleteResult{start, nil}, nil
			case p.Expired:
				out[i] = DeleteResult{-1, fmt.Errorf("%w: the low watermark of %s is still %d: a live replica has not completed the deletion",
					ErrRequestTimedOut, r, start)}
			default:
				left++
			}
		}
		if left == 0 || !p.Sleep(ctx, replica.UntilWoken) {
			return out
		}
	}
}
