package kafkameta

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// topicKeys has the first release that knows each topic setting.
var topicKeys = func() map[string]Release {
	since := map[string]Release{}
	for _, def := range setting.Topics() {
		if def.Since != "" {
			since[def.Name] = Release(def.Since)
		}
	}
	return since
}()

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
	case setting.CleanupPolicy.Name:
		return strings.ToLower(value)
	case setting.RetentionMs.Name, setting.RetentionBytes.Name:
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
	_, isDynamic := setting.Dynamic(key)
	// A listener's connection limit has a listener prefix too, but is no blocker.
	listenerLimit := hasPrefix("listener.name.") && strings.HasSuffix(key, "."+setting.MaxConnections.Name)
	switch subject := settingName(typ, name, key); {
	case typ == "topics" && (key == setting.RemoteStorageEnable.Name || key == "confluent.tier.enable") && strings.EqualFold(value, "true"):
		p.block("topics use tiered storage, whose remote segments barnabas cannot import",
			"copy their records to topics without it, then leave them out with --exclude-topic", name)
	case typ != "topics" && typ != "brokers":
	case typ == "brokers" && !isDynamic && !listenerLimit && (state.SecretSetting(key) || hasPrefix("listener", "advertised.", "ssl.", "sasl.", "principal.")):
		p.block("barnabas reads listener and security settings only from server.properties, but these are dynamic",
			"put them in server.properties, then remove them with kafka-configs.sh --delete-config", subject)
	case typ == "brokers" && !isDynamic:
		p.warn("dynamic broker settings have no effect in barnabas", "put those that you need in server.properties", subject)
	default:
		if why := setting.WhyNotInForce(SourceOf(typ, name), key, value); why != "" {
			p.warn("dynamic settings are kept but have no effect in barnabas", "", subject+" ("+why+")")
		}
	}
}

// SourceOf returns the level of the dynamic configuration of a topic or broker entity.
func SourceOf(typ, name string) setting.Source {
	switch {
	case typ == "topics":
		return setting.FromTopic
	case name == state.AllBrokers:
		return setting.FromCluster
	}
	return setting.FromBroker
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
