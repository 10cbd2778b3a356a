package kafkameta

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

const cleanElections = `"unclean.leader.election.enable":"false"`

// The broker that plans the rollback knows neither the release nor the file of Kafka's next controller.
func TestAbsentBrokerIsNeverElected(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	for _, properties := range []map[string]string{nil, {"unclean.leader.election.enable": "false"}} {
		r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "1.1.1", Properties: properties, Present: []id.BrokerID{0, 1}})
		check(t, err)
		equal(t, "clean elections only", strings.Contains(string(r.Znodes["/kafka/config/topics/events"].Data), cleanElections), true)
	}
}

func TestAbsentBrokerLeavesTheISRsOfExcludedTopics(t *testing.T) {
	const topic, config = "/kafka/brokers/topics/junk", "/kafka/config/topics/junk"
	const state = topic + "/partitions/0/state"
	const added, kept = `{"version":1,"config":{` + cleanElections + `}}`, `{"version":1,"config":{"retention.ms":"5",` + cleanElections + `}}`
	for name, c := range map[string]struct {
		replicas, state, config string
		wantState, wantConfig   string
	}{
		"leader":               {"2,0,1", leaderState(2, 7, "2,1,0"), "", leaderState(1, 8, "1,0"), added},
		"follower":             {"2,0,1", leaderState(0, 7, "2,1,0"), `{"version":1,"config":{"retention.ms":"5"}}`, leaderState(0, 8, "1,0"), kept},
		"only in-sync replica": {"2,0", leaderState(2, 7, "2"), added, leaderState(-1, 8, ""), ""},
		"out of sync":          {"2,0", leaderState(0, 7, "0"), "", "", added},
		"only replica":         {"2", leaderState(2, 7, "2"), "", "", ""},
		"no replica":           {"0,1", leaderState(0, 7, "0"), "", "", ""},
	} {
		source := znodes{topic: `{"version":1,"partitions":{"0":[` + c.replicas + `]}}`, state: c.state}
		if c.config != "" {
			source[config] = c.config
		}
		in := sourceInput(t, sourceTree(nil))
		var err error
		in.Cluster, err = Parse(sourceTree(source), "/kafka", "junk")
		check(t, err)
		view := adopt(t, in).View()
		for _, present := range [][]id.BrokerID{nil, {0, 1, 2}, {0, 1}} {
			r, err := PlanRollback(view, RollbackInput{Source: in.Cluster, Release: "1.1.1", Present: present})
			check(t, err)
			z := &zktest.Server{Tree: sourceTree(source)}
			_, err = r.Write(t.Context(), z.Servers())
			check(t, err)
			oneIsAbsent := len(present) == 2
			want := [2]string{}
			if oneIsAbsent {
				want = [2]string{c.wantState, c.wantConfig}
			}
			equal(t, name, [2]string{z.Data(state), z.Data(config)}, want)
			equal(t, "warning", mentions(r.Findings, "excluded topics"), oneIsAbsent)
		}
	}
}

func TestRollbackAcceptsEveryMessageFormatVersion(t *testing.T) {
	for value, magic := range map[string]int8{"0.10.2.x": 1, "0.9.0.1.RELEASE": 0, "0.10.0-IV1": 1, "1.1.": 2, "latest": 2, "0.7": 2, "1": 2} {
		for _, ofTopic := range []bool{false, true} {
			source, properties := znodes{}, map[string]string{formatKey: value}
			if ofTopic {
				source["/kafka/config/topics/events"] = `{"version":1,"config":{"message.format.version":"` + value + `"}}`
				properties = nil
			}
			in := sourceInput(t, sourceTree(source))
			in.Properties = properties
			r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "1.1.1", Properties: properties})
			check(t, err)
			equal(t, "format for "+value, r.Formats["events"].Magic, magic)
		}
	}
}

func TestRollbackReadsVersionsAsKafkaDoes(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`set_config{type:"topics" name:"events" entries{name:"message.format.version" value:"latest"}}`,
		`set_config{type:"brokers" name:"<default>" entries{name:"log.message.format.version" value:"latest"}}`)
	r, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: "3.9",
		Properties: map[string]string{"inter.broker.protocol.version": "2.8.x", formatKey: "0.10.2"}})
	check(t, err)
	equal(t, "format", r.Formats["events"].Magic, 1)
	written := string(r.Znodes["/kafka/config/topics/events"].Data) + string(r.Znodes["/kafka/config/brokers/<default>"].Data)
	equal(t, "Kafka gets a version that it rejects", strings.Contains(written, "latest"), false)
}
