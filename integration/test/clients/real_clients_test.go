package clients

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// TestRealClients has every named client use one cluster, unmodified.
func TestRealClients(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	for name, test := range map[string]func(*testing.T, fixture.Target){
		"TopicCommand 0.8.2.2":    oldTopicCommand,
		"console clients 0.8.2.2": oldConsole,
		"producers 0.8.2.2":       oldProducers,
		"kcat":                    kcat,
		"franz-go":                franz,
		"Kafka 4.4 tools":         newTools,
	} {
		t.Run(name, func(t *testing.T) { test(t, to) })
	}
}

func oldTopicCommand(t *testing.T, to fixture.Target) {
	command := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka082, "kafka.admin.TopicCommand", "", append([]string{"--zookeeper", to.ZooKeeper}, args...)...)
	}
	fixture.WantContains(t, command("--create", "--topic", "old", "--partitions", "4", "--replication-factor", to.Factor(), "--config", "max.message.bytes=2000000"),
		`Created topic "old".`)
	again, err := harness.TryTool(t, testtool.Kafka082, "kafka.admin.TopicCommand", "", "--zookeeper", to.ZooKeeper, "--create", "--topic", "old",
		"--partitions", "4", "--replication-factor", to.Factor())
	fixture.WantContains(t, fmt.Sprint(again, err), "already exists") // the tool says so, and exits 0
	fixture.WantContains(t, command("--list"), "old\n")
	testtool.Eventually(t, harness.StartLimit, func() error { // the leaders are elected after the topic is there
		shown := command("--describe", "--topic", "old")
		if n := len(regexp.MustCompile(`(?m)Topic: old\tPartition: \d\tLeader: \d\t`).FindAllString(shown, -1)); n != 4 {
			return fmt.Errorf("%d partitions with a leader in:\n%s", n, shown)
		}
		fixture.WantContains(t, shown, "PartitionCount:4", "ReplicationFactor:"+to.Factor(), "Configs:max.message.bytes=2000000")
		return nil
	})
	command("--alter", "--topic", "old", "--partitions", "6")
	for _, b := range to.Brokers {
		harness.AwaitLeaders(t, b, "old", 6)
	}
	fixture.WantContains(t, command("--describe", "--topic", "old"), "PartitionCount:6", "Partition: 5")
	command("--delete", "--topic", "old")
	testtool.Eventually(t, harness.StartLimit, func() error {
		if all := command("--list"); strings.Contains(all, "old") {
			return fmt.Errorf("a deleted topic is listed: %q", all)
		}
		return nil
	})
}

func oldConsole(t *testing.T, to fixture.Target) {
	harness.CreateTopic(t, to.Brokers, "console", 3, to.Replicas, nil)
	sent := fixture.NumberedLines("console", 500)
	harness.Tool(t, testtool.Kafka082, "kafka.tools.ConsoleProducer", fixture.JoinLines(sent), "--broker-list", to.Bootstrap, "--topic", "console", "--sync",
		"--request-required-acks", "-1")
	got := harness.Tool(t, testtool.Kafka082, "kafka.tools.ConsoleConsumer", "", "--zookeeper", to.ZooKeeper, "--topic", "console",
		"--from-beginning", "--max-messages", "500")
	fixture.WantLines(t, "ConsoleConsumer 0.8.2.2", got, sent)
}

func oldProducers(t *testing.T, to fixture.Target) {
	harness.CreateTopic(t, to.Brokers, "producers", 3, to.Replicas, nil)
	first := 0
	for _, api := range []string{"new", "old"} {
		for _, compression := range []string{"none", "gzip", "snappy"} {
			harness.Tool(t, testtool.Programs, "Producer082", "", "--brokers", to.Bootstrap, "--topic", "producers", "--count", "300",
				"--first", fmt.Sprint(first), "--api", api, "--compression", compression, "--output", filepath.Join(t.TempDir(), "acks"))
			first += 300
		}
	}
	keys := map[string]bool{}
	for _, r := range harness.ReadAll(t, to.Brokers, "producers", "final") {
		keys[r.Key] = true
		if r.Len != 100 {
			t.Errorf("key %s has %d bytes, want 100", r.Key, r.Len)
		}
	}
	if len(keys) != first {
		t.Errorf("%d keys, want %d", len(keys), first)
	}
}

