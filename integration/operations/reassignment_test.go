package operations

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Under load, `cluster balance` fills a new broker and `cluster remove` drains another.
func TestClusterGrowsAndShrinks(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 4, Joined: true})
		for _, n := range c.Nodes[:3] {
			n.Start()
			if n.ID == 1 {
				n.Init()
			}
		}
		c.AwaitServing()
		first := []string{c.Node(1).Kafka, c.Node(2).Kafka, c.Node(3).Kafka}
		harness.CreateTopic(t, first, "t", 12, 3, nil)
		var h check.History
		p := harness.Produce(t, first, "t", &h, harness.ProducerOptions{Interval: 25 * time.Millisecond})
		p.AwaitAcks(t, 100)
		run := func(args ...string) string {
			t.Helper()
			out, err := fixture.RunCLI(t, "", append(args, "-b", c.Bootstrap())...)
			if err != nil {
				t.Fatalf("barnabas %v: %v\n%s", args, err, out)
			}
			return out
		}
		held := func(n *harness.Node) int { return countReplicas(t, n, n.Property("log.dirs"), "t") }

		c.Node(4).Start()
		c.AwaitServing()
		p.ResetStall()
		if out := run("cluster", "balance"); !strings.Contains(out, "dry run") || held(c.Node(4)) > 0 {
			t.Errorf("the plan alone:\n%s", out)
		}
		run("cluster", "balance", "--yes")
		if n := held(c.Node(4)); n != 9 {
			t.Errorf("broker 4 has %d of 36 replicas", n)
		}
		if out := run("cluster", "balance"); !strings.Contains(out, "no reassignment is needed") {
			t.Errorf("balanced, and again:\n%s", out)
		}
		t.Logf("longest wait of a record while replicas moved: %v", p.Stall())

		p.ResetStall()
		if out := run("cluster", "remove", "3", "--yes"); !strings.Contains(out, "stop it and run this command again") {
			t.Errorf("remove:\n%s", out)
		}
		testtool.Eventually(t, harness.StartLimit, func() error { // they are deleted a moment after they have moved
			if n := held(c.Node(3)); n > 0 {
				return fmt.Errorf("broker 3 still has %d replicas", n)
			}
			return nil
		})
		p.AwaitAcks(t, 100)
		c.Node(3).Stop()
		if out := run("cluster", "remove", "3", "--yes"); !strings.Contains(out, "broker 3 is unregistered") {
			t.Errorf("remove again:\n%s", out)
		}
		if out := run("cluster", "remove", "33", "--yes"); !strings.Contains(out, "the cluster has no broker 33") || strings.Contains(out, "unregistered") {
			t.Errorf("remove an unknown broker:\n%s", out)
		}
		t.Logf("longest wait of a record while broker 3 left: %v", p.Stall())
		m, err := kadm.NewClient(harness.Client(t, []string{c.Node(1).Kafka})).Metadata(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range m.Topics["t"].Partitions.Sorted() {
			if len(part.Replicas) != 3 || len(part.ISR) != 3 {
				t.Errorf("partition %d: replicas %v, in sync %v", part.Partition, part.Replicas, part.ISR)
			}
		}
		p.AwaitAcks(t, 100)
		if failed := p.Stop(t); len(failed) > 0 {
			t.Errorf("%d records failed, the first with %v", len(failed), failed[0])
		}
		final := harness.ReadAll(t, []string{c.Node(1).Kafka, c.Node(2).Kafka}, "t", "final")
		h.Fail(t, final, append(check.NoLoss(h.Acks(), final), check.NoDuplicate(final)...))
	})
}

