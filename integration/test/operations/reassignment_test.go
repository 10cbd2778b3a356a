package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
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