func kcat(t *testing.T, to fixture.Target) {
	harness.CreateTopic(t, to.Brokers, "cat", 3, to.Replicas, nil)
	sent := map[string][]string{}
	for p, codec := range map[string]string{"0": "none", "1": "gzip", "2": "zstd"} {
		if to.Cluster == nil && codec == "zstd" {
			codec = "lz4" // zstd came after 1.1.1
		}
		sent[p] = fixture.NumberedLines("partition "+p, 200)
		harness.Kcat(t, fixture.JoinLines(sent[p]), "-P", "-b", to.Bootstrap, "-t", "cat", "-p", p, "-z", codec, "-X", "acks=all", "-X", "enable.idempotence=true")
	}
	for p, want := range sent {
		fixture.WantLines(t, "kcat", harness.Kcat(t, "", "-C", "-b", to.Bootstrap, "-t", "cat", "-p", p, "-o", "beginning", "-e", "-q"), want)
	}
	fixture.WantContains(t, harness.Kcat(t, "", "-L", "-b", to.Bootstrap, "-t", "cat"), `topic "cat" with 3 partitions`, "partition 2, leader")
	if last := harness.Kcat(t, "", "-C", "-b", to.Bootstrap, "-t", "cat", "-p", "1", "-o", "-1", "-e", "-q"); last != "partition 1 line 199\n" {
		t.Errorf("the last line of partition 1 is %q", last)
	}
}

func franz(t *testing.T, to fixture.Target) {
	harness.CreateTopic(t, to.Brokers, "franz", 6, to.Replicas, nil)
	var h check.History
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression()} {
		p := harness.Produce(t, to.Brokers, "franz", &h, harness.ProducerOptions{Name: fmt.Sprint("codec", i), Opts: []kgo.Opt{kgo.ProducerBatchCompression(codec)}})
		p.AwaitAcks(t, 300)
		if failed := p.Stop(t); len(failed) > 0 {
			t.Errorf("%d records failed, first: %v", len(failed), failed[0])
		}
	}
	final := harness.ReadAll(t, to.Brokers, "franz", "final")
	h.Fail(t, final, append(append(check.NoLoss(h.Acks(), final), check.NoDuplicate(final)...), check.OffsetUnique(h.Acks(), final)...))
}

func newTools(t *testing.T, to fixture.Target) {
	command := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.TopicCommand", "", append([]string{"--bootstrap-server", to.Bootstrap}, args...)...)
	}
	fixture.WantContains(t, command("--create", "--topic", "new", "--partitions", "3", "--replication-factor", to.Factor(), "--config", "max.message.bytes=3000000"),
		"Created topic new.")
	fixture.WantContains(t, command("--list"), "new\n")
	fixture.WantContains(t, command("--describe", "--topic", "new"), "PartitionCount: 3", "ReplicationFactor: "+to.Factor(), "max.message.bytes=3000000")
	command("--alter", "--topic", "new", "--partitions", "4")
	fixture.WantContains(t, command("--describe", "--topic", "new"), "PartitionCount: 4")
	for _, b := range to.Brokers {
		harness.AwaitLeaders(t, b, "new", 4)
	}
	sent := fixture.NumberedLines("new", 500)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConsoleProducer", fixture.JoinLines(sent), "--bootstrap-server", to.Bootstrap, "--topic", "new")
	var got strings.Builder
	for p, n := range counts(t, to.Brokers, "new") {
		if n > 0 {
			got.WriteString(harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "", "--bootstrap-server", to.Bootstrap,
				"--topic", "new", "--partition", fmt.Sprint(p), "--offset", "earliest", "--max-messages", fmt.Sprint(n)))
		}
	}
	fixture.WantLines(t, "ConsoleConsumer 4.4", got.String(), sent)
	command("--delete", "--topic", "new")
	testtool.Eventually(t, harness.StartLimit, func() error {
		if all := command("--list"); strings.Contains(all, "new\n") {
			return fmt.Errorf("a deleted topic is listed: %q", all)
		}
		return nil
	})
}

// counts returns how many records each partition of the topic holds.
func counts(t *testing.T, brokers []string, topic string) map[int32]int {
	t.Helper()
	n := map[int32]int{}
	for _, r := range harness.ReadAll(t, brokers, topic, "count") {
		n[r.Partition]++
	}
	return n
}
