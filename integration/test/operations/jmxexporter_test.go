package operations

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/dlclark/regexp2/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const exporterRules = `
rules:
  - pattern: 'name=(\w+), (?:topic|request)=(\w+)(?:, partition=(\d+))?><>(Count|Value)'
    name: $1_$2
    labels: {partition: $3}
  - pattern: 'name=(\w+)><>(Count|Value)'
    name: $1
  - pattern: connection-count
    name: connections
`

// positive stands for any sum above zero.
const positive = -1

// awaitMBeans waits until each metric of the jmx_exporter ports has the given sum.
func awaitMBeans(t *testing.T, nodes []*harness.Node, sums map[string]float64) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() (wrong error) {
		got := map[string]float64{}
		for _, n := range nodes {
			text := fixture.AdminText(t, n.Property("barnabas.jmx.exporter.listener"), "/metrics")
			for _, sample := range regexp.MustCompile(`(?m)^(\w+)\S* (\S+)$`).FindAllStringSubmatch(text, -1) {
				value, err := strconv.ParseFloat(sample[2], 64)
				wrong = errors.Join(wrong, err)
				got[sample[1]] += value
			}
		}
		for name, want := range sums {
			sum, served := got[name]
			matches := sum == want || want == positive && sum > 0
			if !served || !matches {
				wrong = errors.Join(wrong, fmt.Errorf("%s: %v (served: %t), want %v", name, sum, served, want))
			}
		}
		return wrong
	})
}

func TestNodesReplaceJMXExporter(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "rules.yml")
	firstPort := testtool.FreePorts(t, 3)
	harness.Run(t, func(t *testing.T) {
		defer regexp2.StopTimeoutClock() // its goroutine must end with the virtual time
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"barnabas.offsets.topic": "false"}})
		for i, n := range c.Nodes {
			host, _, _ := net.SplitHostPort(n.Admin)
			n.Stop()
			n.Configure(map[string]string{"barnabas.jmx.exporter.listener": net.JoinHostPort(host, strconv.Itoa(firstPort+i)), "barnabas.jmx.exporter.rules": rules})
			n.Start()
			c.AwaitServing() // although the rules file is missing
		}
		fixture.AwaitCLI(t, "correct barnabas.jmx.exporter.rules", "cluster", "doctor", "-a", c.Nodes[0].Admin)
		err := os.WriteFile(rules, []byte(exporterRules), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		testtool.Eventually(t, time.Minute, func() error {
			for _, n := range c.Nodes {
				if n.Logged("serving the jmx_exporter port") == 0 {
					return fmt.Errorf("the port of node %d is closed", n.ID)
				}
			}
			return nil
		})

		harness.CreateTopic(t, c.Brokers(), "orders", 6, 3, map[string]*string{"min.insync.replicas": new("3")})
		fixture.Fill(t, c.Brokers(), "orders", 0, 10)
		old := harness.Client(t, c.Brokers(), kgo.MaxVersions(kversion.V0_10_2()), kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"))
		produce := func(ctx context.Context) error { return old.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr() }
		fixture.Retry(t, produce)
		fixture.Retry(t, func(ctx context.Context) error { return old.PollFetches(ctx).Err() })
		awaitMBeans(t, c.Nodes, map[string]float64{
			"BrokerState": 9, "ActiveControllerCount": 1, "GlobalPartitionCount": 6, "PartitionCount": 18, "LeaderCount": 6, "InSyncReplicasCount_orders": 18,
			"UnderReplicatedPartitions": 0, "OfflinePartitionsCount": 0, "NumGroupsStable": 1, "ResponseQueueSize": 0,
			"MessagesInPerSec": 61, "MessagesInPerSec_orders": 61, "LogEndOffset_orders": 183, "ProduceMessageConversionsPerSec": 1, "FailedProduceRequestsPerSec": 0,
			"FetchMessageConversionsPerSec": positive, "BytesOutPerSec_orders": positive, "ReplicationBytesInPerSec": positive, "ReplicationBytesOutPerSec": positive,
			"ResponseSendTimeMs_Produce": positive, "RequestsPerSec_FetchConsumer": positive, "RemoteTimeMs_FetchFollower": positive, "connections": positive,
		})

		c.Nodes[0].Kill()
		awaitMBeans(t, c.Nodes[1:], map[string]float64{
			"ActiveControllerCount": 1, "UnderReplicatedPartitions": 6, "UnderMinIsr_orders": 6, "IsrShrinksPerSec": 6, "LeaderElectionRateAndTimeMs": positive,
		})
	})
}
