package partition

import (
	"cmp"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// configOf resolves a topic's settings. An invalid value is logged and the default is used.
func (m *Manager) configOf(v *state.View, topic string, tid id.TopicID) *replica.TopicConfig {
	c := &replica.TopicConfig{
		MaxMessageBytes: m.cfg.MaxMessageBytes,
		MinISR:          m.cfg.MinISR,
		TimestampType:   m.cfg.TimestampType,
		Before:          cmp.Or(m.cfg.TimestampBeforeMax.Milliseconds(), math.MaxInt64), After: m.cfg.TimestampAfterMax.Milliseconds(),
		Deletes: strings.Contains(cmp.Or(m.cfg.CleanupPolicy, "delete"), "delete"), Compacts: strings.Contains(m.cfg.CleanupPolicy, "compact"),
		DirtyRatio: m.cfg.Cleaner.DirtyRatio, DeletesKeptMs: m.cfg.Cleaner.DeletesKeptMs, MinLagMs: m.cfg.Cleaner.MinLagMs, MaxLagMs: m.cfg.Cleaner.MaxLagMs,
		RetentionMs: cmp.Or(m.cfg.RetentionMs, -1), RetentionBytes: cmp.Or(m.cfg.RetentionBytes, -1),
		DeleteDelay: m.cfg.DeleteDelay,
		Paused:      v.RetentionPaused() && !state.InternalTopic(topic),
		Unclean:     v.UncleanElection(topic, m.cfg.UncleanElection),
		Log: log.Config{
			SegmentBytes: m.cfg.SegmentBytes, SegmentMs: m.cfg.SegmentMs, JitterMs: m.cfg.SegmentJitterMs, IndexIntervalBytes: m.cfg.IndexIntervalBytes,
			BackgroundRolls: true, Small: m.small, TopicID: tid, Logger: m.env.Log,
		},
	}
	self, _ := m.env.Self()
	row := v.TopicSettings(topic, self)
	orStatic := func(key string) (string, bool) { // for settings whose default has no field in Config
		if text, ok := row.Get(key); ok {
			return text, true
		}
		text, ok := m.cfg.BrokerDefaults[state.BrokerSetting(key)]
		return text, ok
	}
	numberFrom := func(get func(string) (string, bool), key string, low, high int64, set func(int64)) {
		text, ok := get(key)
		if !ok {
			return
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < low || n > high {
			m.env.Log.Warn("ignoring invalid topic configuration value", slog.String("topic", topic), slog.String("key", key), slog.String("value", text))
			return
		}
		set(n)
	}
	number := func(key string, low, high int64, set func(int64)) { numberFrom(row.Get, key, low, high, set) }
	number("max.message.bytes", 0, math.MaxInt32, func(n int64) { c.MaxMessageBytes = int(min(n, MaxBatchBytes)) }) // earlier builds took more
	numberFrom(orStatic, "max.decompressed.message.bytes", 1, math.MaxInt32, func(n int64) { c.MaxRecordBytes = int(n) })
	if text, ok := orStatic("compression.type"); ok {
		c.Compression, _ = record.ParseCompression(text) // an invalid value keeps the producer's codec
	}
	setLevel := func(n int64) { c.Compression.Level = int(n) }
	switch c.Compression.Codec {
	case record.Gzip:
		numberFrom(orStatic, "compression.gzip.level", -1, 9, setLevel)
	case record.LZ4:
		numberFrom(orStatic, "compression.lz4.level", 1, 17, setLevel)
	case record.Zstd:
		numberFrom(orStatic, "compression.zstd.level", -131072, 22, setLevel)
	}
	number("min.insync.replicas", 1, math.MaxInt16, func(n int64) { c.MinISR = int(n) })
	number("segment.bytes", 14, math.MaxInt32, func(n int64) { c.Log.SegmentBytes = n })
	number("segment.ms", 1, math.MaxInt64, func(n int64) { c.Log.SegmentMs = n })
	number("segment.jitter.ms", 0, math.MaxInt64, func(n int64) { c.Log.JitterMs = n })
	number("index.interval.bytes", 0, math.MaxInt32, func(n int64) { c.Log.IndexIntervalBytes = n })
	number("message.timestamp.difference.max.ms", 0, math.MaxInt64, func(n int64) { c.Before, c.After = max(n, 1), max(n, 1) }) // deprecated; the next two override it
	number("message.timestamp.before.max.ms", 0, math.MaxInt64, func(n int64) { c.Before = max(n, 1) })
	number("message.timestamp.after.max.ms", 0, math.MaxInt64, func(n int64) { c.After = max(n, 1) })
	number("delete.retention.ms", 0, math.MaxInt64, func(n int64) { c.DeletesKeptMs = n })
	number("min.compaction.lag.ms", 0, math.MaxInt64, func(n int64) { c.MinLagMs = n })
	number("max.compaction.lag.ms", 1, math.MaxInt64, func(n int64) { c.MaxLagMs = n })
	if text, ok := row.Get("min.cleanable.dirty.ratio"); ok {
		if f, err := strconv.ParseFloat(text, 64); err == nil && f >= 0 && f <= 1 {
			c.DirtyRatio = f
		}
	}
	number("retention.ms", -1, math.MaxInt64, func(n int64) { c.RetentionMs = n })
	format, _ := orStatic("message.format.version") // Kafka before 0.10.1 ages segments by file time
	c.AgesByFile = strings.HasPrefix(format, "0.8") || strings.HasPrefix(format, "0.9") || strings.HasPrefix(format, "0.10.0")
	number("retention.bytes", -1, math.MaxInt64, func(n int64) { c.RetentionBytes = n })
	localLimit := func(key string, limit int64) int64 {
		numberFrom(orStatic, key, -2, math.MaxInt64, func(n int64) {
			if n != -2 { // -2 selects the limit for both tiers
				limit = n
			}
		})
		return limit
	}
	c.LocalRetentionMs, c.LocalRetentionBytes = localLimit("local.retention.ms", c.RetentionMs), localLimit("local.retention.bytes", c.RetentionBytes)
	number("file.delete.delay.ms", 0, math.MaxInt64, func(n int64) {
		c.DeleteDelay = time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	})
	c.Log.KeepsDeleted = c.DeleteDelay > 0
	if text, ok := row.Get("follower.replication.throttled.replicas"); ok {
		c.ThrottledIn = replica.ParseThrottled(text, self)
	}
	if text, ok := row.Get("leader.replication.throttled.replicas"); ok {
		c.ThrottledOut = replica.ParseThrottled(text, self)
	}
	if p, ok := orStatic("cleanup.policy"); ok { // Config.CleanupPolicy cannot express the empty list
		c.Deletes, c.Compacts = strings.Contains(p, "delete"), strings.Contains(p, "compact")
	}
	if t, ok := row.Get("message.timestamp.type"); ok {
		c.TimestampType = record.CreateTime
		if t == "LogAppendTime" {
			c.TimestampType = record.LogAppendTime
		}
	}
	return c
}

// localDeleteDelay is the delete delay of a topic if the metadata does not track it, and otherwise 0.
func (m *Manager) localDeleteDelay(v *state.View, topic string) time.Duration {
	if v.Level() >= state.Release03Level {
		return 0
	}
	return m.configOf(v, topic, id.TopicID{}).DeleteDelay
}
