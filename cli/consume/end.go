package consume

import (
	"context"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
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
		return false // the consumer reports long waits
	}
	for tp, s := range pending {
		reader := tailReader{connect.Fetcher{Client: cl, Topic: details[tp.topic]}}
		if !reader.provesEmpty(ctx, tp.partition, s) {
			return false
		}
		u.mu.Lock()
		delete(u.spans, tp)
		u.mu.Unlock()
	}
	return true
}

// provesEmpty reports whether batches without records cover a span. An empty response proves nothing.
func (r tailReader) provesEmpty(ctx context.Context, partition int32, s span) bool {
	for s.from < s.end {
		records, next, err := r.Fetch(ctx, partition, s.from)
		if err != nil || len(records) > 0 || next <= s.from {
			return false
		}
		s.from = next
	}
	return true
}
