//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A member that is busy between polls cannot release partitions. A joining ZooKeeper-based consumer
// waits for it without failing.
func TestOldConsumerWaitsForABusyMember(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	for _, balancer := range []string{"range", "consumer"} {
		t.Run(balancer, func(t *testing.T) {
			g := consumers.NewMixedGroup(t, to, "busy-"+balancer)
			busy := consumers.GoClient("franz-go "+balancer, "franz", false, func(o *member.Options) {
				o.Balancer, o.Careful, o.Busy = balancer, true, 30*time.Second // longer than an old consumer's claims were held
			})
			g.Join(busy, "new")
			g.StartLoad()
			said := func(name, event string) bool {
				_, others := g.All[name].Received(t)
				return strings.Contains(strings.Join(others, "\n"), `"event":"`+event+`"`)
			}
			g.Until("it is busy", func() error {
				if !said("new", "busy") {
					return errors.New("not yet")
				}
				return nil
			})
			g.Join(consumers.HighLevel("0.8.2.2", testtool.Kafka082, "rebalance.max.retries=1"), "old")
			g.Until("with an old consumer", func() error { return g.CheckAssigned(1, 1) })
			if said("old", "failed") || said("old", "gaveup") {
				t.Errorf("the old consumer's rebalance failed: %s", g.All["old"].Tail(20))
			}
			g.Finish()
		})
	}
}

// Single-topic members join and leave a group whose ZooKeeper-based consumer reads two topics.
// Every partition gets an owner and no rebalance fails, even with round-robin, which requires
// identical subscriptions.
func TestMembersOfOtherTopics(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	for _, strategy := range []string{"range", "roundrobin"} {
		t.Run(strategy, func(t *testing.T) {
			group, topics := "topics-"+strategy, []string{strategy + "-a", strategy + "-b"}
			for _, topic := range topics {
				harness.CreateTopic(t, to.Brokers, topic, 6, to.Replicas, nil)
			}
			conn, admin := fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...), kadm.NewClient(harness.Client(t, to.Brokers))
			owned := func(when string, ofOld ...int) {
				t.Helper()
				testtool.Eventually(t, fixture.StepTimeout, func() error {
					for i, topic := range topics {
						olds, err := consumers.ZnodeOwners(conn, group, topic)
						if err != nil {
							return err
						}
						all, err := consumers.AssignedOwners(admin, group, topic, true)
						if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
							return err
						}
						if len(olds) != ofOld[i] || len(all) != 6-len(olds) && len(all) != 6 { // the coordinator also lists ZooKeeper-based members
							return fmt.Errorf("%s: of %s the old consumer has %v, members in all %v", when, topic, olds, all)
						}
					}
					return nil
				})
			}
			old := consumers.HighLevel("0.8.2.2", testtool.Kafka082, "partition.assignment.strategy="+strategy).Start(t, to, group, strings.Join(topics, ","), "old")
			owned("alone", 6, 6)
			a := consumers.CommittingClient("consumer").Start(t, to, group, topics[0], "reads-a")
			if strategy == "range" {
				owned("with a member that reads a", 3, 6)
			} else {
				testtool.Eventually(t, fixture.StepTimeout, func() error {
					if said := (&consumers.MixedGroup{T: t, Target: to, ID: group}).Explain(); !strings.Contains(said, "keep all partitions of their topics") {
						return errors.New(said)
					}
					return nil
				})
				owned("with a member that reads a", 6, 6)
			}
			consumers.CommittingClient("cooperative").Start(t, to, group, topics[1], "reads-b")
			owned("with a member for each", 3, 3)
			if err := a.Stdin.Close(); err != nil {
				t.Fatal(err)
			}
			if strategy == "range" {
				owned("with a member that reads b", 6, 3)
			} else {
				owned("with a member that reads b", 6, 6)
			}
			if _, said := old.Received(t); strings.Contains(strings.Join(said, " "), `"event":"failed"`) {
				t.Errorf("the old consumer failed: %s", said)
			}
		})
	}
}

// Mixed groups work with other assignors too: kafka-node's, and the JVM's round-robin, which
// changed in 1.0. The coordinator infers the assignor from the claims.
func TestOtherOldConsumersMix(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	for _, d := range []consumers.Client{
		consumers.Script("kafka-node 2.6.1", testtool.Node, true, consumers.KafkaNodeMember),
		consumers.HighLevel("0.10.2.2", testtool.Kafka0102, "partition.assignment.strategy=roundrobin"),
		consumers.HighLevel("1.1.1", testtool.Kafka111, "partition.assignment.strategy=roundrobin"),
	} {
		t.Run(d.Name, func(t *testing.T) {
			g := consumers.NewMixedGroup(t, to, strings.ToLower(strings.ReplaceAll(d.Name, " ", "-")))
			g.Join(d, "old1", "old2")
			g.Until("two old consumers", func() error { return g.CheckAssigned(2, 0) })
			g.StartLoad()
			g.Join(consumers.CommittingClient("consumer"), "new1")
			g.Join(consumers.CommittingClient("cooperative"), "new2")
			g.Until("with two others", func() error { return g.CheckAssigned(2, 2) })
			g.Producer.AwaitAcks(t, 500)
			g.Leave("new1")
			g.Until("with one", func() error { return g.CheckAssigned(2, 1) })
			g.Finish()
			t.Log(g.Explain())
		})
	}
}
