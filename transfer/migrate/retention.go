package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// retentionLimits returns the limits of this host's replicas, or nil if they are unknown.
func (cfg configuration) retentionLimits(in *inspection) map[id.TopicPartition]kafkalog.Retention {
	if cfg.ConfigError != nil {
		return nil
	}
	static := kafkalog.Retention{
		Ms:           cfg.Config.Log.RetentionTime.Milliseconds(),
		Bytes:        cfg.Config.Log.RetentionBytes,
		SegmentBytes: int64(cfg.Config.Log.SegmentBytes),
	}
	if cfg.Config.Log.RetentionTime == config.Unlimited {
		static.Ms = -1
	}
	limits := map[id.TopicPartition]kafkalog.Retention{}
	for tp := range in.assigned() {
		limits[tp] = in.cluster.Retention(tp.Topic, in.plan.Node, in.plan.Release, cfg.Properties, static)
	}
	return limits
}

// previewRetention returns what barnabas would delete on this host if it started now, or nil if
// that is unknown.
func (cfg configuration) previewRetention(
	ctx context.Context, dirs []kafkalog.Dir, in *inspection, findings *Findings,
) map[string]kafkalog.Expired {
	if cfg.ConfigError != nil {
		return nil
	}
	limits := cfg.retentionLimits(in)
	expired := map[string]kafkalog.Expired{}
	for _, d := range dirs {
		if err := kafkalog.PreviewRetention(ctx, d, limits, time.Now(), expired); err != nil {
			findings.block("", "%v", err)
			return nil
		}
	}
	if len(expired) > 0 {
		findings.warn("to keep them, raise retention.ms or retention.bytes in Kafka",
			"segments are past retention, and the first pass deletes %s", describeExpired(expired))
	}
	isOnTime := func(topic string) bool { return expired[topic].Early == 0 }
	early := slices.DeleteFunc(slices.Sorted(maps.Keys(expired)), isOnTime)
	if len(early) > 0 {
		findings.block("raise retention.ms until it covers their timestamps, or wait until Kafka has deleted them",
			"Kafka keeps segments of %s only because their time indexes are empty, and barnabas would delete them",
			display.Abbreviate(early))
	}
	return expired
}

func describeExpired(expired map[string]kafkalog.Expired) string {
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(expired)) {
		segments := display.Count(expired[topic].Segments, "segment")
		topics = append(topics, fmt.Sprintf("%s of %s (%s)", segments, topic, FormatBytes(expired[topic].Bytes)))
	}
	return cmp.Or(display.Abbreviate(topics), "nothing")
}
