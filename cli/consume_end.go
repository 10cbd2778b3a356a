package cli

import (
	"context"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// unreadSpans is what a simple consumer has yet to read. A log can end in batches without records,
// after a repair or a restore. The client passes those silently, so --exit-at-end has to look for them.
type unreadSpans struct {
	mu      sync.Mutex
	spans   map[topicPartition]span
	fetched bool // records have arrived since the last call of skipEmpty
}

// skipEmpty removes an idle consumer's spans that have no records, and reports whether none is left.
func (u *unreadSpans) skipEmpty(ctx context.Context, cl *kgo.Client, topics []string) bool {
	u.mu.Lock()
	pending, busy := maps.Clone(u.spans), u.fetched
	u.fetched = false
	u.mu.Unlock()
	if busy {
		return false
	}
	details, err := kadm.NewClient(cl).ListTopics(ctx, topics...)
	if err != nil {
		return false // the consumer reports stalls
	}
	for tp, s := range pending {
		if !onlyEmptyBatches(ctx, cl, details[tp.topic], tp.partition, s) {
			return false
		}
		u.mu.Lock()
		delete(u.spans, tp)
		u.mu.Unlock()
	}
	return true
}

// onlyEmptyBatches reports whether a span is known to have no records.
func onlyEmptyBatches(ctx context.Context, cl *kgo.Client, t kadm.TopicDetail, partition int32, s span) bool {
	for s.from < s.end {
		item, req := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
		item.Partition, item.FetchOffset, item.PartitionMaxBytes = partition, s.from, record.HeaderSize
		req.ReplicaID, req.Topics = -1, []kmsg.FetchRequestTopic{{Topic: t.Topic, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{item}}}
		resp, err := req.RequestWith(ctx, cl.Broker(int(t.Partitions[partition].Leader)))
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return false
		}
		b, _, err := record.Next(resp.Topics[0].Partitions[0].RecordBatches)
		if err != nil || b.Count() > 0 || int64(b.LastOffset()) < s.from {
			return false
		}
		s.from = int64(b.LastOffset()) + 1
	}
	return true
}
