package kafkameta

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file plans the dynamic settings that a rollback writes to ZooKeeper. An old Kafka may refuse to start
// with a setting that it does not know, so each is checked against the release, and reported if left out.
// The planner's view is barnabas's final metadata, and its Source is the cluster as Kafka had it.

// never is the minimum release of features that no ZooKeeper-based Kafka supports.
const never Release = "4.0"

// entityTypes and quotaKeys have the first release that knows each name.
var (
	entityTypes = map[string]Release{"clients": "0.9", "brokers": "0.10.1", "users": "0.10.1", state.UserClientConfigs: "0.10.1", state.IPConfigs: "2.8",
		state.GroupConfigs: never, state.ClientMetrics: never}
	quotaKeys = byRelease(map[Release]string{"0.9": "producer_byte_rate consumer_byte_rate", "0.10.2": "SCRAM-SHA-256 SCRAM-SHA-512",
		"0.11": "request_percentage", "2.7": "controller_mutation_rate", "2.8": "connection_creation_rate"})
)

// firstRelease is the first one that accepts a dynamic setting.
func firstRelease(typ, name, key, value string) Release {
	isMessageFormat := key == setting.MessageFormatVersion.Name || key == formatKey
	switch {
	case key == setting.CompressionType.Name && value == "zstd":
		return "2.1"
	case isMessageFormat && configuredRelease(value) == "": // Kafka would not start
		return never
	case typ == "topics":
		return cmp.Or(topicKeys[key], never)
	case typ != "brokers":
		return cmp.Or(quotaKeys[key], never)
	case strings.HasPrefix(key, "barnabas."):
		return never
	case strings.HasSuffix(key, ".throttled.rate") && name != state.AllBrokers:
		return "0.10.1"
	case Release("1.1").Before(topicKeys[topicKeyOf(key)]):
		return topicKeys[topicKeyOf(key)]
	}
	return "1.1"
}

// supported returns the settings of an entity that the release accepts or had before, and reports
// the others.
func (p *planner) supported(typ, name string) map[string]string {
	values := map[string]string{}
	c, ok := p.view.Config(typ, name)
	if !ok {
		return values
	}
	for _, kv := range c.Entries {
		old, had := p.Source.Config(typ, name)[kv.Name]
		switch {
		case had && old == kv.Value: // Kafka has run with it
			values[kv.Name] = kv.Value
		case p.accepts(typ, name, kv.Name, kv.Value):
			values[kv.Name] = kv.Value
		case p.implied(kv.Name, kv.Value): // the release behaves that way without it
		default:
			p.cannotHold("settings", settingName(typ, name, kv.Name))
		}
	}
	return values
}

// accepts reports whether the release knows both the type of entity and the setting.
func (p *planner) accepts(typ, name, key, value string) bool {
	return !p.Release.Before(entityTypes[typ]) && !p.Release.Before(firstRelease(typ, name, key, value))
}

// implied reports whether a setting only describes how the release behaves.
func (p *planner) implied(key, value string) bool {
	if key == setting.LegacySides.Name || key == setting.ClusterLegacySides.Name {
		return value == setting.SidesSeparate
	}
	return key == formatKey && value == impliedFormat(p.Release, p.Properties)
}

func (p *planner) planConfigs() {
	for typ := range entityTypes {
		p.view.Configs(typ, func(c *state.Config) bool {
			values := p.supported(typ, c.Name)
			if len(values) > 0 || p.Source.Config(typ, c.Name) != nil {
				p.putJSON(configPath(typ, c.Name), configDoc{1, values})
			}
			return true
		})
	}
}

// topicConfig expresses a topic's settings so that the release deletes no record earlier than
// barnabas would.
func (p *planner) topicConfig(topic string) map[string]string {
	if Internal(topic) {
		return p.internalConfig(topic)
	}
	values := p.supported("topics", topic)
	if p.Release.Before("1.1") { // there are no dynamic broker defaults
		p.addClusterDefaults(topic, values)
	}
	switch policy, set := values[setting.CleanupPolicy.Name]; {
	case set && policy == "": // it keeps every record, which Kafka expresses as unlimited retention
		values[setting.CleanupPolicy.Name] = "delete"
		values[setting.RetentionMs.Name] = "-1"
		values[setting.RetentionBytes.Name] = "-1"
	case strings.Contains(policy, ",") && p.Release.Before("0.10.1"):
		values[setting.CleanupPolicy.Name] = "compact"
		p.cannotHold("settings", settingName("topics", topic, "delete in cleanup.policy"))
	}
	p.replaceNegativeLimits(values)
	return values
}

