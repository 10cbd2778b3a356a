package zkmeta

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/kafkarelease"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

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
	listenerLimit := hasPrefix("listener.name.") && strings.HasSuffix(key, "."+setting.MaxConnections.Name)
	switch subject := SettingName(typ, name, key); {
	case typ == "topics" && (key == setting.RemoteStorageEnable.Name || key == "confluent.tier.enable") && strings.EqualFold(value, "true"):
		p.Block("topics use tiered storage, whose remote segments barnabas cannot import", "copy their records to topics without it, then leave them out with --exclude-topic", name)
	case typ != "topics" && typ != "brokers":
	case typ == "brokers" && !isDynamic && !listenerLimit && (state.SecretSetting(key) || hasPrefix("listener", "advertised.", "ssl.", "sasl.", "principal.")):
		p.Block("barnabas reads listener and security settings only from server.properties, but these are dynamic",
			"put them in server.properties, then remove them with kafka-configs.sh --delete-config", subject)
	case typ == "brokers" && !isDynamic:
		p.Warn("dynamic broker settings have no effect in barnabas", "put those that you need in server.properties", subject)
	default:
		if why := setting.WhyNotInForce(SourceOf(typ, name), key, value); why != "" {
			p.Warn("dynamic settings are kept but have no effect in barnabas", "", subject+" ("+why+")")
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

// SettingName names a dynamic setting in a finding.
func SettingName(typ, name, key string) string {
	return key + " of " + strings.TrimSuffix(typ, "s") + " " + name
}

// IntProperty reads an integer from server.properties.
func IntProperty(properties map[string]string, key string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(properties[key]), 10, 64); err == nil {
		return n
	}
	return otherwise
}

// TopicKeyOf returns the topic setting whose default a broker setting is, or "".
func TopicKeyOf(brokerKey string) string {
	for key := range kafkarelease.TopicKeys {
		if state.BrokerSetting(key) == brokerKey {
			return key
		}
	}
	return ""
}
