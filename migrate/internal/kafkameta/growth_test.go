package kafkameta

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/conversion"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
)

// grownInput has the topic events, whose first ten records have grown by 440 bytes.
func grownInput(t *testing.T) Input {
	in := sourceInput(t, sourceTree(nil))
	for _, logs := range in.Logs {
		logs[0].Growth = conversion.Growth{{End: 10, Bytes: 440}}
	}
	return in
}

func TestGrowthIsAllowedForOnce(t *testing.T) {
	in := grownInput(t)
	row, _ := adopt(t, in).View().Partition("events", 0)
	equal(t, "growth", row.Growth.From(0), 440)
	in.ScaledLimits = map[string]int64{"events": 1440}
	row, _ = adopt(t, in).View().Partition("events", 0)
	equal(t, "growth beside a scaled limit", row.Growth.From(0), 0)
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
		commands  []string
	}{
		"the topic's own":      {release: "0.8.2.2", own: "1000", want: "1000"},
		"the broker's":         {release: "0.8.2.2"},
		"changed since":        {release: "0.8.2.2", own: "1000", commands: []string{changed}, want: "2000"},
		"a new default":        {release: "0.8.2.2", commands: []string{unlimits}, want: unlimited},
		"an old format":        {release: "1.1.1", own: "1000", commands: []string{oldFormat}, want: "1000"},
		"records in format v2": {release: "1.1.1", own: "1000", want: "1440"},
	} {
		in := grownInput(t)
		if c.own != "" {
			in.Cluster.Config("topics", "events")["retention.bytes"] = c.own
		}
		in.ScaledLimits = map[string]int64{"events": 1440}
		s := adopt(t, in)
		s.apply(c.commands...)
		_, rest, _ := strings.Cut(string(s.plan(in.Cluster, c.release).Znodes["/kafka/config/topics/events"].Data), `"retention.bytes":"`)
		got, _, _ := strings.Cut(rest, `"`)
		equal(t, name, got, c.want)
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
		equal(t, name, mentions(r.Findings, "events (by 440 bytes)"), c.warns)
	}
}
