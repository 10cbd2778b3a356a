//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package clients

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// refusals has the topic settings by which a broker refuses the first of six batches, whose keys are 0 to 5.
var refusals = map[string]map[string]*string{
	"too-large": {"max.message.bytes": new("10000")},
	"no-key":    {"cleanup.policy": new("compact")},
	"timestamp": {"message.timestamp.before.max.ms": new("3600000")},
	retriable:   {"min.insync.replicas": new("3")},
}

// retriable refuses every batch until the test lowers the setting.
const retriable = "too-few-replicas"

// delivery lists keys.
type delivery struct{ acknowledged, stored string }

// Idempotent producers send further batches while their first is being refused.
func TestRefusedFirstBatchLikeKafka44(t *testing.T) {
	var kafka, ours map[string]delivery
	t.Run("Kafka", func(t *testing.T) { kafka = refuseFirstBatches(t, true) })
	t.Run("barnabas", func(t *testing.T) { ours = refuseFirstBatches(t, false) })
	for topic, want := range kafka {
		t.Logf("%s: Kafka %+v, barnabas %+v", topic, want, ours[topic])
		if strings.HasSuffix(topic, retriable) { // Kafka sometimes lets a later batch overtake the first
			want = delivery{"012345", "012345"}
		}
		want.stored = want.acknowledged // Kafka 4.4 loses an acknowledged record of Java 1.1.1
		if topic == "java-1.1.1-no-key" {
			// As on Kafka 1.1.1, this client gets CORRUPT_MESSAGE and retries for ever. How many batches it
			// has sent by then depends on timing.
			want = delivery{ours[topic].acknowledged, ours[topic].acknowledged}
		}
		if ours[topic] != want {
			t.Errorf("%s: %+v, want %+v", topic, ours[topic], want)
		}
	}
}

// refuseFirstBatches returns the result for each topic. A client's arguments are the brokers, the prefix of
// its topics and the refusals. For each it prints "sent REFUSAL", then "acknowledged REFUSAL KEYS".
func refuseFirstBatches(t *testing.T, kafka bool) map[string]delivery {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	python := testtool.Need(t, testtool.Python)
	clients := map[string]*exec.Cmd{
		"java-1.1.1-": testtool.JavaCommand(ctx, t, testtool.Kafka111, "testdata/Refused.java"),
		"java-4.4-":   testtool.JavaCommand(ctx, t, testtool.Kafka44, "testdata/Refused.java"),
		"librdkafka-": exec.CommandContext(ctx, python, "testdata/refused.py", "librdkafka"),
		"aiokafka-":   exec.CommandContext(ctx, python, "testdata/refused.py", "aiokafka"),
	}
	c := harness.Start(t, harness.Options{Nodes: 3, Kafka44: kafka})
	brokers := c.Brokers()[:2]
	for prefix, cmd := range clients {
		cmd.Args = append(cmd.Args, strings.Join(brokers, ","), prefix)
		for refusal, settings := range refusals {
			harness.CreateTopic(t, brokers, prefix+refusal, 1, 3, settings)
			cmd.Args = append(cmd.Args, refusal)
		}
	}
	c.Node(3).Stop()
	admin, results := kadm.NewClient(harness.Client(t, brokers)), map[string]delivery{}
	for prefix, cmd := range clients {
		stdout, err := cmd.StdoutPipe()
		cmd.Stderr = t.Output()
		if err := errors.Join(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if words := strings.Split(lines.Text(), " "); words[0] == "acknowledged" {
				results[prefix+words[1]] = delivery{words[2], storedKeys(ctx, t, brokers, prefix+words[1])}
			} else if lines.Text() == "sent "+retriable {
				time.Sleep(3 * time.Second) // for some retries
				if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}, prefix+retriable); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v", prefix, err)
		}
	}
	if len(results) != len(clients)*len(refusals) {
		t.Errorf("results are missing: %v", results)
	}
	return results
}

// storedKeys ends a topic with a marker, and returns the keys before it.
func storedKeys(ctx context.Context, t *testing.T, brokers []string, topic string) (keys string) {
	client := harness.Client(t, brokers, kgo.ConsumeTopics(topic), kgo.DefaultProduceTopic(topic))
	err := client.ProduceSync(ctx, kgo.KeyStringRecord("end", "")).FirstErr()
	for ; err == nil; err = ctx.Err() {
		for _, r := range client.PollFetches(ctx).Records() {
			if string(r.Key) == "end" {
				return keys
			}
			keys += string(r.Key)
		}
	}
	t.Fatal(err)
	return ""
}
