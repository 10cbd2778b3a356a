package consume

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The number of offsets that a backward search reads at a time starts small and doubles.
const MinTailWindow, maxTailWindow = 16, 1 << 20

// tailReader finds the last records of a topic's partitions. Subtracting from the end offset is not enough:
// transaction markers, aborted records and compaction leave offsets without a visible record. committed
// selects read_committed.
type tailReader struct {
	client    *kgo.Client
	topic     kadm.TopicDetail
	committed bool
}

// narrowToTail applies --last to the spans, whose lower bounds are in begin. For --exit-at-end with
// read_committed, it also moves each end behind the last visible record, because the consumer would
// wait forever for an aborted one.
func (o consumeOptions) narrowToTail(ctx context.Context, topic string, spans map[int32]span, begin map[int32]kadm.ListedOffset) error {
	committed := o.isolation == readCommitted
	if o.last == 0 && !(committed && o.exitAtEnd) {
		return nil
	}
	cl, err := o.Client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	metadata, err := kadm.NewClient(cl).Metadata(ctx, topic)
	if err != nil {
		return err
	}
	reader := tailReader{cl, metadata.Topics[topic], committed}
	for p, s := range spans {
		if o.last > 0 {
			s.from = begin[p].Offset
		}
		tail, err := reader.last(ctx, p, s, max(o.last, 1))
		if err != nil {
			return fmt.Errorf("find the last records of %s-%d: %w", topic, p, err)
		}
		// Without --last, only the end was searched for, so a span with records keeps its start.
		if o.last == 0 && tail.from < tail.end {
			tail.from = s.from
		}
		spans[p] = tail
	}
	return nil
}

// last returns the smallest span with the last n records of s, or an empty span at its end if it has none.
func (r tailReader) last(ctx context.Context, partition int32, s span, n int64) (span, error) {
	tail := span{s.end, s.end}
	for window := max(n, MinTailWindow); n > 0 && s.from < s.end; window *= 2 {
		window = min(window, maxTailWindow)
		from := max(s.from, s.end-window)
		offsets, err := r.visible(ctx, partition, span{from, s.end})
		if err != nil {
			return tail, err
		}
		if found := int64(len(offsets)); found > 0 {
			if tail.from == tail.end {
				tail.end = offsets[found-1] + 1
			}
			tail.from = offsets[max(found-n, 0)]
			n -= found
		}
		s.end = from
	}
	return tail, nil
}

// visible returns the offsets in s at which a consumer receives a record.
func (r tailReader) visible(ctx context.Context, partition int32, s span) (offsets []int64, err error) {
	for s.from < s.end {
		records, next, err := r.fetch(ctx, partition, s.from)
		if err != nil {
			return nil, err
		}
		for _, record := range records {
			if record.Offset < s.end {
				offsets = append(offsets, record.Offset)
			}
		}
		if next <= s.from { // compaction removed the rest
			break
		}
		s.from = next
	}
	return offsets, nil
}

// fetch sends one Fetch to the partition's leader. It returns the visible records, and the offset at which to
// continue, which also advances over batches without visible records.
func (r tailReader) fetch(ctx context.Context, partition int32, offset int64) (records []*kgo.Record, next int64, err error) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      r.topic.Topic,
		TopicID:    r.topic.ID,
		Partitions: []kmsg.FetchRequestTopicPartition{wanted},
	}}
	opts := kgo.ProcessFetchPartitionOpts{Offset: offset, Topic: r.topic.Topic, Partition: partition}
	if r.committed {
		req.IsolationLevel, opts.IsolationLevel = 1, kgo.ReadCommitted()
	}
	resp, err := req.RequestWith(ctx, r.client.Broker(int(r.topic.Partitions[partition].Leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		if resp.ThrottleMillis > 0 { // the client delays the next request
			return r.fetch(ctx, partition, offset)
		}
		return nil, 0, kerr.UnknownTopicOrPartition
	}
	fetched, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return fetched.Records, next, fetched.Err
}
