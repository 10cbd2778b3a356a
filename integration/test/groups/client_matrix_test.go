//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// For each client library, two members share a topic, consume it and commit. One is killed, and the
// other must take over from the committed offsets.
func TestTakeoverWithEveryClient(t *testing.T) {
	t.Parallel()
	for name, dialects := range map[string][]consumers.Client{
		"ZooKeeper": {
			consumers.HighLevel("0.8.1.1", testtool.Kafka081), consumers.HighLevel("0.8.2.2", testtool.Kafka082, "offsets.storage=kafka", "dual.commit.enabled=false"),
			consumers.HighLevel("0.9.0.1", testtool.Kafka090), consumers.HighLevel("0.10.2.2", testtool.Kafka0102), consumers.HighLevel("1.1.1", testtool.Kafka111),
			consumers.Script("pykafka 2.8.0", testtool.PyKafka, true, consumers.PykafkaMember), consumers.Script("kafka-node 2.6.1", testtool.Node, true, consumers.KafkaNodeMember),
			consumers.GoClient("wvanbergen", "wvanbergen", true, nil),
		},
		"classic": consumers.ClassicClients(),
	} {
		t.Run(name, func(t *testing.T) { membersOn(t, fixture.NewTarget(t), dialects) })
	}
}

func membersOn(t *testing.T, to fixture.Target, dialects []consumers.Client) {
	t.Helper()
	var conn *zk.Conn
	if to.ZooKeeper != "" {
		conn = fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...)
	}
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	var groups []*consumers.Group
	for _, d := range dialects {
		groups = append(groups, consumers.NewGroup(t, to, d))
	}
	begun := time.Now()
	alone := func(g *consumers.Group, check func() error) {
		t.Helper()
		testtool.Eventually(t, fixture.StepTimeout, func() error {
			for _, m := range g.Members {
				if !m.Killed && !m.Alive() {
					t.Fatalf("%s %s has ended:\n%s", g.Name, m.ID, m.Tail(20))
				}
			}
			return check()
		})
	}
	each := func(what string, check func(g *consumers.Group) error) {
		t.Helper()
		for _, g := range groups {
			alone(g, func() error { return check(g) })
		}
		t.Logf("%s after %v", what, time.Since(begun).Round(100*time.Millisecond))
	}
	for _, g := range groups {
		for _, who := range []string{"a", "b"} {
			g.Members = append(g.Members, g.Start(t, to, g.ID, g.ID, who))
		}
		if g.UsesZooKeeper { // one group after the other: each JVM that starts takes a core
			alone(g, func() error { return g.CheckAssigned(conn, admin, 2) })
		}
	}
	each("assigned", func(g *consumers.Group) error { return g.CheckAssigned(conn, admin, 2) })
	each("all read", func(g *consumers.Group) error { return g.CheckReceived(t, 0, fixture.PerPartition, g.Members...) })
	each("all committed", func(g *consumers.Group) error { return g.CheckCommitted(admin, fixture.PerPartition) })
	before := map[*consumers.Group]int{}
	for _, g := range groups {
		g.Members[0].Killed = true
		g.Members[0].Kill()
		seen, _ := g.Members[1].Received(t)
		before[g] = len(seen)
		fixture.Fill(t, to.Brokers, g.ID, fixture.PerPartition, 2*fixture.PerPartition)
	}
	each("taken over", func(g *consumers.Group) error { return g.CheckAssigned(conn, admin, 1) })
	each("resumed", func(g *consumers.Group) error {
		return g.CheckReceived(t, fixture.PerPartition, 2*fixture.PerPartition, g.Members[1])
	})
	each("committed", func(g *consumers.Group) error { return g.CheckCommitted(admin, 2*fixture.PerPartition) })
	for _, g := range groups {
		records, others := g.Members[1].Received(t)
		again := 0
		for _, r := range records[before[g]:] {
			if r.Offset < fixture.PerPartition {
				again++
			}
		}
		if again > 0 {
			t.Errorf("%s: %d records that were committed before the kill were received after it", g.Name, again)
		}
		t.Logf("%s: %d records, %d of them more than once; %v", g.Name, len(records), again, tail(others, 6))
	}
}

func tail(all []string, n int) []string { return all[max(0, len(all)-n):] }