// kafka-reassign-partitions 0.8, 1.1 and 4.4 execute and verify reassignments. --throttle is
// honored where the tool has it.
func TestReassignPartitionsCommands(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	harness.CreateTopic(t, c.Brokers(), "t", 1, 2, nil)
	const size, rate = 3_000_000, 1_000_000
	value := make([]byte, size/10)
	_, _ = rand.Read(value)
	for range 10 {
		if err := harness.Client(t, c.Brokers()).ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for _, tool := range []struct {
		kafka     testtool.Tool
		class, at string
		done      string
	}{
		{testtool.Kafka44, "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "--bootstrap-server=" + c.Bootstrap(), "Reassignment of partition t-0 is completed."},
		{testtool.Kafka111, "kafka.admin.ReassignPartitionsCommand", "--zookeeper=" + c.Node(2).ZooKeeper, "Reassignment of partition t-0 completed successfully"},
		{testtool.Kafka082, "kafka.admin.ReassignPartitionsCommand", "--zookeeper=" + c.Node(3).ZooKeeper, "Reassignment of partition [t,0] completed successfully"},
	} {
		now, err := kadm.NewClient(harness.Client(t, c.Brokers())).Metadata(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		has := now.Topics["t"].Partitions[0].Replicas
		free := 6 - has[0] - has[1] // broker IDs sum to 6
		plan := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(plan, fmt.Appendf(nil, `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[%d,%d]}]}`, free, has[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		run := func(what ...string) string {
			t.Helper()
			return harness.Tool(t, tool.kafka, tool.class, "", append([]string{tool.at, "--reassignment-json-file=" + plan}, what...)...)
		}
		begun, throttled, how := time.Now(), tool.kafka != testtool.Kafka082, []string{"--execute"}
		if throttled {
			how = append(how, fmt.Sprintf("--throttle=%d", rate))
		}
		if out := run(how...); !strings.Contains(out, "Successfully started") {
			t.Errorf("%s --execute:\n%s", tool.class, out)
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			if out := run("--verify"); !strings.Contains(out, tool.done) {
				return fmt.Errorf("%s --verify:\n%s", tool.class, out)
			}
			return nil
		})
		if took := time.Since(begun); throttled && took < (size-rate)/rate*time.Second {
			t.Errorf("%s: %d bytes were there after %v, at %d a second", tool.class, size, took, rate)
		}
	}
}

// Cancelling a stuck reassignment with Kafka's tool restores the original replicas.
func TestReassignmentIsCancelled(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	client := harness.Client(t, c.Brokers()[:2])
	c.Node(3).Stop()
	harness.CreateTopic(t, c.Brokers()[:2], "t", 1, 2, nil)
	var moves kadm.AlterPartitionAssignmentsReq
	moves.Assign("t", 0, []int32{1, 3})
	if answers, err := kadm.NewClient(client).AlterPartitionAssignments(t.Context(), moves); err != nil || answers.Error() != nil {
		t.Fatal(err, answers.Error())
	}
	plan := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(plan, []byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,3]}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	out := harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "",
		"--bootstrap-server="+c.Node(1).Kafka, "--reassignment-json-file="+plan, "--cancel", "--preserve-throttles") // it would wait for broker 3 to clear them
	if !strings.Contains(out, "Successfully cancelled") {
		t.Errorf("--cancel:\n%s", out)
	}
	if p := harness.AwaitInSync(t, c.Brokers()[:2])["t"].Partitions[0]; len(p.Replicas) != 2 {
		t.Errorf("replicas %v", p.Replicas)
	}
}

func balance(t *testing.T, c *harness.Cluster, args ...string) string {
	t.Helper()
	out, err := fixture.RunCLI(t, "", append([]string{"cluster", "balance", "-b", c.Node(1).Kafka}, args...)...)
	if err != nil {
		t.Fatalf("cluster balance %v: %v\n%s", args, err, out)
	}
	return out
}

// During a reassignment, Metadata lists both old and new replicas. The balancer must plan from the
// target replicas only.
func TestBalanceCountsMovesThatAreUnderWay(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		admin := kadm.NewClient(harness.Client(t, c.Brokers()[:2]))
		c.Node(3).Stop() // so the moves do not end
		harness.CreateTopic(t, c.Brokers()[:2], "t", 8, 2, nil)
		var moves kadm.AlterPartitionAssignmentsReq
		for p := range int32(8) {
			moves.Assign("t", p, []int32{1, 3})
		}
		if answers, err := admin.AlterPartitionAssignments(t.Context(), moves); err != nil || answers.Error() != nil {
			t.Fatal(err, answers.Error())
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			if out := balance(t, c); !strings.Contains(out, "[2 3]") {
				return fmt.Errorf("broker 2 gets none of broker 1's replicas:\n%s", out)
			}
			return nil
		})
	})
}

