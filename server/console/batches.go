package console

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// readBatches yields the batches that cover the offsets [from, end), up to the first error.
// It reads one fetch ahead of the caller.
func readBatches(v *visit, tp id.TopicPartition, from, end id.Offset) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		var reader sync.WaitGroup
		defer reader.Wait()
		ctx, cancel := context.WithCancel(v.Context())
		defer cancel()
		// The prefetching goroutine owns ahead and err until reader.Wait returns.
		var (
			ahead []record.Batch
			err   error
		)
		prefetch := func(at id.Offset) {
			if ahead = nil; at < end {
				reader.Go(func() { ahead, err = fetchBatches(ctx, v, tp, at) })
			}
		}
		prefetch(from)
		for reader.Wait(); len(ahead) > 0; reader.Wait() {
			current := ahead
			prefetch(current[len(current)-1].LastOffset() + 1)
			for _, b := range current {
				if !yield(b, nil) || b.LastOffset()+1 >= end {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// fetchBatches returns either an error or at least one complete batch.
func fetchBatches(ctx context.Context, v *visit, tp id.TopicPartition, at id.Offset) (out []record.Batch, err error) {
	partition, ok := v.view.Partition(tp.Topic, tp.Partition)
	if !ok || partition.Leader == id.NoBroker {
		return nil, kerr.LeaderNotAvailable
	}
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.SetVersion(12)
	p.Partition = tp.Partition
	p.FetchOffset = int64(at)
	p.PartitionMaxBytes = 2 * fetchBytes
	req.MaxBytes, req.SessionEpoch = p.PartitionMaxBytes, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: tp.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := v.node.Ask(ctx, partition.Leader, v.Client, req)
	if err != nil {
		return nil, &requestError{partition.Leader, err}
	}
	for _, t := range resp.(*kmsg.FetchResponse).Topics {
		for _, p := range t.Partitions {
			if err := readError(p.ErrorCode); err != nil {
				return nil, err
			}
			for rest := p.RecordBatches; len(rest) > 0; {
				var b record.Batch
				if b, rest, err = record.Next(rest); err != nil {
					break // a response may end with a partial batch
				}
				if b.LastOffset() >= at {
					out = append(out, b)
				}
			}
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("the leader returned no records at offset %d", at)
	}
	return out, nil
}
