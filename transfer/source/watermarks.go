package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

const (
	earliest, latest               = -2, -1 // timestamps in ListOffsets
	readUncommitted, readCommitted = 0, 1

	markerWait = 5 * time.Second
)

// Watermarks holds one offset per partition.
type Watermarks = map[id.TopicPartition]int64

// ErrCopy means that a topic of the source is itself mirrored, so EndsAt is not available.
var ErrCopy error = kerr.PolicyViolation

// Ends returns the high watermarks of those partitions of the topics whose leaders respond.
func (c *Cluster) Ends(ctx context.Context, topics []string) Watermarks {
	ends, _ := c.AllEnds(ctx, topics)
	return ends
}

// AllEnds is Ends, with an error if a partition is missing.
func (c *Cluster) AllEnds(ctx context.Context, topics []string) (Watermarks, error) {
	return c.listOffsets(ctx, topics, latest, readUncommitted)
}

// Starts returns the log start offsets.
func (c *Cluster) Starts(ctx context.Context, topics []string) (Watermarks, error) {
	return c.listOffsets(ctx, topics, earliest, readUncommitted)
}

// StableEnds returns the last stable offsets.
func (c *Cluster) StableEnds(ctx context.Context, topics []string) (Watermarks, error) {
	return c.listOffsets(ctx, topics, latest, readCommitted)
}

// EndsAt returns log ends that include exactly the transactions that a barnabas source had committed
// at an index from OffsetsAt. It waits for their markers.
func (c *Cluster) EndsAt(ctx context.Context, topics []string, index id.Index) (Watermarks, error) {
	for began := time.Now(); ; {
		ends, err := c.listOffsets(ctx, topics, kafkaext.EndAt(index), readUncommitted)
		if !errors.Is(err, kerr.OffsetNotAvailable) || time.Since(began) > markerWait {
			return ends, err
		}
		if !clock.Sleep(ctx, 5*time.Millisecond+time.Since(began)/4) {
			return nil, ctx.Err()
		}
	}
}

// listOffsets asks all leaders at once. With an error it returns the offsets that it could read.
func (c *Cluster) listOffsets(ctx context.Context, topics []string, timestamp int64, isolation int8) (offsets Watermarks, failure error) {
	requests := map[int32]*kmsg.ListOffsetsRequest{}
	for _, name := range topics {
		for n, leader := range c.Topics[name].Leaders {
			if leader < 0 {
				failure = fmt.Errorf("%s-%d: %w", name, n, kerr.LeaderNotAvailable)
				continue
			}
			if requests[leader] == nil {
				requests[leader] = kmsg.NewPtrListOffsetsRequest()
				requests[leader].IsolationLevel = isolation
			}
			req := requests[leader]
			if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != name {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
				Partition:          int32(n),
				CurrentLeaderEpoch: -1,
				Timestamp:          timestamp,
				MaxNumOffsets:      1,
			})
		}
	}
	offsets = Watermarks{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for leader, req := range requests {
		wg.Go(func() {
			resp, err := req.RequestWith(ctx, c.client.Broker(leader))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				err = collectOffsets(resp, offsets)
			}
			failure = cmp.Or(failure, err)
		})
	}
	wg.Wait()
	return offsets, failure
}

func collectOffsets(resp *kmsg.ListOffsetsResponse, into Watermarks) (failure error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if len(p.OldStyleOffsets) > 0 {
				p.Offset = p.OldStyleOffsets[0]
			}
			if p.ErrorCode == 0 && p.Offset >= 0 {
				into[id.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
			} else {
				failure = fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, kerr.ErrorForCode(cmp.Or(p.ErrorCode, kerr.OffsetNotAvailable.Code)))
			}
		}
	}
	return failure
}
