package kafkameta

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestInternalTopicsReturnWithThreeReplicas(t *testing.T) {
	type ids = []id.BrokerID
	for name, c := range map[string]struct {
		inKafka           string
		brokers           int
		present           ids
		want, wantRestore ids
	}{
		"one replica":             {"0", 3, ids{0, 1, 2}, ids{0, 1, 2}, nil},
		"more brokers than three": {"0", 5, ids{0, 1, 2, 3, 4}, ids{0, 1, 2}, nil},
		"four replicas":           {"0,1,2,3", 5, ids{0, 1, 2, 3, 4}, ids{0, 1, 2, 3}, nil},
		"one of four is lost":     {"0,1,2", 4, ids{0, 1, 3}, ids{0, 1, 3}, nil},
		"one of three is lost":    {"0,1,2", 3, ids{0, 2}, ids{0, 2}, ids{0, 2, 1}},
		"three of five are lost":  {"0", 5, ids{0, 1}, ids{0, 1}, ids{0, 1, 2}},
	} {
		const offsets = "/kafka/brokers/topics/" + OffsetsTopic
		in := sourceInput(t, sourceTree(znodes{
			offsets:                         `{"version":1,"partitions":{"0":[` + c.inKafka + `]}}`,
			offsets + "/partitions/0/state": leaderState(0, 4, c.inKafka),
		}))
		for b := len(in.Nodes); b < c.brokers; b++ {
			in.Nodes = append(in.Nodes, state.Broker{ID: id.BrokerID(b), Directory: id.DirectoryID(fmt.Sprint("d", b))})
		}
		r := adopt(t, in).planWith(in.Cluster, "1.1", "", c.present...)
		topic, _ := findTopic(r.Topics, OffsetsTopic)
		equal(t, name, topic.Partitions[0].Replicas, c.want)
		var restore ids
		for _, a := range r.Shrunk {
			if a.Topic == OffsetsTopic {
				restore = a.Replicas
			}
		}
		equal(t, name+": replicas to restore", restore, c.wantRestore)
		transactions, _ := findTopic(r.Topics, TransactionsTopic)
		equal(t, name+": replicas of the transactions", len(transactions.Partitions[0].Replicas), min(3, len(c.present)))
	}
}

func TestInternalTopicsKeepTheirReplicasInTheDecisionOfAnEarlierRelease(t *testing.T) {
	type ids = []id.BrokerID
	for name, c := range map[string]struct {
		present, want ids
		raises        bool
	}{
		"this release":      {present: ids{0, 1, 2}, want: ids{0, 1, 2}, raises: true},
		"an earlier one":    {present: ids{0, 1, 2}, want: ids{0, 1}},
		"no broker is left": {present: ids{0, 1}, want: ids{0, 1}},
	} {
		const offsets = "/kafka/brokers/topics/" + OffsetsTopic
		in := sourceInput(t, sourceTree(znodes{
			offsets:                         `{"version":1,"partitions":{"0":[0,1]}}`,
			offsets + "/partitions/0/state": leaderState(0, 4, "0,1"),
		}))
		r, err := PlanRollback(adopt(t, in).View(), RollbackInput{Source: in.Cluster, Release: "1.1", Present: c.present, RaisesReplicas: c.raises})
		check(t, err)
		topic, _ := findTopic(r.Topics, OffsetsTopic)
		equal(t, name, topic.Partitions[0].ISR, c.want)
	}
}

// barnabas limits min.insync.replicas to a partition's replicas, so the operator has seen no failure.
func TestMinISRAboveTheReturningReplicasIsReported(t *testing.T) {
	set := func(typ, name, value string) string {
		return fmt.Sprintf(`set_config{type:%q name:%q entries{name:"min.insync.replicas" value:%q}}`, typ, name, value)
	}
	for name, c := range map[string]struct {
		release          Release
		command, inFile  string
		groups, producer bool
	}{
		"not set":              {release: "1.1"},
		"as many as return":    {release: "1.1", command: set("brokers", state.AllBrokers, "2")},
		"cluster-wide":         {release: "1.1", command: set("brokers", state.AllBrokers, "3"), groups: true, producer: true},
		"one broker":           {release: "1.1", command: set("brokers", "0", "3"), groups: true, producer: true},
		"one topic":            {release: "1.1", command: set("topics", "events", "3"), producer: true},
		"file":                 {release: "1.1", inFile: "3", groups: true, producer: true},
		"file, overridden":     {release: "1.1", inFile: "3", command: set("brokers", state.AllBrokers, "2")},
		"copied to each topic": {release: "0.10.2", command: set("brokers", state.AllBrokers, "3"), producer: true},
	} {
		in := sourceInput(t, sourceTree(nil))
		s := adopt(t, in)
		if c.command != "" {
			s.apply(c.command)
		}
		r, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: c.release, Present: []id.BrokerID{0, 1},
			Properties: map[string]string{"min.insync.replicas": c.inFile}})
		check(t, err)
		names := func(topic string) bool {
			return slices.ContainsFunc(r.Findings, func(f Finding) bool {
				return strings.Contains(f.Message, topic) && strings.Contains(f.Remedy, "min.insync.replicas=2")
			})
		}
		equal(t, name, [2]bool{names(OffsetsTopic), names("events")}, [2]bool{c.groups, c.producer})
	}
}
