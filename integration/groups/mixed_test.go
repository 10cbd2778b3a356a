package groups

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/consumers"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Three 0.8.2.2 consumers, two classic members and two KIP-848 members share one group while
// members join and leave. Every record is consumed, and no partition has two owners.
func TestMembersOfAllKinds(t *testing.T) {
	t.Parallel()
	g := consumers.NewMixedGroup(t, fixture.SharedTarget(t), "mixed")
	g.StartOld()
	g.JoinOld("a", "b", "c")
	g.Until("three old consumers", func() error { return g.CheckAssigned(3, 0) })
	g.StartLoad()
	mortal := consumers.CommittingClient("range")
	mortal.Session = consumers.MixedSession / 2 // it is to be killed
	g.Join(consumers.CommittingClient("range"), "f1")
	g.Join(mortal, "f2")
	g.Until("with two classic members", func() error { return g.CheckAssigned(3, 2) })
	g.Join(consumers.Java44("consumer"), "j1", "j2")
	g.Until("with two consumer members", func() error { return g.CheckAssigned(3, 4) })
	g.Producer.AwaitAcks(t, 500)
	g.LeaveOld("b")
	g.Until("without one old consumer", func() error { return g.CheckAssigned(2, 4) })
	g.Leave("f1")
	g.Until("without one classic member", func() error { return g.CheckAssigned(2, 3) })
	g.JoinOld("d")
	g.Until("with another old consumer", func() error { return g.CheckAssigned(3, 3) })
	clean := g.Duplicates()
	coordinator := g.Target.Cluster.Node(harness.Controller(t, g.Target.Brokers))
	coordinator.Kill()
	g.Until("with another coordinator", func() error { return g.CheckAssigned(3, 3) })
	coordinator.Start()
	g.Kill("f2")
	g.Producer.AwaitAcks(t, 500)
	g.LeaveOld("a")
	g.LeaveOld("c")
	g.LeaveOld("d")
	g.Until("two new ones alone", func() error { return g.CheckAssigned(0, 2) })
	g.Finish()
	if clean != "" {
		t.Errorf("records were received again although nobody had crashed: %s", clean)
	}
	t.Log(g.Explain())
}

// Six ZooKeeper-based consumers are replaced one by one with Kafka-protocol members and back, under
// load, without loss, duplicates or double ownership.
func TestRollingMoveThereAndBack(t *testing.T) {
	t.Parallel()
	g := consumers.NewMixedGroup(t, fixture.SharedTarget(t), "moved")
	g.StartOld()
	olds := []string{"a", "b", "c", "d", "e", "f"}
	g.JoinOld(olds...)
	g.StartControlGroup()
	g.Until("six old consumers", func() error { return g.CheckAssigned(6, 0) })
	g.StartLoad()
	for i, old := range olds {
		d := consumers.CommittingClient("cooperative")
		if i%2 == 1 {
			d = consumers.CommittingClient("consumer")
		}
		g.Join(d, "n"+old)
		g.Until(fmt.Sprintf("%d new ones", i+1), func() error { return g.CheckAssigned(6-i, i+1) })
		g.LeaveOld(old)
		g.Until(fmt.Sprintf("%d old ones", 5-i), func() error { return g.CheckAssigned(5-i, i+1) })
	}
	g.Producer.AwaitAcks(t, 500)
	g.VerifyMoved("new")
	for i, old := range olds {
		g.JoinOld(old + "2")
		g.Until(fmt.Sprintf("%d old ones again", i+1), func() error { return g.CheckAssigned(i+1, 6-i) })
		g.Leave("n" + old)
		g.Until(fmt.Sprintf("%d new ones left", 5-i), func() error { return g.CheckAssigned(i+1, 5-i) })
	}
	g.VerifyMoved("zookeeper")
	g.Finish()
	if again := g.Duplicates(); again != "" {
		t.Errorf("records were received again although nobody had crashed: %s", again)
	}
	t.Log(g.Explain())
}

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
