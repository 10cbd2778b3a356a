package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const noCopyLag = noEffect + "Backup and tiering share their objects, so uploads are never delayed."

// topicSettings lists every accepted topic configuration, sorted by name. Those without effect are
// stored and described, so that topic definitions from Kafka can be used unchanged.
var topicSettings = []setting{
	{"backup.enable", kmsg.ConfigTypeBoolean, "true", boolean, "Includes the topic's records in the backup. If false, a cluster restore creates the topic empty. Specific to barnabas."},
	{"cleanup.policy", kmsg.ConfigTypeList, "delete", listOf("compact", "delete"), "Whether old records are deleted, compacted or both. An empty list retains all records."},
	{"compression.gzip.level", kmsg.ConfigTypeInt, "-1", gzipLevel, "Compression level used when compression.type is gzip. -1 selects the codec's default."},
	{"compression.lz4.level", kmsg.ConfigTypeInt, "9", within(1, 17), "Compression level used when compression.type is lz4. 9 selects the fast compressor."},
	{"compression.type", kmsg.ConfigTypeString, "producer", oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"), "Codec of stored batches. The leader recompresses batches that arrive with another codec, unless the value is producer."},
	{"compression.zstd.level", kmsg.ConfigTypeInt, "3", within(-131072, 22), "Compression level used when compression.type is zstd."},
	{"delete.retention.ms", kmsg.ConfigTypeLong, "86400000", within(0, maxInt64), "How long a compacted topic retains tombstones."},
	{"errors.deadletterqueue.group.enable", kmsg.ConfigTypeBoolean, "false", boolean, noEffect + "Share groups have no dead-letter queues."},
	{"file.delete.delay.ms", kmsg.ConfigTypeLong, "0", within(0, maxInt64), "Delay before an expired segment, or the deleted topic, is removed from disk. The topic can be undeleted meanwhile."},
	{"flush.messages", kmsg.ConfigTypeLong, "9223372036854775807", within(1, maxInt64), noEffect + "Writes with acks=all are flushed before they are acknowledged."},
	{"flush.ms", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), noEffect + "Writes with acks=all are flushed before they are acknowledged."},
	{"follower.replication.throttled.replicas", kmsg.ConfigTypeList, "", throttled, "Followers that are limited to follower.replication.throttled.rate while out of sync."},
	{"index.interval.bytes", kmsg.ConfigTypeInt, "4096", within(0, maxInt32), "Amount of log data between index entries."},
	{"leader.replication.throttled.replicas", kmsg.ConfigTypeList, "", throttled, "Leaders that serve out-of-sync followers at no more than leader.replication.throttled.rate."},
	{"local.retention.bytes", kmsg.ConfigTypeLong, "-2", within(-2, maxInt64), "Local size of a tiered partition above which uploaded segments are evicted. -2 means retention.bytes, and -1 no limit."},
	{"local.retention.ms", kmsg.ConfigTypeLong, "-2", within(-2, maxInt64), "Age after which the uploaded segments of a tiered topic are evicted. -2 means retention.ms, and -1 no limit."},
	{"max.compaction.lag.ms", kmsg.ConfigTypeLong, "9223372036854775807", within(1, maxInt64), "Maximum time before a record becomes eligible for compaction."},
	{"max.decompressed.message.bytes", kmsg.ConfigTypeInt, "2147483639", within(1, 2147483639), "Maximum size of one record in a compressed batch, after decompression."},
	{"max.message.bytes", kmsg.ConfigTypeInt, "1048588", within(0, partition.MaxBatchBytes), "Maximum size of a record batch, both as produced and after recompression."},
	{"message.downconversion.enable", kmsg.ConfigTypeBoolean, "true", boolean, noEffect + "Records are always down-converted for old consumers."},
	{"message.format.version", kmsg.ConfigTypeString, "3.0-IV1", anything, "With a version before 0.10.1, retention and the compaction lag also count from the last write to a segment. Batches are always stored in message format 2."},
	{"message.timestamp.after.max.ms", kmsg.ConfigTypeLong, "3600000", within(0, maxInt64), "How far a record's timestamp may be ahead of the broker's clock."},
	{"message.timestamp.before.max.ms", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "How far a record's timestamp may be behind the broker's clock."},
	{"message.timestamp.difference.max.ms", kmsg.ConfigTypeLong, "9223372036854775807", within(0, maxInt64), "How far a record's timestamp may differ from the broker's clock. The before and after limits take precedence."},
	{"message.timestamp.type", kmsg.ConfigTypeString, "CreateTime", oneOf("CreateTime", "LogAppendTime"), "Whether records carry the producer's timestamp or the broker's append time."},
	{"min.cleanable.dirty.ratio", kmsg.ConfigTypeDouble, "0.5", fraction, "Fraction of uncompacted bytes at which a log is compacted."},
	{"min.compaction.lag.ms", kmsg.ConfigTypeLong, "0", within(0, maxInt64), "Minimum time before a record can be compacted."},
	{"min.insync.replicas", kmsg.ConfigTypeInt, "", within(1, maxInt32), "Minimum number of in-sync replicas for a write with acks=all. If unset, each topic requires half its replication factor, rounded up."},
	{"preallocate", kmsg.ConfigTypeBoolean, "false", boolean, noEffect + "Segment files grow as they are written."},
	{"remote.copy.lag.bytes", kmsg.ConfigTypeLong, "-1", within(-1, maxInt64), noCopyLag},
	{"remote.copy.lag.ms", kmsg.ConfigTypeLong, "0", within(-1, maxInt64), noCopyLag},
	{"remote.log.copy.disable", kmsg.ConfigTypeBoolean, "false", boolean, "Stops tiering new records. Those in object storage remain readable."},
	{"remote.log.delete.on.disable", kmsg.ConfigTypeBoolean, "false", boolean, "Allows remote.storage.enable to be turned off, which deletes the records that are only in object storage."},
	{"remote.storage.enable", kmsg.ConfigTypeBoolean, "false", boolean, "Keeps records beyond the local retention in object storage. Requires object.storage.url."},
	{"retention.bytes", kmsg.ConfigTypeLong, "-1", within(-1, maxInt64), "Partition size above which the oldest segments are deleted. -1 means no limit."},
	{"retention.ms", kmsg.ConfigTypeLong, "604800000", within(-1, maxInt64), "Age after which segments are deleted. -1 means no limit."},
	{"segment.bytes", kmsg.ConfigTypeInt, "1073741824", within(14, maxInt32), "Size at which a new segment is rolled."},
	{"segment.index.bytes", kmsg.ConfigTypeInt, "10485760", within(4, maxInt32), noEffect + "An index grows with its segment."},
	{"segment.jitter.ms", kmsg.ConfigTypeLong, "0", within(0, maxInt64), "Maximum random time subtracted from segment.ms."},
	{"segment.ms", kmsg.ConfigTypeLong, "604800000", within(1, maxInt64), "Age at which a new segment is rolled."},
	{"unclean.leader.election.enable", kmsg.ConfigTypeBoolean, "false", boolean, "Allow an out-of-sync replica to become leader when no in-sync replica is available. This can lose committed records."},
}

