package migrate

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func describedAs(source kmsg.ConfigSource, settings map[string]string) (configs []kmsg.DescribeConfigsResponseResourceConfig) {
	for name, value := range settings {
		configs = append(configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: source})
	}
	return configs
}

func TestVerifyOfTopicSettings(t *testing.T) {
	for name, c := range map[string]struct{ kafka, initial, served, difference, note string }{
		"defaults":     {},
		"new override": {served: "segment.ms=1", difference: "segment.ms: unset at the source"},

		"raised limit":     {kafka: "retention.bytes=10", initial: "retention.bytes=20", served: "retention.bytes=20", note: "from 10 to 20"},
		"restored limit":   {kafka: "retention.bytes=10", initial: "retention.bytes=20", served: "retention.bytes=10"},
		"lowered limit":    {kafka: "retention.bytes=10", initial: "retention.bytes=5", served: "retention.bytes=5", difference: "10 at the source and 5"},
		"introduced limit": {initial: "retention.bytes=5", served: "retention.bytes=5", difference: "-1 at the source and 5"},

		"unknown key":              {kafka: "plugin=1", initial: "plugin=1", note: "is not in force"},
		"unknown key, but served":  {kafka: "plugin=1", initial: "plugin=1", served: "plugin=1"},
		"unknown key, not adopted": {kafka: "plugin=1", difference: "plugin: 1 at the source and unset"},
		"empty value, not adopted": {kafka: "plugin=", served: "plugin=1", difference: "and 1 in the copy"},
		"known key, not served":    {kafka: "segment.ms=60000", initial: "segment.ms=60000", difference: "60000 at the source"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			v.kafka.Configs["topics/a"] = settingsOf(c.kafka)
			startFrom(v, func(im *state.Importer) { noError(t, im.AddConfig("topics", "a", settingsOf(c.initial))) })
			own := settingsOf(c.served)
			inherited := settingsOf("cleanup.policy=delete retention.bytes=-1 retention.ms=604800000 segment.ms=604800000")
			maps.DeleteFunc(inherited, func(name, _ string) bool { return hasKey(own, name) })
			configs := append(describedAs(kmsg.ConfigSourceDynamicTopicConfig, own), describedAs(kmsg.ConfigSourceDefaultConfig, inherited)...)
			respondWith(serveTopics(t, v, "a"), &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{ResourceName: "a", Configs: configs}}})
			v.compareTopicSettings(t.Context())
			expectFindings(t, v.report.Differences, c.difference)
			expectFindings(t, v.report.Notes, c.note)
		})
	}
}

func TestVerifyOfBrokerSettings(t *testing.T) {
	const format = "log.message.format.version="
	for name, c := range map[string]struct {
		entity                 string
		kafka, initial, served string
		source                 kmsg.ConfigSource
		hidden                 bool
		difference             string
	}{
		"of this broker": {entity: "0", kafka: "a=1", served: "a=1", source: kmsg.ConfigSourceDynamicBrokerConfig},
		"inherited":      {entity: "0", served: "a=1", source: kmsg.ConfigSourceDynamicDefaultBrokerConfig},
		"of all brokers": {entity: state.AllBrokers, kafka: "a=1", served: "a=1"},
		"hidden value":   {entity: state.AllBrokers, served: "a=1", hidden: true},

		"format of the adoption": {entity: state.AllBrokers, initial: format + "0.9.0", served: format + "0.9.0"},
		"format of Kafka":        {entity: state.AllBrokers, kafka: format + "0.9.0", initial: format + "0.9.0", served: format + "0.9.0"},
		"format changed since":   {entity: state.AllBrokers, initial: format + "0.9.0", served: format + "1.0", difference: "unset at the source"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			v.record.Node = 0 // as in the fake cluster
			v.record.Takeover.JVM.File = "server.properties"
			v.kafka.Configs["brokers/"+c.entity] = settingsOf(c.kafka)
			v.kafka.Configs["topics/a"] = settingsOf("segment.ms=1") // compareTopicSettings covers it
			startFrom(v, func(im *state.Importer) { noError(t, im.AddConfig("brokers", c.entity, settingsOf(c.initial))) })
			described := kmsg.DescribeConfigsResponseResource{ResourceName: c.entity, Configs: describedAs(c.source, settingsOf(c.served))}
			if c.entity == state.AllBrokers {
				described.ResourceName = ""
			}
			if c.hidden {
				described.Configs[0].Value = nil
			}
			respondWith(serveTopics(t, v, "a"), &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{described}})
			v.compareOtherSettings(t.Context())
			expectFindings(t, v.report.Differences, c.difference)
			expectFindings(t, v.report.Notes)
		})
	}
}

func TestVerifyAcceptsUnenforcedACLsOnlyIfKafkaHadNoAuthorizer(t *testing.T) {
	acls := map[acl.Pattern][]acl.Entry{{Type: kmsg.ACLResourceTypeTopic, Name: "a"}: {{Principal: "User:alice"}}}
	for name, c := range map[string]struct {
		acls                         map[acl.Pattern][]acl.Entry
		authorizer, difference, note string
	}{
		"no ACLs":       {},
		"no authorizer": {acls: acls, note: "neither enforced nor compared"},
		"authorizer":    {acls: acls, authorizer: "kafka.security.auth.SimpleAclAuthorizer", difference: "missing from the copy"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			v.kafka.ACLs = c.acls
			v.ranWith = map[string]string{"authorizer.class.name": c.authorizer}
			respondWith(serveTopics(t, v, "a"), &kmsg.DescribeACLsResponse{ErrorCode: kerr.SecurityDisabled.Code})
			v.compareACLs(t.Context())
			expectFindings(t, v.report.Differences, c.difference)
			expectFindings(t, v.report.Notes, c.note)
		})
	}
}

// In each case, the node describes another value than the one that it should have taken over.
func TestVerifyComparesOnlyTakenOverSettingsThatTheNodeReveals(t *testing.T) {
	const static = kmsg.ConfigSourceStaticBrokerConfig
	given := config.Setting{Name: "a", Given: true}
	for name, c := range map[string]struct {
		setting           config.Setting
		source            kmsg.ConfigSource
		ofZooKeeper, hide bool
		differs           bool
	}{
		"of Kafka":            {setting: given, source: static, differs: true},
		"of ZooKeeper":        {setting: given, source: static, ofZooKeeper: true, differs: true},
		"changed dynamically": {setting: given, source: kmsg.ConfigSourceDynamicBrokerConfig},
		"hidden by the node":  {setting: given, source: static, hide: true},
		"password":            {setting: config.Setting{Name: "a", Given: true, Sensitive: true}, source: static},
		"derived":             {setting: config.Setting{Name: "a"}, source: static},
		"directories":         {setting: config.Setting{Name: "log.dirs", Given: true}, source: static},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			c.setting.Value = "1"
			v.Config.Settings = []config.Setting{c.setting}
			takenOver := map[string]string{c.setting.Name: c.setting.Value}
			if c.ofZooKeeper {
				v.record.ZooKeeperPort.Settings = takenOver
			} else {
				v.record.Takeover.JVM.Overrides = takenOver
			}
			v.compareTakeover([]kmsg.DescribeConfigsResponseResourceConfig{{Name: c.setting.Name, Value: new("2"), Source: c.source, IsSensitive: c.hide}})
			expectEqual(t, v.report.Err() != nil, c.differs)
		})
	}
}
