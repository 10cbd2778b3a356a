package partition

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/setting"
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
		Deletes: strings.Contains(cmp.Or(m.cfg.CleanupPolicy, setting.CleanupPolicy.Default), "delete"), Compacts: strings.Contains(m.cfg.CleanupPolicy, "compact"),
		DirtyRatio: m.cfg.Cleaner.DirtyRatio, DeletesKeptMs: m.cfg.Cleaner.DeletesKeptMs, MinLagMs: m.cfg.Cleaner.MinLagMs, MaxLagMs: m.cfg.Cleaner.MaxLagMs,
		RetentionMs: cmp.Or(m.cfg.RetentionMs, -1), RetentionBytes: cmp.Or(m.cfg.RetentionBytes, -1),
		DeleteDelay: m.cfg.DeleteDelay,
		Paused:      v.RetentionPaused() && !state.InternalTopic(topic),
		Unclean:     v.UncleanElection(topic, m.cfg.UncleanElection),
		Log: log.Config{
			SegmentBytes: m.cfg.SegmentBytes, SegmentMs: m.cfg.SegmentMs, JitterMs: m.cfg.SegmentJitterMs, IndexIntervalBytes: m.cfg.IndexIntervalBytes,
			BackgroundRolls: true, RollSlots: m.rolls, Small: m.small, TopicID: tid, Logger: m.env.Log,
		},
	}
	self, _ := m.env.Self()
	values := topicValues{topic: topic, dynamic: v.TopicSettings(topic, self), static: m.cfg.BrokerDefaults, log: m.env.Log}
	values.ifDynamic(setting.MaxMessageBytes, func(n int64) { c.MaxMessageBytes = int(min(n, MaxBatchBytes)) }) // earlier builds took more
	values.ifSet(setting.MaxDecompressedMessageBytes, func(n int64) { c.MaxRecordBytes = int(n) })
	if text, ok := values.text(setting.CompressionType); ok {
		c.Compression, _ = record.ParseCompression(text) // an invalid value keeps the producer's codec
	}
	setLevel := func(n int64) { c.Compression.Level = int(n) }
	switch c.Compression.Codec {
	case record.Gzip:
		values.ifSet(setting.CompressionGzipLevel, setLevel)
	case record.LZ4:
		values.ifSet(setting.CompressionLZ4Level, setLevel)
	case record.Zstd:
		values.ifSet(setting.CompressionZstdLevel, setLevel)
	}
	values.ifDynamic(setting.MinInSyncReplicas, func(n int64) { c.MinISR = int(n) })
	values.ifDynamic(setting.SegmentBytes, func(n int64) { c.Log.SegmentBytes = n })
	values.ifDynamic(setting.SegmentMs, func(n int64) { c.Log.SegmentMs = n })
	values.ifDynamic(setting.SegmentJitterMs, func(n int64) { c.Log.JitterMs = n })
	c.Log.JitterMs = cmp.Or(c.Log.JitterMs, defaultJitterMs(c.Log.SegmentMs))
	values.ifDynamic(setting.IndexIntervalBytes, func(n int64) { c.Log.IndexIntervalBytes = n })
	values.ifDynamic(setting.MessageTimestampDifferenceMaxMs, func(n int64) { c.Before, c.After = max(n, 1), max(n, 1) }) // deprecated; the next two override it
	values.ifDynamic(setting.MessageTimestampBeforeMaxMs, func(n int64) { c.Before = max(n, 1) })
	values.ifDynamic(setting.MessageTimestampAfterMaxMs, func(n int64) { c.After = max(n, 1) })
	values.ifDynamic(setting.DeleteRetentionMs, func(n int64) { c.DeletesKeptMs = n })
	values.ifDynamic(setting.MinCompactionLagMs, func(n int64) { c.MinLagMs = n })
	values.ifDynamic(setting.MaxCompactionLagMs, func(n int64) { c.MaxLagMs = n })
	if text, ok := values.dynamic.Get(setting.MinCleanableDirtyRatio.Name); ok && setting.MinCleanableDirtyRatio.Valid.Check(text) == nil {
		c.DirtyRatio, _ = strconv.ParseFloat(text, 64)
	}
	values.ifDynamic(setting.RetentionMs, func(n int64) { c.RetentionMs = n })
	format, _ := values.text(setting.MessageFormatVersion) // Kafka before 0.10.1 ages segments by file time
	c.AgesByFile = strings.HasPrefix(format, "0.8") || strings.HasPrefix(format, "0.9") || strings.HasPrefix(format, "0.10.0")
	values.ifDynamic(setting.RetentionBytes, func(n int64) { c.RetentionBytes = n })
	localLimit := func(def *setting.Definition, total int64) int64 {
		if n := values.number(def); n != -2 { // -2 selects the limit for both tiers
			return n
		}
		return total
	}
	c.LocalRetentionMs = localLimit(setting.LocalRetentionMs, c.RetentionMs)
	c.LocalRetentionBytes = localLimit(setting.LocalRetentionBytes, c.RetentionBytes)
	values.ifDynamic(setting.FileDeleteDelayMs, func(n int64) {
		c.DeleteDelay = time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	})
	c.Log.KeepsDeleted = true // also without a delay: freeing a large file is too slow for the path of appends
	if text, ok := values.dynamic.Get(setting.FollowerReplicationThrottledReplicas.Name); ok {
		c.ThrottledIn = replica.ParseThrottled(text, self)
	}
	if text, ok := values.dynamic.Get(setting.LeaderReplicationThrottledReplicas.Name); ok {
		c.ThrottledOut = replica.ParseThrottled(text, self)
	}
	if p, ok := values.text(setting.CleanupPolicy); ok { // Config.CleanupPolicy cannot express the empty list
		c.Deletes, c.Compacts = strings.Contains(p, "delete"), strings.Contains(p, "compact")
	}
	if t, ok := values.dynamic.Get(setting.MessageTimestampType.Name); ok {
		c.TimestampType = record.CreateTime
		if t == "LogAppendTime" {
			c.TimestampType = record.LogAppendTime
		}
	}
	return c
}

// defaultJitterMs keeps a topic's partitions from all rolling within one produce request, which would
// wait for each roll in turn. A segmentMs of 0 stands for the default of a week.
func defaultJitterMs(segmentMs int64) int64 {
	const longest = 60_000
	if segmentMs == 0 {
		return longest
	}
	return min(segmentMs/10, longest)
}

// localDeleteDelay is the delete delay of a topic if the metadata does not track it, and otherwise 0.
func (m *Manager) localDeleteDelay(v *state.View, topic string) time.Duration {
	if v.Level() >= state.Release03Level {
		return 0
	}
	return m.configOf(v, topic, id.TopicID{}).DeleteDelay
}
