package operations

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// partitions returns a topic's partitions as a new client sees them.
func (c throttled) partitions(topic string) []kadm.PartitionDetail {
	c.t.Helper()
	m, err := kadm.NewClient(harness.Client(c.t, []string{c.Node(1).Kafka})).Metadata(c.t.Context(), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	return m.Topics[topic].Partitions.Sorted()
}

// ledByOthers counts the partitions whose first replica does not lead.
func (c throttled) ledByOthers(topic string) (n int) {
	c.t.Helper()
	for _, p := range c.partitions(topic) {
		if p.Leader != p.Replicas[0] {
			n++
		}
	}
	return n
}

// A restarted broker leads nothing, although it is the preferred leader of partitions that no plan moves.
func TestMovesEndWithThePreferredLeaders(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := throttled{harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"auto.leader.rebalance.enable": "false"}}), t}
		for _, topic := range []string{"a", "b"} {
			harness.CreateTopic(t, c.Brokers(), topic, 6, 3, nil)
		}
		c.Node(3).Stop()
		fixture.WantContains(t, c.run("topic reassign a:0 --brokers 1,2 --yes"), "reassigned")
		fixture.WantContains(t, c.run("cluster balance --yes"), "could not elect the preferred leader", "topic elect --all")
		c.Node(3).Start()
		c.AwaitServing()
		fixture.AwaitCLI(t, "in sync", "cluster", "health", "--insync", "-a", c.Node(3).Admin)

		c.run("topic reassign a -r 3 --yes")
		if a, b := c.ledByOthers("a"), c.ledByOthers("b"); a > 0 || b == 0 {
			t.Fatalf("%d partitions of the reassigned topic and %d of the other lack their preferred leader", a, b)
		}
		fixture.WantContains(t, c.run("cluster balance"), "to return to the preferred leader", "dry run")
		fixture.WantContains(t, c.run("cluster balance --yes"), "elected the preferred leader of")
		if n := c.ledByOthers("a") + c.ledByOthers("b"); n > 0 {
			t.Errorf("%d partitions lack their preferred leader", n)
		}
		if out := c.run("cluster balance"); out != "no reassignment is needed\n" {
			t.Errorf("a second plan:\n%s", out)
		}
	})
}

func TestReassignAllGrowsEveryTopicAndShowsTheBytes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		harness.CreateTopic(t, c.Brokers(), "small", 1, 1, nil)
		harness.CreateTopic(t, c.Brokers(), "wide", 1, 3, nil)
		awaitFailure(t, "or use --all", c.args("topic reassign -r 2")...)
		awaitFailure(t, "or use --all", c.args("topic reassign t --all -r 2")...)
		out := c.run("topic reassign --all -r 2 --throttle 30kB --yes")
		fixture.WantContains(t, out, "3 of 3 partitions reassigned; 1.0 MB of 1.0 MB copied")
		if !regexp.MustCompile(`(?m)^[\d.]+ kB of 1.0 MB copied \(\w+\)$`).MatchString(out) {
			t.Errorf("no progress during the move:\n%s", out)
		}
		for topic, want := range map[string]int{"t": 2, "small": 2, "wide": 3} {
			if got := c.partitions(topic)[0].Replicas; len(got) != want {
				t.Errorf("%s has the replicas %v, want %d", topic, got, want)
			}
		}
	})
}

func TestCancelEndsARunningBalance(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		running := harness.StartCLI(t, "", c.args("cluster balance --throttle 1kB --yes")...)
		fixture.AwaitCLI(t, "would cancel", c.args("cluster balance --cancel")...)
		fixture.WantContains(t, c.run("cluster balance --cancel --yes"), "cancelled the reassignment of")
		if err := running.Wait(); err == nil || !strings.Contains(running.Output(), "was cancelled") {
			t.Errorf("the cancelled command ended with %v:\n%s", err, running.Output())
		}
		c.wantSettings()
		for _, p := range c.partitions("t") {
			if len(p.Replicas) != 1 || p.Replicas[0] != 1 {
				t.Errorf("t-%d is on %v", p.Partition, p.Replicas)
			}
		}
	})
}

func TestBalanceOutlastsARecreatedTopic(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startThrottled(t, nil)
		running := harness.StartCLI(t, "", c.args("cluster balance --throttle 1kB --yes")...)
		fixture.AwaitCLI(t, "would cancel", c.args("cluster balance --cancel")...)
		c.run("topic delete t --yes")
		c.run("topic create t -p 2 -r 3")
		if err := running.Wait(); err != nil {
			t.Errorf("%v:\n%s", err, running.Output())
		}
	})
}

// The cancelled move would have taken a replica from broker 1 to broker 2.
func TestCancelledMoveOfAnotherCommandFailsOnlyARemovalThatNeedsIt(t *testing.T) {
	for command, fails := range map[string]bool{"cluster balance": false, "cluster remove 3": false, "cluster remove 1": true} {
		t.Run(command, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startThrottled(t, nil)
				c.run("topic reassign t:1 --brokers 3 --yes")
				c.startMove("topic reassign t:0 --brokers 2 --throttle 1kB --yes").Interrupt()
				waiting := harness.StartCLI(t, "", c.args(command+" --yes")...)
				testtool.Eventually(t, harness.StartLimit, func() error {
					if !strings.Contains(waiting.Output(), "waiting for reassignments") {
						return errors.New("the command is not waiting")
					}
					return nil
				})
				c.run("topic reassign t:0 --cancel --yes")
				if err := waiting.Wait(); (err != nil) != fails {
					t.Errorf("the command ended with %v:\n%s", err, waiting.Output())
				}
			})
		})
	}
}
