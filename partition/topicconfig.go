package partition

import (
	"cmp"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// topicConfig is what a topic's configuration row comes to. Never written to after it was made.
type topicConfig struct {
	maxMessageBytes                   int
	maxRecordBytes                    int // max.decompressed.message.bytes; 0: no limit
	compression                       record.Compression
	minISR                            int // 0: by replica count
	timestampType                     record.TimestampType
	before, after                     int64 // how far a timestamp may be in the past and in the future, ms
	deletes, compacts                 bool  // cleanup.policy
	dirtyRatio                        float64
	unclean                           bool // unclean.leader.election.enable
	deletesKeptMs, minLagMs, maxLagMs int64
	retentionMs                       int64 // -1: unlimited, as retentionBytes
	retentionBytes                    int64
	deleteDelay                       time.Duration // file.delete.delay.ms
	throttledIn, throttledOut         throttled     // follower. and leader.replication.throttled.replicas
	log                               log.Config
}

// topicConfig reads a topic's settings. A value that no check let through is as good as absent: one line in the log, the default.
func (m *Manager) topicConfig(v *state.View, topic string, tid id.TopicID) *topicConfig {
	c := &topicConfig{
		maxMessageBytes: m.cfg.MaxMessageBytes,
		minISR:          m.cfg.MinISR,
		timestampType:   m.cfg.TimestampType,
		before:          cmp.Or(m.cfg.TimestampBeforeMax.Milliseconds(), math.MaxInt64), after: m.cfg.TimestampAfterMax.Milliseconds(),
		deletes: strings.Contains(cmp.Or(m.cfg.CleanupPolicy, "delete"), "delete"), compacts: strings.Contains(m.cfg.CleanupPolicy, "compact"),
		dirtyRatio: m.cfg.Cleaner.DirtyRatio, deletesKeptMs: m.cfg.Cleaner.DeletesKeptMs, minLagMs: m.cfg.Cleaner.MinLagMs, maxLagMs: m.cfg.Cleaner.MaxLagMs,
		retentionMs: cmp.Or(m.cfg.RetentionMs, -1), retentionBytes: cmp.Or(m.cfg.RetentionBytes, -1),
		deleteDelay: m.cfg.DeleteDelay,
		unclean:     v.UncleanElection(topic, m.cfg.UncleanElection),
		log: log.Config{
			SegmentBytes: m.cfg.SegmentBytes, SegmentMs: m.cfg.SegmentMs, JitterMs: m.cfg.SegmentJitterMs, IndexIntervalBytes: m.cfg.IndexIntervalBytes,
			Small: m.small, TopicID: tid, Logger: m.log,
		},
	}
	self, _ := m.deps.Self()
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
			m.log.Warn("ignoring invalid topic configuration value", slog.String("topic", topic), slog.String("key", key), slog.String("value", text))
			return
		}
		set(n)
	}
	number := func(key string, low, high int64, set func(int64)) { numberFrom(row.Get, key, low, high, set) }
	number("max.message.bytes", 0, math.MaxInt32, func(n int64) { c.maxMessageBytes = int(min(n, MaxBatchBytes)) }) // earlier builds took more
	numberFrom(orStatic, "max.decompressed.message.bytes", 1, math.MaxInt32, func(n int64) { c.maxRecordBytes = int(n) })
	if text, ok := orStatic("compression.type"); ok {
		c.compression, _ = record.ParseCompression(text) // an invalid value keeps the producer's codec
	}
	setLevel := func(n int64) { c.compression.Level = int(n) }
	switch c.compression.Codec {
	case record.Gzip:
		numberFrom(orStatic, "compression.gzip.level", -1, 9, setLevel)
	case record.LZ4:
		numberFrom(orStatic, "compression.lz4.level", 1, 17, setLevel)
	case record.Zstd:
		numberFrom(orStatic, "compression.zstd.level", -131072, 22, setLevel)
	}
	number("min.insync.replicas", 1, math.MaxInt16, func(n int64) { c.minISR = int(n) })
	number("segment.bytes", 14, math.MaxInt32, func(n int64) { c.log.SegmentBytes = n })
	number("segment.ms", 1, math.MaxInt64, func(n int64) { c.log.SegmentMs = n })
	number("segment.jitter.ms", 0, math.MaxInt64, func(n int64) { c.log.JitterMs = n })
	number("index.interval.bytes", 0, math.MaxInt32, func(n int64) { c.log.IndexIntervalBytes = n })
	number("message.timestamp.difference.max.ms", 0, math.MaxInt64, func(n int64) { c.before, c.after = max(n, 1), max(n, 1) }) // older, and weaker
	number("message.timestamp.before.max.ms", 0, math.MaxInt64, func(n int64) { c.before = max(n, 1) })
	number("message.timestamp.after.max.ms", 0, math.MaxInt64, func(n int64) { c.after = max(n, 1) })
	number("delete.retention.ms", 0, math.MaxInt64, func(n int64) { c.deletesKeptMs = n })
	number("min.compaction.lag.ms", 0, math.MaxInt64, func(n int64) { c.minLagMs = n })
	number("max.compaction.lag.ms", 1, math.MaxInt64, func(n int64) { c.maxLagMs = n })
	if text, ok := row.Get("min.cleanable.dirty.ratio"); ok {
		if f, err := strconv.ParseFloat(text, 64); err == nil && f >= 0 && f <= 1 {
			c.dirtyRatio = f
		}
	}
	number("retention.ms", -1, math.MaxInt64, func(n int64) { c.retentionMs = n })
	number("retention.bytes", -1, math.MaxInt64, func(n int64) { c.retentionBytes = n })
	number("file.delete.delay.ms", 0, math.MaxInt64, func(n int64) {
		c.deleteDelay = time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	})
	c.log.KeepsDeleted = c.deleteDelay > 0
	if text, ok := row.Get("follower.replication.throttled.replicas"); ok {
		c.throttledIn = readThrottled(text, self)
	}
	if text, ok := row.Get("leader.replication.throttled.replicas"); ok {
		c.throttledOut = readThrottled(text, self)
	}
	if p, ok := orStatic("cleanup.policy"); ok { // Config.CleanupPolicy cannot express the empty list
		c.deletes, c.compacts = strings.Contains(p, "delete"), strings.Contains(p, "compact")
	}
	if t, ok := row.Get("message.timestamp.type"); ok {
		c.timestampType = record.CreateTime
		if t == "LogAppendTime" {
			c.timestampType = record.LogAppendTime
		}
	}
	return c
}
