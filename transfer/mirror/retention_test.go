package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// limitedDefaults is a cluster whose default for the named settings is a limit.
type limitedDefaults struct {
	Local
	names string
}

func (l limitedDefaults) TopicSetting(name, value string) (string, bool, error) {
	return value, value != unlimited || !strings.Contains(l.names, name), nil
}

func withoutDescribeConfigs() kfake.Opt {
	versions := kversion.Tip()
	versions.SetMaxKeyVersion(kmsg.DescribeConfigs.Int16(), -1)
	return kfake.MaxVersions(versions)
}

func (f *fixture) settings() string {
	config, ok := f.View().Config("topics", "t")
	if !ok {
		return "[]"
	}
	return fmt.Sprint(config.Entries)
}

// atLevel replaces the cluster by one with the same mirror and topic at a feature level.
func (f *fixture) atLevel(level uint32) {
	m := f.mirror()
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{
		{Version: state.CommandVersion, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "copy", Level: level}}},
		{Version: state.CommandVersion, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: level}}},
	}})
	if err != nil {
		f.t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, entry)
	f.metadata = s.View().Rehearse()
	f.View = f.metadata.View
	f.do((&state.Mirror{Name: m.Name, MirrorSettings: m.MirrorSettings}).Put())
	topic := &pb.CreateTopic{Name: "t", TopicId: copyID[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}
	f.do(&pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: &pb.MirrorTopic{Mirror: "m", Topic: topic}}})
}

// sync runs one full round of the mirror's worker.
func (f *fixture) sync() {
	w := newWorker(&f.Config, f.mirror(), &history{}, func() {})
	l := <-w.link
	defer l.close()
	w.sync(f.t.Context(), l, f.mirror(), true)
}

func TestUnknownRetentionDeletesNothingAtAPromotion(t *testing.T) {
	const both = "retention.ms retention.bytes"
	for name, c := range map[string]struct {
		limits, own                 string
		describes, dryRun, oldLevel bool
		lifted                      string
	}{
		"time":                {limits: "retention.ms", lifted: "retention.ms"},
		"size":                {limits: "retention.bytes", lifted: "retention.bytes"},
		"below the level":     {limits: "retention.ms", oldLevel: true, lifted: "retention.ms"},
		"dry run":             {limits: "retention.ms", dryRun: true, lifted: "retention.ms"},
		"no default limit":    {},
		"a limit of its own":  {limits: "retention.ms", own: "retention.ms"},
		"the source's limits": {limits: both, describes: true},
	} {
		for _, action := range []mirrorapi.Action{mirrorapi.Promote, mirrorapi.Failover} {
			withMirror(t, fmt.Sprint(name, " ", action), func(f *fixture) {
				if c.oldLevel {
					f.atLevel(state.PromotedSettingsLevel - 1)
				}
				f.Local = limitedDefaults{names: c.limits}
				options := []kfake.Opt{withoutDescribeConfigs()}
				if c.describes {
					options = nil
				}
				source := f.startSource(options...)
				if c.own != "" {
					set := &pb.SetConfig{Type: "topics", Name: "t", Entries: []*pb.ConfigEntry{{Name: c.own, Value: "5"}}}
					f.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: set}})
				}
				f.sync()
				want := f.settings()
				if strings.Contains(want, "retention.ms -1") {
					f.t.Errorf("the limit is lifted while the topic is mirrored: %s", want)
				}
				if action == mirrorapi.Failover {
					source.Close()
					f.progress.RolledBack = true
				}
				f.request(action, mirrorapi.Request{QuietMs: quietPeriod.Milliseconds(), DryRun: c.dryRun}, "")
				f.expectWritable(!c.dryRun)
				if c.lifted != "" && !c.dryRun {
					want = "[{" + c.lifted + " -1}]"
				}
				if f.settings() != want {
					f.t.Errorf("the settings are %s, want %s", f.settings(), want)
				}
				warned := slices.ContainsFunc(f.warnings, func(w string) bool { return strings.HasPrefix(w, "t: gets "+c.lifted) })
				if warned != (c.lifted != "") {
					f.t.Errorf("the warnings are %q", f.warnings)
				}
			})
		}
	}
}

// describeWith makes the source respond to DescribeConfigs for t with an error code and entries.
func describeWith(source *kfake.Cluster, code int16, entries ...kmsg.DescribeConfigsResponseResourceConfig) {
	source.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceName: "t", ErrorCode: code, Configs: entries}}
		return resp, nil, true
	})
}

func TestLimitsThatTheSourceRefusesAreUnknown(t *testing.T) {
	withMirror(t, "refused", func(f *fixture) {
		describeWith(f.startSource(), kerr.TopicAuthorizationFailed.Code)
		f.sync()
		if f.mirror().Checkpoint == nil || hadLimitsCopied(f.mirror(), &state.Topic{Name: "t", SourceID: id.TopicID{1}}) {
			f.t.Errorf("the checkpoint is %v", f.mirror().Checkpoint)
		}
	})
}

func TestWithoutACheckpointOnlyTopicIDsShowThatLimitsWereCopied(t *testing.T) {
	for sourceID, want := range map[id.TopicID]bool{{}: false, {1}: true} {
		if got := hadLimitsCopied(&state.Mirror{}, &state.Topic{Name: "t", SourceID: sourceID}); got != want {
			t.Errorf("source ID %v: got %v", sourceID, got)
		}
	}
}

func TestCopyFollowsTheRatioOfItsSource(t *testing.T) {
	ratio := conversion.Ratio{Kafka: 1000, Converted: 1500}
	limit := func(value string) kmsg.DescribeConfigsResponseResourceConfig {
		return kmsg.DescribeConfigsResponseResourceConfig{Name: "retention.bytes", Value: &value, Source: kmsg.ConfigSourceDynamicTopicConfig}
	}
	for level, want := range map[uint32]state.SizeLimit{
		state.RatioLevel:     {Bytes: 2000, Own: true, Scaled: 3000},
		state.RatioLevel - 1: {Bytes: 3000, Own: true, Scaled: 3000},
	} {
		withMirror(t, fmt.Sprint(level), func(f *fixture) {
			f.atLevel(level)
			source := f.startSource()
			expect := func(want state.SizeLimit) {
				f.t.Helper()
				f.sync()
				v := f.View()
				if got := v.SizeLimit("t", v.TopicSources("t", 1, nil)); got != want {
					f.t.Errorf("the limit is %+v, want %+v", got, want)
				}
			}
			scaled := limit("3000")
			kafkaext.SetUnscaled(&scaled.UnknownTags, kafkaext.Unscaled{Limit: 2000, Ratio: ratio})
			describeWith(source, 0, scaled)
			expect(want)
			describeWith(source, kerr.TopicAuthorizationFailed.Code)
			expect(want)
			describeWith(source, 0, limit("3000"))
			expect(state.SizeLimit{Bytes: 3000, Own: true, Scaled: 3000})
		})
	}
}
