package groups

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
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
	history := g.Explain()
	t.Log(history)
	fixture.WantContains(t, history, "mixed group  join: ", "members 6 -> 7", "members 7 -> 6") // neither kind has seven
}
