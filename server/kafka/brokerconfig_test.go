package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Topic defaults can be changed dynamically. A per-broker value overrides the cluster-wide one, and
// deleting a value restores the next in order of precedence.
func TestDynamicBrokerConfigs(t *testing.T) {
	f := startReal(t, nil)
	c := f.dial(t)
	createTopic(c, 5, "t", 1, 1, nil)
	waitFor(t, func() bool { return leads(c, "t", 0) })
	set := func(broker, name, value string) int16 {
		t.Helper()
		op := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
		if value == "" {
			op.Op, op.Value = kmsg.IncrementalAlterConfigOpDelete, nil
		}
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{op}}}
		return roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
	}
	describe := func(typ kmsg.ConfigResourceType, of, name string) string {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Version = 4
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: typ, ResourceName: of, ConfigNames: []string{name}}}
		got := roundTrip[*kmsg.DescribeConfigsResponse](c, req).Resources[0].Configs
		if len(got) == 0 {
			return "-"
		}
		return *got[0].Value + " " + got[0].Source.String()
	}
	for _, rate := range []string{"leader.replication.throttled.rate", "follower.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"} {
		for _, s := range []struct{ value, shown string }{{"1000", "1000 DYNAMIC_BROKER_CONFIG"}, {"", "-"}} {
			code := set("1", rate, s.value)
			if got := describe(kmsg.ConfigResourceTypeBroker, "1", rate); code != 0 || got != s.shown {
				t.Errorf("%s=%s: error %d, described as %s", rate, s.value, code, got)
			}
		}
	}
	large := func(want int16) {
		t.Helper()
		waitFor(t, func() bool {
			return produceResult(c, produceOne(8, -1, "t", 0, batch(t, strings.Repeat("x", 2000)))).ErrorCode == want
		})
	}
	large(0)
	for _, s := range []struct {
		broker, value, shown string
		code                 int16
	}{
		{"", "1000", "1000 DYNAMIC_DEFAULT_BROKER_CONFIG", 10},
		{"1", "5000", "5000 DYNAMIC_BROKER_CONFIG", 0},
		{"1", "", "1000 DYNAMIC_DEFAULT_BROKER_CONFIG", 10},
		{"", "", "1048588 DEFAULT_CONFIG", 0},
	} {
		if code := set(s.broker, "message.max.bytes", s.value); code != 0 {
			t.Fatalf("broker %q, %q: error %d", s.broker, s.value, code)
		}
		if got := describe(kmsg.ConfigResourceTypeTopic, "t", "max.message.bytes"); got != s.shown {
			t.Errorf("broker %q, %q: the topic has %s, want %s", s.broker, s.value, got, s.shown)
		}
		large(s.code)
	}
	if set("", "log.retention.ms", "77") != 0 || describe(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms") != "77 DYNAMIC_DEFAULT_BROKER_CONFIG" ||
		describe(kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms") != "77 DYNAMIC_DEFAULT_BROKER_CONFIG" {
		t.Errorf("all: %s, broker 1: %s", describe(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms"), describe(kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms"))
	}
	for name, code := range map[string]int16{"log.dirs": 42, "no.such.thing": 42, "log.retention.bytes": 42,
		"listeners": 42, "advertised.listeners": 42, "ssl.key.password": 42, "listener.name.plaintext.ssl.keystore.location": 42, "sasl.jaas.config": 42} {
		if got := set("1", name, "word"); got != code {
			t.Errorf("%s: error %d, want %d", name, got, code)
		}
	}
	for _, name := range []string{"max.connections", "max.connections.per.ip"} { // so low a limit would lock out admin tools
		for _, few := range []string{"0", "1", "4"} {
			if got := set("", name, few); got != 42 {
				t.Errorf("%s=%s: error %d, want 42", name, few, got)
			}
		}
	}
	if set("1", "num.io.threads", "16") != 0 || describe(kmsg.ConfigResourceTypeBroker, "1", "num.io.threads") != "16 DYNAMIC_BROKER_CONFIG" {
		t.Errorf("a setting without effect is not kept: %s", describe(kmsg.ConfigResourceTypeBroker, "1", "num.io.threads"))
	}
	if got := describe(kmsg.ConfigResourceTypeBroker, "1", "default.replication.factor"); got != "1 DEFAULT_CONFIG" {
		t.Errorf("default.replication.factor is %s", got)
	}
	for _, name := range []string{"01", "+1"} {
		if got := set(name, "log.retention.ms", "1"); got != 42 {
			t.Errorf("broker %q: error %d, want 42", name, got)
		}
	}
	if got := set("9", "log.retention.ms", "1"); got != 42 {
		t.Errorf("unregistered broker: error %d", got)
	}
}

// Earlier builds kept the passwords that old tools wrote to /config/brokers.
func TestDescribeConfigsHidesBrokerPasswords(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: "1", ZnodeVersion: -1,
		Entries: []*statepb.ConfigEntry{{Name: "ssl.key.password", Value: "hidden"}, {Name: "ssl.keystore.location", Value: "shown"}}}}})
	req := &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}}}
	if got := string(roundTrip[*kmsg.DescribeConfigsResponse](f.dial(t), req).AppendTo(nil)); strings.Contains(got, "hidden") || !strings.Contains(got, "shown") {
		t.Errorf("%q", got)
	}
}

// A cluster-wide setting is refused for one broker, which would ignore it.
func TestBrokerSettingScope(t *testing.T) {
	for _, c := range []struct{ entity, key, refusal string }{
		{"1", "barnabas.retention.paused", "cluster-wide"},
		{state.AllBrokers, "barnabas.retention.paused", ""},
		{state.AllBrokers, "max.metadata.bytes", ""},
		{"1", "max.metadata.bytes", "cluster-wide"},
		{"1", "max.producer.state.bytes", ""},
		{"1", "unknown.key", ""},
	} {
		code, message := checkBrokerScope(c.entity, []*statepb.ConfigEntry{{Name: c.key}}).codeAndMessage()
		if refused := code != 0; refused != (c.refusal != "") {
			t.Errorf("%+v: error %d", c, code)
		} else if refused && !strings.Contains(*message, c.refusal) {
			t.Errorf("%+v: %s", c, *message)
		}
	}
}

// leads reports whether the broker serves a partition as its leader.
func leads(c *client, topic string, n int32) bool {
	req := offsetByTime(7, partition.TimestampLatest)
	req.Topics[0].Topic, req.Topics[0].Partitions[0].Partition = topic, n
	return roundTrip[*kmsg.ListOffsetsResponse](c, req).Topics[0].Partitions[0].ErrorCode == 0
}
