package kafkameta

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// topicKeys has the first release that knows each topic setting.
var topicKeys = byRelease(map[Release]string{
	oldestRelease: `cleanup.policy delete.retention.ms file.delete.delay.ms flush.messages flush.ms index.interval.bytes max.message.bytes
		min.cleanable.dirty.ratio min.insync.replicas retention.bytes retention.ms segment.bytes segment.index.bytes segment.jitter.ms segment.ms
		unclean.leader.election.enable`,
	"0.9":    "compression.type preallocate",
	"0.10.0": "message.format.version message.timestamp.difference.max.ms message.timestamp.type",
	"0.10.1": "follower.replication.throttled.replicas leader.replication.throttled.replicas min.compaction.lag.ms",
	"2.0":    "message.downconversion.enable",
	"2.3":    "max.compaction.lag.ms",
	"3.0":    "local.retention.bytes local.retention.ms remote.storage.enable",
	"3.6":    "message.timestamp.after.max.ms message.timestamp.before.max.ms",
	"3.8":    "compression.gzip.level compression.lz4.level compression.zstd.level",
	"3.9":    "remote.log.copy.disable remote.log.delete.on.disable",
})

func byRelease(lists map[Release]string) map[string]Release {
	since := map[string]Release{}
	for release, names := range lists {
		for name := range strings.FieldsSeq(names) {
			since[name] = release
		}
	}
	return since
}

// topicKeyOf returns the topic setting whose default a broker setting is, or "".
func topicKeyOf(brokerKey string) string {
	for key := range topicKeys {
		if state.BrokerSetting(key) == brokerKey {
			return key
		}
	}
	return ""
}

// normalizeSetting spells a value so that barnabas reads it as Kafka did. An unreadable retention
// would fall back to the default and delete records.
func normalizeSetting(key, value string) string {
	value = strings.TrimSpace(value)
	switch strings.TrimPrefix(key, "log.") {
	case "cleanup.policy":
		return strings.ToLower(value)
	case "retention.ms", "retention.bytes":
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n < 0 {
			return "-1"
		}
	}
	return value
}

// checkSetting reports a dynamic setting that barnabas cannot honour.
func (p *parser) checkSetting(typ, name, key, value string) {
	hasPrefix := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	}
	switch subject := settingName(typ, name, key); {
	case typ == "topics" && (key == "remote.storage.enable" || key == "confluent.tier.enable") && strings.EqualFold(value, "true"):
		p.block("topics use tiered storage, whose remote segments barnabas cannot import", "copy their records to topics without it, then leave them out with --exclude-topic", name)
	case typ == "topics" && topicKeys[key] == "":
		p.warn("dynamic settings are kept but have no effect in barnabas", "", subject)
	case typ != "brokers", topicKeyOf(key) != "", strings.HasSuffix(key, ".throttled.rate"), strings.Contains(key, "max.connections"), hasPrefix("replica.alter.log.dirs."):
	case state.SecretSetting(key), hasPrefix("listener", "advertised.", "ssl.", "sasl.", "principal."):
		p.block("barnabas reads listener and security settings only from server.properties, but these are dynamic",
			"put them in server.properties, then remove them with kafka-configs.sh --delete-config", subject)
	default:
		p.warn("dynamic broker settings may have no effect in barnabas", "put those that you need in server.properties", subject)
	}
}

func settingName(typ, name, key string) string {
	return key + " of " + strings.TrimSuffix(typ, "s") + " " + name
}

// number reads an integer from server.properties.
func number(properties map[string]string, key string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(properties[key]), 10, 64); err == nil {
		return n
	}
	return otherwise
}

// offsetsRetentionMs is how long barnabas keeps offsets with these properties.
func offsetsRetentionMs(properties map[string]string) int64 {
	return number(properties, "offsets.retention.minutes", 7*24*60) * 60_000
}
