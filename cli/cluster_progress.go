package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/balance"
)

// copyProgress counts the bytes that the moves of one command have copied. A replica counts at most with its
// size in the plan, so records that are written during the move do not raise the count above the total.
type copyProgress struct {
	total, done int64 // of all moves, and of those that have finished
}

// bytesToCopy returns the size of the replicas that the moves add.
func bytesToCopy(moves []balance.Move) (bytes int64) {
	for _, m := range moves {
		bytes += int64(len(m.Copied())) * m.Bytes
	}
	return bytes
}

// describe adds the bytes that running moves have copied so far to those of the finished ones.
func (p copyProgress) describe(running int64) string {
	return fmt.Sprintf("%s of %s copied", size(p.done+running), size(p.total))
}

// measureTimeout keeps a hung broker from delaying the command's polls.
const measureTimeout = 2 * time.Second

// measureCopies returns the bytes that the destinations of the moves hold. ok is false if one did not respond.
func measureCopies(ctx context.Context, adm *kadm.Client, moves []balance.Move) (bytes int64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	arriving := map[int32][]balance.Move{} // by destination
	for _, m := range moves {
		for _, broker := range m.Copied() {
			arriving[broker] = append(arriving[broker], m)
		}
	}
	for broker, some := range arriving {
		dirs, err := adm.DescribeBrokerLogDirs(ctx, broker, partitionsOf(some))
		if err != nil {
			return 0, false
		}
		for _, m := range some {
			replica, _ := dirs.LookupPartition(m.Topic, m.Number) // it is empty until the broker has created it
			bytes += min(replica.Size, m.Bytes)
		}
	}
	return bytes, true
}
