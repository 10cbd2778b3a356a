//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Kafka 4.4's message formatters decode the topic.
func TestOffsetsTopicFormatters(t *testing.T) {
	t.Parallel()
	testtool.Need(t, testtool.Java)
	cluster := harness.Start(t, harness.Options{Nodes: 3})
	fillOffsetsTopic(t, cluster)
	for _, f := range []struct {
		formatter string
		want      []string
	}{
		{"OffsetsMessageFormatter", []string{`"group":"simple","topic":"orders","partition":0}`, `"offset":10,"leaderEpoch":0,"metadata":"from the ledger"`,
			`"group":"old","topic":"orders","partition":3}`, `"offset":33`}},
		{"GroupMetadataMessageFormatter", []string{`"group":"classic"`, `"protocolType":"consumer"`, `"clientId":"app"`}},
	} {
		awaitFormatted(t, cluster, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "org.apache.kafka.tools.consumer."+f.formatter, f.want)
	}
}

// awaitFormatted reads the offsets topic with a console consumer until the output has all of want.
func awaitFormatted(t *testing.T, cluster *harness.Cluster, lib testtool.Tool, class, formatter string, want []string) {
	t.Helper()
	args := []string{"--bootstrap-server", cluster.Bootstrap(), "--topic", offsetsTopic, "--from-beginning", "--formatter", formatter}
	consumer := testtool.Start(t, "consumer", testtool.JavaCommand(t.Context(), t, lib, class, args...))
	defer consumer.Kill()
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		if !consumer.Alive() {
			t.Fatalf("the consumer with %s has ended", formatter)
		}
		out := consumer.Tail(10_000)
		for _, w := range want {
			if !strings.Contains(out, w) {
				return fmt.Errorf("%s does not show %s", formatter, w)
			}
		}
		return nil
	})
}

// TestOffsetsTopicForOldReaders: with format 1 the formatter of Kafka 1.1.1, which does not know
// newer values, reads it.
func TestOffsetsTopicForOldReaders(t *testing.T) {
	t.Parallel()
	testtool.Need(t, testtool.Java)
	cluster := harness.Start(t, harness.Options{Nodes: 1, Properties: map[string]string{"barnabas.offsets.topic.format": "1", "offsets.topic.num.partitions": "5"}})
	harness.CreateTopic(t, cluster.Brokers(), "orders", 1, 1, nil)
	commitAt(t, admin(t, cluster.Brokers()), "simple", "orders", map[int32]int64{0: 10}, "from the ledger")
	awaitFormatted(t, cluster, testtool.Kafka111, "kafka.tools.ConsoleConsumer", "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter",
		[]string{"[simple,orders,0]::[OffsetMetadata[10,from the ledger],CommitTime "})
}

// Offset tools of every Kafka version change the same offset, visible through both protocols.
// Deleting the topic deletes it.
func TestOffsetsAreResetByEveryTool(t *testing.T) {
	t.Parallel()
	testtool.Need(t, testtool.Java)
	cluster := harness.Start(t, harness.Options{})
	brokers, zookeeper := cluster.Brokers(), cluster.ZooKeeper()
	harness.CreateTopic(t, brokers, "orders", 1, 1, nil)
	client := harness.Client(t, brokers)
	for range 20 {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	adm := kadm.NewClient(client)
	conn, _, err := zk.Connect([]string{zookeeper}, 20*time.Second, zk.WithLogger(fixture.QuietLogger{}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	want := func(who string, offset int64) {
		t.Helper()
		if kafka, znode := offsetByBothAPIs(t, adm, conn, "g", "orders", 0); kafka != offset || znode != offset {
			t.Fatalf("%s: Kafka's API says %d, the znode %d, want %d", who, kafka, znode, offset)
		}
	}
	commitAt(t, adm, "g", "orders", map[int32]int64{0: 7}, "kept")
	want("commit", 7)
	got, err := adm.FetchOffsets(t.Context(), "g")
	if o, _ := got.Lookup("orders", 0); err != nil || o.Metadata != "kept" || o.LeaderEpoch != 0 {
		t.Fatalf("%+v, %v", o, err)
	}

	groups44 := []string{"--bootstrap-server", brokers[0], "--group", "g", "--reset-offsets", "--topic", "orders", "--execute"}
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "", append(groups44, "--to-earliest")...)
	want("kafka-consumer-groups 4.4", 0)
	harness.Tool(t, testtool.Kafka111, "kafka.admin.ConsumerGroupCommand", "", append(groups44, "--to-offset", "5")...)
	want("kafka-consumer-groups 1.1.1", 5)

	props := filepath.Join(cluster.Dir, "consumer.properties")
	if err := os.WriteFile(props, []byte("zookeeper.connect="+zookeeper+"\ngroup.id=g\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Tool(t, testtool.Kafka082, "kafka.tools.UpdateOffsetsInZK", "", "latest", props, "orders")
	want("UpdateOffsetsInZK 0.8.2.2", 20)

	file := filepath.Join(cluster.Dir, "offsets")
	harness.Tool(t, testtool.Kafka082, "kafka.tools.ExportZkOffsets", "", "--zkconnect", zookeeper, "--group", "g", "--output-file", file)
	text, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(text), "/consumers/g/offsets/orders/0:20") && !strings.Contains(string(text), "/consumers/g/offsets/orders/0-0:20") {
		t.Fatalf("ExportZkOffsets wrote %q, %v", text, err)
	}
	if err := os.WriteFile(file, bytes.ReplaceAll(text, []byte(":20"), []byte(":4")), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Tool(t, testtool.Kafka082, "kafka.tools.ImportZkOffsets", "", "--zkconnect", zookeeper, "--input-file", file)
	want("ImportZkOffsets 0.8.2.2", 4)

	if _, err := conn.Set("/consumers/g/offsets/orders/0", []byte("11"), -1); err != nil {
		t.Fatal(err)
	}
	want("a set of the znode", 11)

	out, err := exec.CommandContext(t.Context(), harness.Binary(t, false), "group", "reset-offsets", "g", "--topic", "orders", "--to", "3", "-b", brokers[0]).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want("barnabas group reset-offsets", 3)

	for _, path := range []string{"/consumers/g/owners", "/consumers/g/owners/orders"} { // the 0.9 tool finds topics here
		if _, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil && err != zk.ErrNodeExists {
			t.Fatal(err)
		}
	}
	shown := harness.Tool(t, testtool.Kafka090, "kafka.admin.ConsumerGroupCommand", "", "--zookeeper", zookeeper, "--describe", "--group", "g")
	if !regexp.MustCompile(`g, orders, 0, 3, 20, 17,`).MatchString(shown) {
		t.Errorf("kafka-consumer-groups 0.9.0.1 shows\n%s", shown)
	}

	if _, err := adm.DeleteTopics(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	want("after deleting the topic", -1)
}
