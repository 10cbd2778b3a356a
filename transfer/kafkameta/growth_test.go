package kafkameta

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// grownInput has the topic events, whose first ten records have grown by 440 bytes.
func grownInput(t *testing.T) Input {
	in := sourceInput(t, sourceTree(nil))
	for _, logs := range in.Logs {
		logs[0].Growth = conversion.Growth{{End: 10, Bytes: 440}}
	}
	return in
}

func TestAdoptionRecordsGrowthAndNoRatio(t *testing.T) {
	v := adopt(t, grownInput(t)).View()
	row, _ := v.Partition("events", 0)
	equal(t, "growth", row.Growth.From(0), 440)
	limit := v.SizeLimit("events", v.TopicSources("events", 1, map[string]string{"log.retention.bytes": "10000"}))
	equal(t, "limit", limit, state.SizeLimit{Bytes: 10000, Scaled: 10000})
}

// Kafka 0.10.1 and 0.10.2 have a kept message format. Tools write the value that barnabas describes into topics.
func TestKeptFormatDoesNotBlockARollback(t *testing.T) {
	for _, release := range []Release{"0.10.1", "0.10.2.2"} {
		for _, described := range []string{"", "0.10.1", "3.0-IV1"} {
			in := sourceInput(t, sourceTree(nil))
			in.Release = release
			s := adopt(t, in)
			_, isClusterWide := s.View().Config("brokers", state.AllBrokers)
			equal(t, "a cluster-wide default", isClusterWide, false)
			if described != "" {
				s.apply(`set_config{type:"topics" name:"events" entries{name:"message.format.version" value:"` + described + `"}}`)
			}
			equal(t, "findings with "+described, mentions(s.plan(in.Cluster, release).Findings, "message.format.version"), false)
		}
	}
}

func TestRollbackRestoresKafkasSizeLimit(t *testing.T) {
	const (
		changed   = `set_config{type:"topics" name:"events" entries{name:"retention.bytes" value:"2000"}}`
		unlimits  = `set_config{type:"brokers" name:"<default>" entries{name:"log.retention.bytes" value:"-1"}}`
		oldFormat = `set_config{type:"topics" name:"events" entries{name:"message.format.version" value:"0.10.2"}}`
	)
	for name, c := range map[string]struct {
		release   Release
		own, want string
		hasRatio  bool // of version 0.11.0
		commands  []string
	}{
		"the topic's own":       {release: "0.8.2.2", own: "1000", want: "1000"},
		"the broker's":          {release: "0.8.2.2"},
		"changed since":         {release: "0.8.2.2", own: "1000", commands: []string{changed}, want: "2000"},
		"a new default":         {release: "0.8.2.2", commands: []string{unlimits}, want: unlimited},
		"an old format":         {release: "1.1.1", own: "1000", commands: []string{oldFormat}, want: "1000"},
		"records in format v2":  {release: "1.1.1", own: "1000", want: "1440"},
		"changed, in format v2": {release: "1.1.1", own: "1000", commands: []string{changed}, want: "2440"},
		"a ratio, in format v2": {release: "1.1.1", own: "2000", hasRatio: true, want: "2880"},
		"huge, in format v2":    {release: "1.1.1", own: unlimited, want: unlimited},
	} {
		in := grownInput(t)
		if c.own != "" {
			in.Cluster.Config("topics", "events")["retention.bytes"] = c.own
		}
		s := adopt(t, in)
		if c.hasRatio {
			topic, _ := s.View().Topic("events")
			s.apply(prototext.Format(&statepb.Command{Body: state.RatioCommand(topic, conversion.Ratio{Kafka: 1000, Converted: 1440}, nil).Body}))
		}
		s.apply(c.commands...)
		_, rest, _ := strings.Cut(string(s.plan(in.Cluster, c.release).Znodes["/kafka/config/topics/events"].Data), `"retention.bytes":"`)
		got, _, _ := strings.Cut(rest, `"`)
		equal(t, name, got, c.want)
	}
}

// Versions up to 0.10.0 wrote the scaled limit into the topic's settings.
func TestRollbackReplacesAPublishedLimit(t *testing.T) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1})
	check(t, im.AddTopic("events", id.TopicID{1}, []state.Partition{{Replicas: []id.BrokerID{1}}}))
	im.SetScaledLimit("events", 1440)
	p := &planner{view: im.Finish().View()}
	p.Release = "0.8.2.2"
	for _, c := range []struct{ kafka, now, want string }{{"1000", "1440", "1000"}, {"", "1440", ""}, {"1000", "2000", "2000"}} {
		p.Source = &Cluster{}
		if c.kafka != "" {
			p.Source.Configs = map[string]map[string]map[string]string{"topics": {"events": {"retention.bytes": c.kafka}}}
		}
		values := map[string]string{"retention.bytes": c.now}
		p.planSizeLimit("events", kafkalog.Format{}, values)
		equal(t, "limit", values["retention.bytes"], c.want)
	}
}

func TestRollbackWarnsOfGrowthThatKafkaWillCount(t *testing.T) {
	in := grownInput(t)
	limited := map[string]string{"log.retention.bytes": "1000"}
	for name, c := range map[string]struct {
		RollbackInput
		warns bool
	}{
		"format v2":  {RollbackInput{Release: "1.1.1", Properties: limited}, true},
		"old format": {RollbackInput{Release: "0.10.2", Properties: limited}, false},
		"no limit":   {RollbackInput{Release: "1.1.1"}, false},
		"expired":    {RollbackInput{Release: "1.1.1", Properties: limited, Leaders: map[string]kafkalog.Position{"events-0": {Start: 10}}}, false},
	} {
		c.Source = in.Cluster
		r, err := PlanRollback(adopt(t, in).View(), c.RollbackInput)
		check(t, err)
		equal(t, name, mentions(r.Findings, "events (to 1440)"), c.warns)
	}
}
