package kafka

import (
	"context"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const offsetsTopicCreateWait = 2 * time.Second

// ensureOffsetsTopic creates __consumer_offsets when a client looks for a group's coordinator, as
// Kafka does. Groups work without the topic, so a failure is only logged, and the next lookup tries
// again.
func (b *broker) ensureOffsetsTopic(ctx context.Context, c *call) {
	v := b.deps.Views.View()
	if _, exists := v.Topic(state.OffsetsTopic); exists {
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
