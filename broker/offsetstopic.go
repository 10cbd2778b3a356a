package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	offsetsTopicCreateWait = 2 * time.Second
	offsetsTopicOpenWait   = 10 * time.Second
	offsetsTopicOpenPoll   = 10 * time.Millisecond
)

// ensureOffsetsTopic creates __consumer_offsets when a client looks for a group's coordinator, as
// Kafka does. Groups work without the topic, so a failure is only logged, and the next lookup tries
// again.
func (b *broker) ensureOffsetsTopic(ctx context.Context, c *call) {
	v := b.deps.Views.View()
	if _, exists := v.Topic(state.OffsetsTopic); exists || !v.HasZnodes(state.OffsetsTopic) { // tools crash on a topic that only Metadata lists
		return
	}
	topics := &topicHandlers{broker: b}
	wish := topics.offsetsTopic(v)
	if wish == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, offsetsTopicCreateWait)
	defer cancel()
	if f := topics.autoCreateOne(ctx, c, v, wish); f != nil {
		b.lines.Log(b.log, slog.LevelInfo, lineKind{"", "offsets topic", c.api.key, 0}, time.Now(),
			"__consumer_offsets is not created yet; consumer groups are not affected", "error", f)
	}
}

// awaitOffsetsTopic delays a request for a topic, if it is a newly created __consumer_offsets,
// until the partitions that this broker leads are readable. Lag monitors such as Burrow ask for
// their offsets right after Metadata, and exit on the first error.
func (b *broker) awaitOffsetsTopic(ctx context.Context, topic string) {
	if topic != state.OffsetsTopic {
		return
	}
	t, ok := b.deps.Views.View().Topic(topic)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(offsetsTopicOpenWait, offsetsTopicOpenWait-time.Since(time.UnixMilli(t.Stat.Ctime))))
	defer cancel()
	for ctx.Err() == nil && !b.offsetsTopicReadable() {
		clock.Sleep(ctx, offsetsTopicOpenPoll)
	}
}

func (b *broker) offsetsTopicReadable() bool {
	var err error
	b.deps.Views.View().Partitions(state.OffsetsTopic, func(n int32, p *state.Partition) bool {
		if p.Leader == b.cfg.ID {
			_, err = b.deps.Partitions.ListOffset(state.OffsetsTopic, n, partition.TimestampLatest, -1, partition.ReadUncommitted)
		}
		return err == nil
	})
	return err == nil
}
