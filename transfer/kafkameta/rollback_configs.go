package kafkameta

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file plans the znodes of the dynamic settings, from the values that rollback_settings.go has decided on.
// The planner's view is barnabas's final metadata, and its Source is the cluster as Kafka had it.

// planConfigs plans the settings of all entities other than topics.
func (p *planner) planConfigs() {
	p.checkOverrides()
	entities := slices.DeleteFunc(p.Overrides.entities(), func(e entity) bool { return e.typ == "topics" })
	for typ := range entityTypes {
		p.view.Configs(typ, func(c *state.Config) bool {
			entities = append(entities, entity{typ, c.Name})
			return true
		})
	}
	slices.SortFunc(entities, func(a, b entity) int { return strings.Compare(a.name, b.name) })
	for _, e := range entities {
		values := p.supported(e)
		name, isReadable := p.nameInKafka(e)
		target := entity{e.typ, name}
		switch {
		case !isReadable:
			for key := range values {
				p.report(e, key, leaveOut("Kafka would not start with the name that they are stored under"), p.isOverridden(e, key))
			}
		case len(p.configs[target]) == 0: // an address can have two spellings
			p.configs[target] = values
		}
	}
	p.reconcileBrokers()
	for e, values := range p.configs {
		if len(values) > 0 || p.Source.Config(e.typ, e.name) != nil {
			p.putJSON(configPath(e.typ, e.name), configDoc{1, values})
		}
	}
}

// nameInKafka returns the name of an entity's znode, unless Kafka could not parse it. Unlike barnabas, Kafka does not
// URL-decode an IP address.
func (p *planner) nameInKafka(e entity) (name string, isReadable bool) {
	if e.name == state.AllBrokers || p.Source.Config(e.typ, e.name) != nil {
		return e.name, true
	}
	decoded, err := url.QueryUnescape(e.name)
	switch e.typ {
	case "brokers":
		return e.name, isBrokerName(e.name)
	case state.IPConfigs:
		ip, err := netip.ParseAddr(decoded)
		return ip.WithZone("").String(), err == nil
	}
	return e.name, err == nil
}

// topicConfig expresses a topic's settings so that the release deletes no record earlier than
// barnabas would.
func (p *planner) topicConfig(topic string) map[string]string {
	values := p.supported(topicEntity(topic))
	if Internal(topic) {
		return values
	}
	p.addClusterDefaults(values)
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
// setting itself, and in format v2, where they keep their growth, a higher one. values are the settings of
// the topic in Kafka.
func (p *planner) planSizeLimit(topic string, f kafkalog.Format, values map[string]string) {
	t, exists := p.view.Topic(topic)
	if !exists {
		return
	}
	key := setting.RetentionBytes.Name
	// ScaledLimit is a raised retention.bytes that an adoption up to version 0.10.0 stored as the topic's own
	// setting.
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
			p.addClusterDefaults(values)
			p.replaceNegativeLimits(values)
		}
	}
}

// allowForGrowth adds a topic's growth to its limit, because Kafka counts all bytes of converted records. A ratio
// may allow for more, since the growth of some records is not recorded.
func (p *planner) allowForGrowth(t *state.Topic, values map[string]string) {
	key := setting.RetentionBytes
	own, hasOwn := values[key.Name]
	limit := numberOr(cmp.Or(own, p.defaultInKafka(topicEntity(t.Name), key)), key)
	if limit <= 0 {
		return
	}
	var growth int64
	p.view.Partitions(t.Name, func(n int32, row *state.Partition) bool {
		growth = max(growth, row.Growth.From(p.Leaders[partitionName(t.Name, n)].Start))
		return true
	})
	raised := max(limit+min(growth, math.MaxInt64-limit), t.Ratio.Scale(limit, hasOwn))
	if raised > limit {
		values[key.Name] = strconv.FormatInt(raised, 10)
		p.warn("retention.bytes is raised, because the records stay in message format 2, where they take more space",
			"the new value is the topic's own setting: adopt it in your configuration management", fmt.Sprintf("%s (to %d)", t.Name, raised))
	}
}

// addClusterDefaults adds to a topic's settings the cluster-wide defaults that Kafka does not take as such.
func (p *planner) addClusterDefaults(values map[string]string) {
	for brokerKey := range p.wantedValues(allBrokers) {
		v := p.decide(allBrokers, brokerKey)
		// copied means that Kafka ignores the value as a cluster-wide default, but honours it on a topic.
		if v.outcome != copied {
			continue
		}
		key := topicKeyOf(brokerKey)
		if _, hasOwn := values[key]; !hasOwn {
			values[key] = v.value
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
