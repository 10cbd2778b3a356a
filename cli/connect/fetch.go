package connect

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Fetcher reads a topic with single Fetch requests. Unlike a consumer, it shows where each response ends.
type Fetcher struct {
	Client    *kgo.Client
	Topic     kadm.TopicDetail
	Committed bool // selects read_committed
}

// Fetch sends one Fetch to the partition's leader. It returns the visible records, and the offset at which to
// continue, which also advances over batches without visible records.
func (f Fetcher) Fetch(ctx context.Context, partition int32, offset int64) (records []*kgo.Record, next int64, err error) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      f.Topic.Topic,
		TopicID:    f.Topic.ID,
		Partitions: []kmsg.FetchRequestTopicPartition{wanted},
	}}
	opts := kgo.ProcessFetchPartitionOpts{Offset: offset, Topic: f.Topic.Topic, Partition: partition}
	if f.Committed {
		req.IsolationLevel, opts.IsolationLevel = 1, kgo.ReadCommitted()
	}
	resp, err := req.RequestWith(ctx, f.Client.Broker(int(f.Topic.Partitions[partition].Leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		if resp.ThrottleMillis > 0 { // the client delays the next request
			return f.Fetch(ctx, partition, offset)
		}
		return nil, 0, kerr.UnknownTopicOrPartition
	}
	fetched, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return fetched.Records, next, fetched.Err
}
