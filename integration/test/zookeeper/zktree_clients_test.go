//go:build release

// CI leaves out tests that run broker processes in real time.

package zookeeper

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Real clients against brokers with racks and custom listener names. The subtests build on each other.
func TestOldClientsReadTheTree(t *testing.T) {
	c := harness.Prepare(t, harness.Options{Nodes: 3, Properties: map[string]string{"listener.security.protocol.map": "INTERNAL:PLAINTEXT",
		"inter.broker.listener.name": "INTERNAL", "offsets.topic.num.partitions": "50", "barnabas.offsets.topic.format": "1"}})
	for i, n := range c.Nodes {
		n.Configure(map[string]string{"listeners": "INTERNAL://" + n.Kafka, "advertised.listeners": "INTERNAL://" + n.Kafka, "broker.rack": []string{"a", "a", "b"}[i]})
		n.Start()
	}
	c.AwaitServing()
	client := harness.Client(t, c.Brokers())
	admin := kadm.NewClient(client)
	consume := func(t *testing.T, jars testtool.Tool, args ...string) string {
		class := "kafka.tools.ConsoleConsumer"
		if jars == testtool.Kafka081 {
			class = "kafka.consumer.ConsoleConsumer"
		}
		return harness.Tool(t, jars, class, "", append(args, "--zookeeper", c.ZooKeeper(), "--from-beginning", "--max-messages", "1")...)
	}

	t.Run("kafka-topics places replicas by rack", func(t *testing.T) {
		harness.Tool(t, testtool.Kafka111, "kafka.admin.TopicCommand", "", "--zookeeper", c.ZooKeeper(), "--create", "--topic", "orders", "--partitions", "6", "--replication-factor", "2")
		for _, p := range harness.AwaitInSync(t, c.Brokers(), "orders")["orders"].Partitions {
			if !slices.Contains(p.Replicas, 3) {
				t.Errorf("partition %d is only in rack a: %v", p.Partition, p.Replicas)
			}
		}
	})
	t.Run("a consumer that names the offsets topic reads it", func(t *testing.T) {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 0, -1)
		must(t, admin.CommitAllOffsets(t.Context(), "ledger", offsets))
		// Group records, for which this formatter prints nothing, may precede the offset.
		consumer := testtool.Start(t, "consumer", testtool.JavaCommand(t.Context(), t, testtool.Kafka111, "kafka.tools.ConsoleConsumer",
			"--zookeeper", c.ZooKeeper(), "--from-beginning", "--topic", state.OffsetsTopic, "--consumer-property", "exclude.internal.topics=false",
			"--formatter", "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter"))
		testtool.Eventually(t, 2*time.Minute, func() error {
			if !strings.Contains(consumer.Tail(1000), "[ledger,orders,0]") {
				return errors.New("the consumer has not printed the committed offset")
			}
			return nil
		})
	})
	t.Run("wildcard consumers read only the other topics", func(t *testing.T) {
		must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("first")}).FirstErr())
		for _, jars := range []testtool.Tool{testtool.Kafka081, testtool.Kafka082, testtool.Kafka090, testtool.Kafka0102, testtool.Kafka111} {
			if out := consume(t, jars, "--whitelist", ".*"); out != "first\n" {
				t.Errorf("%s read %q", jars, out)
			}
		}
		// A consumer creates the directory of owners for every topic that it reads. Only the one that named the offsets topic may have.
		conn := connect(t, c.Nodes[0].ZooKeeper)
		groups, _, err := conn.Children("/consumers")
		readers := slices.DeleteFunc(groups, func(group string) bool {
			reads, _, existsErr := conn.Exists("/consumers/" + group + "/owners/" + state.OffsetsTopic)
			err = errors.Join(err, existsErr)
			return !reads
		})
		if err != nil || len(readers) > 1 {
			t.Errorf("groups that have read the offsets topic: %v, %v", readers, err)
		}
	})
}
