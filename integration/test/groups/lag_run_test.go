//go:build release

package groups

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

type verdict string

const (
	right    verdict = "right"
	unproved verdict = "unproved"
	wrong    verdict = "wrong"
)

func (t truth) verdictOf(findings []lag.Finding) verdict {
	named, evidence := []lag.Cause{}, ""
	for _, f := range findings {
		if f.Cause != lag.Unproven {
			named, evidence = append(named, f.Cause), evidence+f.Evidence
		}
	}
	isWrong := func(c lag.Cause) bool { return !slices.Contains(t.causes, c) }
	switch {
	case len(named) == 0:
		return unproved
	case slices.ContainsFunc(named, isWrong):
		return wrong
	case !t.isHealthy() && !slices.Contains(named, t.causes[0]):
		return unproved
	case !regexp.MustCompile(t.evidence).MatchString(evidence):
		return wrong
	}
	return right
}

// No answer may be wrong, and nine in ten of those about groups that lag must name the cause. Each group is asked
// three times, the second time just after the coordinator has moved.
func TestCorpusOfLaggingGroups(t *testing.T) {
	groups := corpus()
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"log.retention.check.interval.ms": "5000",
		"broker.session.timeout.ms": "18000", "cluster.heartbeat.timeout.ms": "3000", // for a busy machine
	}})
	coordinator := createCorpusTopics(t, c, groups)
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == coordinator })
	clients := startCorpusFleet(t, c, groups)
	startProducers(t, c, groups)
	begun := time.Now()

	counts := map[bool]map[verdict]int{true: {}, false: {}} // by truth.isHealthy
	for round, at := range []time.Duration{150 * time.Second, 210 * time.Second, 270 * time.Second} {
		time.Sleep(time.Until(begun.Add(at)))
		if round == 1 {
			coordinator.Stop()
			awaitCoordinator(t, others, coordinator)
		}
		for i, report := range explainAll(t, others, groups) {
			g := groups[i]
			v := g.verdictOf(report.Findings)
			counts[g.isHealthy()][v]++
			line := fmt.Sprintf("after %v, %s is %s: %v %v", at, g.id(), v, report.Findings, report.Summary())
			if v == wrong {
				t.Errorf("%s; want %v", line, g.truth)
			} else {
				t.Log(line)
			}
		}
		clients.checkAlive()
	}
	lagging := counts[false]
	t.Logf("%d groups; answers about those that lag: %v; about healthy ones: %v", len(groups), lagging, counts[true])
	if all := lagging[right] + lagging[unproved] + lagging[wrong]; 10*lagging[right] < 9*all {
		t.Errorf("only %d of %d answers about groups that lag name the cause", lagging[right], all)
	}
}

// createCorpusTopics leaves the coordinator's node without partitions, so that stopping it moves only the groups.
func createCorpusTopics(t *testing.T, c *harness.Cluster, groups []group) (coordinator *harness.Node) {
	admin := harness.Client(t, c.Brokers())
	leader, err := harness.QuorumLeader(t.Context(), admin)
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, g := range groups {
		topic := kmsg.CreateTopicsRequestTopic{Topic: g.topic(), NumPartitions: -1, ReplicationFactor: -1}
		for n := range g.partitions {
			broker := (int32(leader)+n%2)%3 + 1
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: n, Replicas: []int32{broker}})
		}
		for name, value := range g.configs {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
		}
		if g.readsTopicOf == "" {
			req.Topics = append(req.Topics, topic)
		}
	}
	resp, err := req.RequestWith(t.Context(), admin)
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range resp.Topics {
		if topic.ErrorCode != 0 {
			t.Fatalf("create %s: %v", topic.Topic, kerr.ErrorForCode(topic.ErrorCode))
		}
		for _, broker := range c.Brokers() {
			harness.AwaitLeaders(t, broker, topic.Topic, topic.NumPartitions)
		}
	}
	return c.Node(leader)
}

func awaitCoordinator(t *testing.T, nodes []*harness.Node, former *harness.Node) {
	admin := harness.Client(t, []string{nodes[0].Kafka})
	testtool.Eventually(t, harness.StartLimit, func() error {
		leader, err := harness.QuorumLeader(t.Context(), admin)
		if err == nil && leader == former.ID {
			return fmt.Errorf("node %d still leads", leader)
		}
		return err
	})
}

// explainAll spreads the groups over the nodes, each of which measures only some at a time.
func explainAll(t *testing.T, nodes []*harness.Node, groups []group) []lag.Report {
	const perNode = 15
	reports := make([]lag.Report, len(groups))
	pending := make(chan int, len(groups))
	for i := range groups {
		pending <- i
	}
	close(pending)
	var running sync.WaitGroup
	for n := range perNode * len(nodes) {
		running.Go(func() {
			for i := range pending {
				out, err := harness.CLI(t.Context(), "", "group", "explain", groups[i].id(), "-o", "json", "-a", nodes[n%len(nodes)].Admin)
				got := struct{ Lag *lag.Report }{&reports[i]}
				if err != nil || json.Unmarshal([]byte(out), &got) != nil || len(reports[i].Findings) == 0 {
					t.Errorf("%s was not explained: %v\n%s", groups[i].id(), err, out)
				}
			}
		})
	}
	running.Wait()
	return reports
}

func TestVerdicts(t *testing.T) {
	want := because(lag.SkippedRecords, lag.TooSlow).saying("12 records")
	for _, tc := range []struct {
		findings []lag.Finding
		want     verdict
	}{
		{[]lag.Finding{{Cause: lag.SkippedRecords, Evidence: "12 records"}, {Cause: lag.TooSlow}}, right},
		{[]lag.Finding{{Cause: lag.SkippedRecords, Evidence: "3 records"}}, wrong},
		{[]lag.Finding{{Cause: lag.SkippedRecords, Evidence: "12 records"}, {Cause: lag.KeepsUp}}, wrong},
		{[]lag.Finding{{Cause: lag.TooSlow}}, unproved},
		{[]lag.Finding{{Cause: lag.Unproven}}, unproved},
	} {
		if got := want.verdictOf(tc.findings); got != tc.want {
			t.Errorf("%v: got %s, want %s", tc.findings, got, tc.want)
		}
	}
}
