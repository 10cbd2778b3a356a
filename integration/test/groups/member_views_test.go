package groups

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// deployment is a group of JVM consumers. Its name and its topic's are deployed.
type deployment struct {
	t    *testing.T
	conn *zk.Conn
	jvms []*consumers.Member
}

const deployed, deployedPartitions = "deployed", 20

// send makes consumer n join or leave. Its ID has the form that the JVM consumer generates.
func (d *deployment) send(command string, n int) {
	if _, err := fmt.Fprintf(d.jvms[n%len(d.jvms)].Stdin, "%s host-1700000000000-%08x\n", command, n); err != nil {
		d.t.Fatal(err)
	}
}

// settle waits until the members share the partitions evenly, and returns each one's latest claim.
func (d *deployment) settle(members int) (claimed map[string]int64) {
	d.t.Helper()
	testtool.Eventually(d.t, fixture.StepTimeout, func() error {
		shares, before := map[string]int{}, claimed
		claimed = map[string]int64{}
		for p := range deployedPartitions {
			owner, stat, err := d.conn.Get(fmt.Sprintf("/consumers/%s/owners/%[1]s/%d", deployed, p))
			if err != nil {
				return fmt.Errorf("partition %d: %w", p, err)
			}
			shares[string(owner)]++
			claimed[string(owner)] = max(claimed[string(owner)], stat.Czxid)
		}
		sizes := slices.Collect(maps.Values(shares))
		if len(shares) != members || slices.Max(sizes)-slices.Min(sizes) > 1 || !maps.Equal(before, claimed) {
			return fmt.Errorf("shares %v, want %d members", shares, members)
		}
		return nil
	})
	return claimed
}

// Consumers of five releases and both assignors share a group. Replacing one interrupts only the two that
// stand in for it, and a failover or restart of the brokers interrupts none.
func TestMemberViews(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	harness.CreateTopic(t, to.Brokers, deployed, deployedPartitions, to.Replicas, nil)
	d := &deployment{t: t, conn: fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...)}
	const roundRobin, members = "partition.assignment.strategy=roundrobin", 10
	for _, client := range []consumers.Client{
		consumers.HighLevel("0.8.1.1", testtool.Kafka081), consumers.HighLevel("0.8.2.2", testtool.Kafka082, roundRobin),
		consumers.HighLevel("0.9.0.1", testtool.Kafka090, "offsets.storage=kafka"), consumers.HighLevel("0.10.2.2", testtool.Kafka0102),
		consumers.HighLevel("1.1.1", testtool.Kafka111, roundRobin),
	} {
		client.Idle, client.Session = true, 2*consumers.MixedSession
		d.jvms = append(d.jvms, client.Start(t, to, deployed, deployed, "old"))
	}
	for n := range members {
		d.send("join", n)
	}
	d.settle(members)
	var history check.History
	producer := harness.Produce(t, to.Brokers, deployed, &history, harness.ProducerOptions{Interval: 5 * time.Millisecond,
		Opts: []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}})
	awaitFetching := func() { // a member that is still rebalancing at the next change rebalances again
		producer.AwaitAcks(t, 200)
		d.verifyReadOnce(history.Acks())
		testtool.Eventually(t, fixture.StepTimeout, func() error {
			for _, n := range to.Cluster.Nodes {
				if text := fixture.AdminText(t, n.Admin, "/v1/groups/"+deployed+"/rebalances"); strings.Contains(text, "has not finished") {
					return errors.New(text)
				}
			}
			return nil
		})
	}
	awaitFetching()
	before := d.settle(members)
	for n := range d.jvms {
		d.send("leave", n)
		d.settle(members - 1)
		d.send("join", members+n)
		d.settle(members)
		awaitFetching()
		after := d.settle(members)
		maps.DeleteFunc(before, func(member string, claimed int64) bool { return after[member] != claimed })
		if len(before) < members-3 {
			t.Errorf("replacing consumer %d left only %d members undisturbed", n, len(before))
		}
		before = after
	}
	const mode = "assigned by the coordinator"
	fixture.WantContains(t, fixture.AwaitCLI(t, mode, "group", "describe", deployed, "-b", to.Bootstrap), "last moved: "+deployed)
	fixture.WantContains(t, fixture.AwaitCLI(t, mode, "group", "explain", deployed, "-a", to.Cluster.Nodes[0].Admin), "moved: "+deployed)
	fixture.WantContains(t, fixture.AdminText(t, to.Cluster.Nodes[0].Admin, "/groups/"+deployed), mode, "Moved "+deployed)

	coordinator := to.Cluster.Node(harness.Controller(t, to.Brokers))
	coordinator.Kill()
	coordinator.Start()
	for _, n := range to.Cluster.Nodes {
		to.Cluster.AwaitServing() // the ISRs can still list a node that was just killed
		harness.AwaitInSync(t, to.Brokers, deployed)
		n.Stop()
		n.Start()
	}
	producer.AwaitAcks(t, 200)
	if failed := producer.Stop(t); len(failed) > 0 {
		t.Errorf("%d records failed, first: %v", len(failed), failed[0])
	}
	d.verifyReadOnce(history.Acks())
	if after := d.settle(members); !maps.Equal(before, after) {
		t.Errorf("broker restarts changed the claims from %v to %v", before, after)
	}
}

func (d *deployment) verifyReadOnce(acked []check.Record) {
	testtool.Eventually(d.t, fixture.StepTimeout, func() error {
		received := map[consumers.Position]int{}
		for _, jvm := range d.jvms {
			records, events := jvm.Received(d.t)
			for _, r := range records {
				if received[r]++; received[r] > 1 {
					d.t.Fatalf("%+v was received twice", r)
				}
			}
			if all := strings.Join(events, "\n"); strings.Contains(all, `"gaveup"`) {
				d.t.Fatalf("a consumer gave up:\n%s", all)
			}
		}
		for _, r := range acked {
			if received[consumers.Position{Partition: r.Partition, Offset: r.Offset}] == 0 {
				return fmt.Errorf("offset %d of partition %d was not received", r.Offset, r.Partition)
			}
		}
		return nil
	})
}
