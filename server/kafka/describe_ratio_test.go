package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestOnlyOwnClientsSeeAScaledLimit(t *testing.T) {
	const own, inherited = kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceStaticBrokerConfig
	published := conversion.Ratio{Kafka: 1000, Converted: 1500, Published: true}
	plain := conversion.Ratio{Kafka: 1000, Converted: 1500}
	for _, c := range []struct {
		client string
		source kmsg.ConfigSource
		ratio  conversion.Ratio
		want   string
		tagged conversion.Ratio
	}{
		{"app", own, published, " 1200", conversion.Ratio{}},
		{kafkaext.CLIID, own, published, " 1200 1500", conversion.Ratio{}},
		{kafkaext.CLIID, own, conversion.Ratio{}, " 1200", conversion.Ratio{}},
		{kafkaext.VerifierID, own, published, " 1500", published},
		{kafkaext.MirrorPrefix + "dr", inherited, published, " 1800", plain},
		{kafkaext.MirrorPrefix + "dr", own, plain, " 1800", plain},
	} {
		req := kmsg.NewPtrDescribeConfigsRequest()
		entry := described(req, "retention.bytes", kmsg.ConfigTypeLong, "", false, []synonym{{"retention.bytes", "1200", c.source}})
		entries := withRatio([]kmsg.DescribeConfigsResponseResourceConfig{entry}, c.ratio, c.client, req)
		var got string
		for _, e := range entries {
			got += " " + *e.Value
		}
		tag := kafkaext.UnscaledOf(&entries[0].UnknownTags)
		if got != c.want || (tag != nil) != c.tagged.IsValid() {
			t.Errorf("%+v: values%s, tag %+v", c, got, tag)
		}
		if tag != nil && *tag != (kafkaext.Unscaled{Limit: 1200, Ratio: c.tagged}) {
			t.Errorf("%+v: tag %+v", c, tag)
		}
		if len(withRatio(nil, c.ratio, c.client, req)) > 0 {
			t.Errorf("%+v: a request for other settings gets the limit", c)
		}
	}
}

func TestOnlyMirrorsSeeARatioThatScalesNothing(t *testing.T) {
	for _, c := range []struct {
		client string
		level  uint32
		want   bool
	}{
		{kafkaext.CLIID, state.NewGrowthLevel - 1, true},
		{kafkaext.CLIID, state.NewGrowthLevel, false},
		{kafkaext.MirrorPrefix + "dr", state.NewGrowthLevel, true},
	} {
		if got := seesRatio(c.client, c.level); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
