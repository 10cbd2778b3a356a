package request

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// described returns the defaults of the settings that delete records, below overrides from one source.
func described(source kmsg.ConfigSource, overrides string) (all []kmsg.DescribeConfigsResponseResourceConfig) {
	for _, d := range deletingSettings {
		for _, key := range []string{d.Name, d.Broker} {
			c := kmsg.DescribeConfigsResponseResourceConfig{Name: key, Value: &d.Default, Source: kmsg.ConfigSourceDefaultConfig}
			c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
				{Name: "log.retention.hours", Value: new("168"), Source: kmsg.ConfigSourceStaticBrokerConfig},
				{Name: key, Value: c.Value, Source: c.Source},
			}
			if setting.UnitOf(key) == "" {
				c.ConfigSynonyms = c.ConfigSynonyms[1:]
			}
			if value := pairs(overrides)[key]; value != nil {
				c.Value, c.Source = value, source
			}
			all = append(all, c)
		}
	}
	return all
}

// pairs parses words of the form key=value. A key alone is removed.
func pairs(text string) map[string]*string {
	all := map[string]*string{}
	for word := range strings.FieldsSeq(text) {
		all[word] = nil
		if key, value, ok := strings.Cut(word, "="); ok {
			delete(all, word)
			all[key] = &value
		}
	}
	return all
}

func TestLossesOfAConfigChange(t *testing.T) {
	const topic, broker, cluster = kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig
	for _, c := range []struct {
		source                  kmsg.ConfigSource
		overrides, change, want string // want is empty if nothing is lost
	}{
		{topic, "", "retention.ms=7", "records older than 7 milliseconds"},
		{topic, "", "retention.ms=0", "older than 0 milliseconds"},
		{topic, "", "retention.ms=604800000", ""},
		{topic, "", "retention.ms=-1", ""},
		{topic, "", "retention.ms=soon", ""},
		{topic, "retention.ms=-1", "retention.ms=2592000000", "older than 30 days"},
		{topic, "retention.ms=-1", "retention.ms", "older than 7 days"},
		{topic, "retention.ms=1000", "retention.ms", ""},
		{topic, "cleanup.policy=compact", "retention.ms=7", ""},
		{topic, "cleanup.policy=compact", "cleanup.policy=compact,delete", "older than 7 days"},
		{topic, "cleanup.policy=compact", "cleanup.policy", "older than 7 days"},
		{topic, "cleanup.policy=compact retention.ms=-1", "cleanup.policy=delete", ""},
		{topic, "", "retention.bytes=1500", "exceeds about 1.5 KiB"},
		{topic, "retention.bytes=1500", "retention.bytes=-5", ""},
		{topic, "", "cleanup.policy=compact", "latest record of each key"},
		{topic, "cleanup.policy=compact,delete", "cleanup.policy=compact", ""},
		{topic, "cleanup.policy=compact min.compaction.lag.ms=60000", "min.compaction.lag.ms=1000", "superseded records after 1 second"},
		{topic, "cleanup.policy=compact", "delete.retention.ms=1", "tombstones after 1 millisecond"},
		{topic, "", "delete.retention.ms=1", ""},
		{topic, "remote.storage.enable=true", "remote.storage.enable=false", "only in object storage"},
		{topic, "remote.storage.enable=true", "local.retention.ms=1", ""},
		{broker, "log.cleanup.policy=compact", "log.retention.ms=7", "in each topic that uses this default, records older"},
		{cluster, "log.cleanup.policy=compact log.retention.ms=-1", "log.cleanup.policy=delete", "beyond the topic's retention"},
		{cluster, "log.retention.ms=-1", "log.retention.ms", "older than 7 days"},
	} {
		change := ConfigChange{Source: c.source, Values: pairs(c.change), Current: described(c.source, c.overrides)}
		got := strings.Join(change.Losses(), "; ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s after %q: %q, want %q", c.change, c.overrides, got, c.want)
		}
		if got != "" && !change.MayDeleteRecords() {
			t.Errorf("%s is said to be harmless", c.change)
		}
	}
	if unknown := (ConfigChange{Source: topic, Values: pairs("retention.ms=7")}); len(unknown.Losses()) != 1 {
		t.Errorf("without the present values: %q", unknown.Losses())
	}
	// One broker's override says nothing about the others.
	forAll := ConfigChange{Source: cluster, Values: pairs("log.retention.ms=5000"), Current: described(broker, "log.retention.ms=1000")}
	if len(forAll.Losses()) != 1 {
		t.Errorf("below a broker's override: %q", forAll.Losses())
	}
}

func TestUnitsOfConfigValues(t *testing.T) {
	for _, c := range []struct{ key, entered, want string }{
		{"retention.ms", "7d", "604800000 (7 days)"},
		{"retention.ms", "7", "7 (7 milliseconds)"},
		{"retention.ms", "90m", "5400000 (about 1.5 hours)"},
		{"retention.ms", "500us", "500us"},
		{"retention.ms", "a week", "a week"},
		{"log.retention.ms", "-1", "-1 (no limit)"},
		{"local.retention.ms", "-2", "-2"},
		{"flush.ms", "9223372036854775807", "9223372036854775807 (no limit)"},
		{"retention.bytes", "1GiB", "1073741824 (1 GiB)"},
		{"min.insync.replicas", "2", "2"},
		{"compression.type", "7d", "7d"},
	} {
		if got := WithUnit(c.key, ParseConfigValue(c.key, c.entered)); got != c.want {
			t.Errorf("%s=%s: %q, want %q", c.key, c.entered, got, c.want)
		}
	}
	for setting, isMistake := range map[string]bool{
		"retention.ms=7": true, "log.retention.ms=365": true, "retention.ms=1000": false, "retention.ms=0": false, "retention.ms=x": false, "flush.ms=7": false,
	} {
		key, value, _ := strings.Cut(setting, "=")
		if got := UnitMistake(key, value); (got != "") != isMistake {
			t.Errorf("%s: %q", setting, got)
		}
	}
}
