package kafkameta

import (
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

func TestRetentionFollowsTheCleanupPolicyAndTheMessageFormat(t *testing.T) {
	static := kafkalog.Retention{Ms: 5, Bytes: 6, SegmentBytes: 7}
	none := kafkalog.Retention{Ms: -1, Bytes: -1}
	for _, c := range []struct {
		topic, config string
		want          kafkalog.Retention
	}{
		{"events", `"cleanup.policy":"compact"`, none},
		{"events", `"cleanup.policy":"compact,delete"`, static},
		{OffsetsTopic, `"cleanup.policy":"delete"`, none},
		{"events", `"message.format.version":"0.10.0-IV1"`, kafkalog.Retention{Ms: 5, Bytes: 6, SegmentBytes: 7, ByFile: true}},
		{"events", `"segment.bytes":"800"`, kafkalog.Retention{Ms: 5, Bytes: 6, SegmentBytes: 800}},
		{"events", `"message.format.version":"0.10.1-IV0"`, static},
	} {
		cluster := sourceInput(t, sourceTree(znodes{"/kafka/config/topics/" + c.topic: `{"version":1,"config":{` + c.config + `}}`})).Cluster
		equal(t, c.topic+" with "+c.config, cluster.Retention(c.topic, 0, "1.1.1", nil, static), c.want)
	}
}

func TestImpliedFormatDoesNotReplaceTheClustersDefaults(t *testing.T) {
	in := sourceInput(t, sourceTree(znodes{"/kafka/config/brokers/<default>": `{"version":1,"config":{"log.message.format.version":"0.9.0","log.retention.ms":"5"}}`}))
	in.Release = "0.9.0.1"
	defaults, _ := adopt(t, in).View().Config("brokers", state.AllBrokers)
	equal(t, "defaults", defaults.Entries, []state.KV{{Name: formatKey, Value: "0.9.0"}, {Name: "log.retention.ms", Value: "5"}})
}

func TestSessionTimeoutIsInheritedOnlyIfItIsKeptAndUnset(t *testing.T) {
	type settings = map[string]string
	kept := settings{SessionTimeoutKey: "30000"}
	for name, c := range map[string]struct{ kept, own, want settings }{
		"kept":     {kept, nil, kept},
		"set":      {kept, settings{SessionTimeoutKey: "9000"}, settings{}},
		"not kept": {nil, nil, settings{}},
	} {
		equal(t, name, kafkadefaults.Inherit(c.kept, c.own), c.want)
	}
}
