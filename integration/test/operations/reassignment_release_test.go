//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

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

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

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