// `cluster remove` names the brokers that it waits for and tolerates topic deletion. It fails if a
// new topic has its only replica on the broker.
func TestRemoveWhileTopicsChange(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		client := harness.Client(t, c.Brokers()[:2])
		create := func(name string, partitions int32) {
			topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
			for p := range partitions {
				topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{3}})
			}
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Topics = append(req.Topics, topic)
			if resp, err := req.RequestWith(t.Context(), client); err != nil || resp.Topics[0].ErrorCode != 0 {
				t.Fatal(resp, err)
			}
		}
		create("a", 1)
		create("deleted", 50) // not all of them move at once
		c.Node(3).Stop()
		fixture.AwaitCLI(t, "", "cluster", "remove", "3", "-b", c.Node(1).Kafka) // it fails until all know that the broker is away
		remove := harness.StartCLI(t, "", "cluster", "remove", "3", "--yes", "-b", c.Node(1).Kafka)
		remove.AwaitOutput("a-0 is waiting for offline brokers: [3]")
		if _, err := kadm.NewClient(client).DeleteTopic(t.Context(), "deleted"); err != nil {
			t.Fatal(err)
		}
		create("late", 1)
		c.Node(3).Start()
		remove.AwaitOutput("broker 3 has the only replica of")
		if remove.Wait() == nil {
			t.Error("cluster remove succeeded although a replica remains")
		}
	})
}

// Kafka's tool moves replicas between the directories of a broker, and `cluster balance` spreads
// them again.
func TestReplicasMoveBetweenLogDirs(t *testing.T) {
	t.Parallel()
	c := harness.Prepare(t, harness.Options{Nodes: 1})
	n := c.Node(1)
	first, second := filepath.Join(c.Dir, "a"), filepath.Join(c.Dir, "b")
	n.Configure(map[string]string{"log.dirs": first + "," + second})
	n.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 2, 1, nil) // one in each
	var h check.History
	p := harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{Interval: time.Millisecond})
	p.AwaitAcks(t, 200)
	plan := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(plan, fmt.Appendf(nil, `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":[%q]},{"topic":"t","partition":1,"replicas":[1],"log_dirs":[%q]}]}`,
		second, second), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(what ...string) string {
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "", append(what, "--bootstrap-server="+c.Bootstrap(), "--reassignment-json-file="+plan)...)
	}
	fixture.WantContains(t, run("--execute", "--replica-alter-log-dirs-throttle=10000000"), "10000000")
	testtool.Eventually(t, harness.StartLimit, func() error {
		out := run("--verify")
		for _, done := range []string{"Reassignment of replica t-0-1 completed successfully.", "Reassignment of replica t-1-1 completed successfully."} {
			if !strings.Contains(out, done) {
				return fmt.Errorf("--verify:\n%s", out)
			}
		}
		return nil
	})
	p.AwaitAcks(t, 200)
	if failed := p.Stop(t); len(failed) > 0 {
		t.Errorf("%d records failed, the first with %v", len(failed), failed[0])
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if left, _ := filepath.Glob(filepath.Join(first, "partitions", "t-*")); len(left) > 0 {
			return fmt.Errorf("there is still %v", left)
		}
		return nil
	})
	if out := balance(t, c); !strings.Contains(out, first) {
		t.Errorf("no plan for the empty directory:\n%s", out)
	}
	out := balance(t, c, "--yes")
	if back, _ := filepath.Glob(filepath.Join(first, "partitions", "t-?")); len(back) != 1 {
		t.Errorf("the empty directory has got %v:\n%s", back, out)
	}
	n.Kill()
	n.Start()
	c.AwaitServing()
	final := harness.ReadAll(t, c.Brokers(), "t", "final")
	h.Fail(t, final, append(check.NoLoss(h.Acks(), final), check.NoDuplicate(final)...))
}
