package mirror

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestPromotionAndFailoverRecordGrowth(t *testing.T) {
	for _, action := range []mirrorapi.Action{mirrorapi.Promote, mirrorapi.Failover} {
		for dryRun, want := range map[bool]int64{false: 440, true: 0} {
			withMirror(t, fmt.Sprint(action, " dry run ", dryRun), func(f *fixture) {
				if action == mirrorapi.Promote {
					f.startSource()
				}
				f.progress.Growth = conversion.Span{To: 10, Bytes: 440}
				f.request(action, mirrorapi.Request{QuietMs: quietPeriod.Milliseconds(), DryRun: dryRun}, "")
				f.expectWritable(!dryRun)
				if got := f.partition().Growth.From(0); got != want {
					f.t.Errorf("the growth is %d, want %d", got, want)
				}
			})
		}
	}
}

func TestOnlyGrownTopicsWithASizeLimitAreWarnedOf(t *testing.T) {
	withMirror(t, "warnings", func(f *fixture) {
		atNewestLevel := findings{}
		remainingGrowth(f.View(), []mirrorapi.Partition{{Topic: "t", Growth: conversion.Span{To: 10, Bytes: 440}, SizeLimit: 1000}}, atNewestLevel)
		if len(atNewestLevel) > 0 {
			f.t.Errorf("the growth of new records is recorded, but: %v", atNewestLevel)
		}
	})
	withMirror(t, "warnings below the level", func(f *fixture) {
		f.atLevel(state.NewGrowthLevel - 1)
		var none conversion.Ratio
		for _, c := range []struct {
			growth, limit int64
			warnings      int
			ratio         conversion.Ratio
		}{{440, 1000, 1, none}, {0, 1000, 0, none}, {440, 0, 0, none}, {440, 1000, 0, conversion.Ratio{Kafka: 1, Converted: 2}}} {
			f.do(state.RatioCommand(&state.Topic{ID: copyID, Mirror: "m"}, c.ratio, nil))
			warnings := findings{}
			remainingGrowth(f.View(), []mirrorapi.Partition{{Topic: "t", Growth: conversion.Span{To: 10, Bytes: c.growth}, SizeLimit: c.limit}, {Topic: "deleted"}}, warnings)
			if len(warnings) != c.warnings {
				f.t.Errorf("%+v: %v", c, warnings)
			}
		}
	})
}

// otherDefaults takes no topic setting for the local default.
type otherDefaults struct{ Local }

func (otherDefaults) TopicSetting(_, value string) (string, bool, error) { return value, false, nil }

func TestCopyHasTheOldMessageFormatOfItsSource(t *testing.T) {
	const key = "message.format.version"
	withMirror(t, "format", func(f *fixture) {
		f.Local = otherDefaults{}
		source := f.startSource()
		for _, c := range []struct{ format, want string }{{"1.1-IV0", ""}, {"0.8.2", "0.8.2"}, {"0.10.2-IV0", "0.8.2"}, {"1.1-IV0", "0.8.2"}} {
			describeWith(source, 0, kmsg.DescribeConfigsResponseResourceConfig{Name: key, Value: &c.format, Source: kmsg.ConfigSourceStaticBrokerConfig})
			f.sync()
			var got string
			if config, ok := f.View().Config("topics", "t"); ok {
				got, _ = config.Get(key)
			}
			if got != c.want {
				f.t.Errorf("with the source's default %s, the copy has %q, want %q", c.format, got, c.want)
			}
		}
	})
}