func topicSetting(name string) (*setting, bool) { return findSetting(topicSettings, name) }

// topicConfigsFit checks a topic's settings against each other, as Kafka does.
func topicConfigsFit(all map[string]string) *fault {
	number := func(name string) int64 {
		def, _ := topicSetting(name)
		n, _ := strconv.ParseInt(cmp.Or(all[name], def.def), 10, 64) // each was checked by itself
		return n
	}
	if least, most := number("min.compaction.lag.ms"), number("max.compaction.lag.ms"); least > most {
		return faultOf(kerr.InvalidConfig, fmt.Sprintf("min.compaction.lag.ms (%d) must not exceed max.compaction.lag.ms (%d)", least, most))
	}
	return nil
}

// CheckTopicSetting validates a topic configuration value. It returns nil for unknown keys.
func CheckTopicSetting(name, value string) error {
	if _, ok := topicSetting(name); !ok {
		return nil
	}
	return checkConfig(name, value, topicSetting, "topic")
}

// synonym is a configuration value with its source.
type synonym struct {
	name, value string
	source      kmsg.ConfigSource
}

// topicSynonyms returns where a topic's setting comes from; the first is in force. entries is the
// topic's row, nil if it has none; replicas is the topic's replication factor.
func (b *broker) topicSynonyms(v *state.View, def *setting, entries *state.Config, replicas int) []synonym {
	var out []synonym
	if entries != nil {
		if v, ok := entries.Get(def.name); ok {
			out = append(out, synonym{def.name, v, kmsg.ConfigSourceDynamicTopicConfig})
		}
	}
	broker := state.BrokerSetting(def.name)
	if broker == "" {
		return append(out, synonym{def.name, def.def, kmsg.ConfigSourceDefaultConfig})
	}
	out = append(out, b.dynamic(v, broker)...)
	if v, ok := b.cfg.Static[broker]; ok {
		out = append(out, synonym{broker, v, kmsg.ConfigSourceStaticBrokerConfig})
	}
	value := def.def
	if def.name == "min.insync.replicas" {
		value = strconv.Itoa((replicas + 1) / 2)
		if b.cfg.MinISR > 0 {
			value = strconv.Itoa(int(b.cfg.MinISR))
		}
	}
	return append(out, synonym{broker, value, kmsg.ConfigSourceDefaultConfig})
}

// configEntries turns a map into rows in order of name.
func configEntries(configs map[string]string) *state.Config {
	c := &state.Config{Type: "topics"}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		c.Entries = append(c.Entries, state.KV{Name: name, Value: configs[name]})
	}
	return c
}

func protoEntries(configs map[string]string) []*statepb.ConfigEntry {
	var out []*statepb.ConfigEntry
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		out = append(out, &statepb.ConfigEntry{Name: name, Value: configs[name]})
	}
	return out
}
