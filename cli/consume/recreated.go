package consume

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const topicIDInterval = 2 * time.Second

// ErrRecreated means that a topic has a new ID.
var ErrRecreated = errors.New("was deleted and recreated")

// topicWatch detects topics that were deleted and recreated. A franz-go client never adopts a
// topic's new ID, and retries its fetches forever.
// Calls of refresh never overlap, so ids needs no lock. The group consumer's client reads recreated, through
// rewind.
type topicWatch struct {
	client    *kgo.Client
	ids       map[string][16]byte // zero until the topic has been seen
	recreated sync.Map            // a set of topic names
}

// watchTopics records the current topic IDs. The caller closes the watch's client.
func (o consumeOptions) watchTopics(ctx context.Context) (*topicWatch, error) {
	cl, err := o.Client(ctx)
	if err != nil {
		return nil, err
	}
	w := &topicWatch{client: cl, ids: map[string][16]byte{}}
	for _, topic := range o.topics {
		w.ids[topic] = [16]byte{}
	}
	return w, w.refresh(ctx)
}

// refresh returns ErrRecreated if a topic's ID has changed since the last call.
func (w *topicWatch) refresh(ctx context.Context) (changed error) {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	for topic := range w.ids {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, w.client)
	if err != nil {
		return nil // the consumer reports unreachable brokers
	}
	var none [16]byte
	for _, t := range resp.Topics {
		if t.ErrorCode != 0 || t.Topic == nil || t.TopicID == none {
			continue
		}
		if old := w.ids[*t.Topic]; old != none && old != t.TopicID {
			w.recreated.Store(*t.Topic, true)
			changed = errors.Join(changed, fmt.Errorf("topic %s %w", *t.Topic, ErrRecreated))
		}
		w.ids[*t.Topic] = t.TopicID
	}
	return changed
}

// run calls consume, and interrupts it with ErrRecreated when a topic's ID changes.
func (w *topicWatch) run(ctx context.Context, consume func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		clock.Repeat(ctx, topicIDInterval, func() {
			if err := w.refresh(ctx); err != nil {
				cancel(err)
			}
		})
	})
	err := consume(ctx)
	if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), ErrRecreated) {
		return context.Cause(ctx)
	}
	return err
}

// rewind starts the uncommitted partitions of recreated topics at their first record. All their
// records were written while the consumer was running.
func (w *topicWatch) rewind(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	for topic, partitions := range offsets {
		_, recreated := w.recreated.Load(topic)
		for p, o := range partitions {
			if recreated && o.EpochOffset().Offset < 0 {
				partitions[p] = kgo.NewOffset().AtStart()
			}
		}
	}
	return offsets, nil
}