func (p *planner) replaceNegativeLimits(values map[string]string) {
	for _, key := range []string{setting.RetentionMs.Name, setting.RetentionBytes.Name} {
		if values[key] == "-1" && p.Release.Before("0.9") { // it rejects negative values
			values[key] = unlimited
		}
	}
}

// planSizeLimit gives Kafka a retention.bytes that holds the same records. In an old format that is the
// unscaled limit, and in format v2, where they keep their growth, the scaled one. values are the settings of
// the topic in Kafka.
func (p *planner) planSizeLimit(topic string, f kafkalog.Format, values map[string]string) {
	t, exists := p.view.Topic(topic)
	if !exists {
		return
	}
	key := setting.RetentionBytes.Name
	stillScaled := t.ScaledLimit > 0 && number(values, key, -1) == t.ScaledLimit
	switch {
	case f.Magic >= 2:
		p.allowForGrowth(t, values)
	case stillScaled:
		delete(values, key)
		if own, had := p.Source.Config("topics", topic)[key]; had {
			values[key] = own
		}
		if p.Release.Before("1.1") { // the scaled limit has hidden a cluster-wide default
			p.addClusterDefaults(topic, values)
			p.replaceNegativeLimits(values)
		}
	}
}

// allowForGrowth writes a topic's ratio into its limit, because Kafka counts all bytes of converted records.
// It reports the growth that the ratio does not cover.
func (p *planner) allowForGrowth(t *state.Topic, values map[string]string) {
	key := setting.RetentionBytes
	own, hasOwn := values[key.Name]
	dynamic, _ := p.view.BrokerSettings(id.NoBroker).Get(key.Broker)
	limit := number(map[string]string{key.Name: cmp.Or(own, dynamic, p.Properties[key.Broker])}, key.Name, -1)
	scaled := t.Ratio.Scale(limit, hasOwn)
	if scaled > limit {
		values[key.Name] = strconv.FormatInt(scaled, 10)
		p.warn("retention.bytes is raised, because the records stay in message format 2, where they take more space",
			"the new value is the topic's own setting: adopt it in your configuration management", fmt.Sprintf("%s (to %d)", t.Name, scaled))
	}
	var growth int64
	p.view.Partitions(t.Name, func(n int32, row *state.Partition) bool {
		growth = max(growth, row.Growth.From(p.Leaders[partitionName(t.Name, n)].Start))
		return true
	})
	if uncovered := growth - (scaled - limit); uncovered > 0 && limit > 0 {
		p.warn("Kafka counts converted records at their size in message format 2, so it may delete them early",
			"raise retention.bytes by that much before you start Kafka", fmt.Sprintf("%s (by %d bytes)", t.Name, uncovered))
	}
}

// addClusterDefaults copies the cluster-wide dynamic defaults into the settings of a topic.
func (p *planner) addClusterDefaults(topic string, values map[string]string) {
	for key := range topicKeys {
		brokerKey := state.BrokerSetting(key)
		value, hasDefault := p.view.BrokerSettings(id.NoBroker).Get(brokerKey)
		_, overridden := values[key]
		switch {
		case !hasDefault || overridden:
		case p.implied(brokerKey, value): // the release behaves that way without it
		case p.Release.Before(firstRelease("topics", topic, key, value)): // planConfigs reports it
		default:
			values[key] = value
			p.warn("cluster-wide defaults become settings of each existing topic",
				"put them in server.properties for new topics", brokerKey)
		}
	}
}

func (p *planner) internalConfig(topic string) map[string]string {
	if values := p.Source.Config("topics", topic); values != nil {
		return maps.Clone(values)
	}
	values := map[string]string{setting.CleanupPolicy.Name: "compact", setting.SegmentBytes.Name: "104857600"}
	if topic == TransactionsTopic {
		t, _ := findTopic(p.Topics, topic)
		values[setting.MinInSyncReplicas.Name] = strconv.Itoa(min(int(number(p.Properties, "transaction.state.log.min.isr", 2)), len(t.Partitions[0].Replicas)))
		values[setting.UncleanLeaderElectionEnable.Name] = "false"
	}
	return values
}
