//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/groupcoord/fetchgate"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// TestFrozenOldMember freezes one of two consumers until its session has expired and the other has
// taken over. When it wakes, it gets none of the missed records while it is fenced. It then
// rejoins, and both members read their partitions, as does a simple consumer with the same address
// and client ID.
func TestFrozenOldMember(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	for i, m := range []struct {
		consumers.Client
		beside string // client id of a simple consumer of partition 0
		lowers bool   // on waking, it commits stale offsets that cannot be distinguished from the new owner's
	}{
		{Client: consumers.HighLevel("0.8.2.2", testtool.Kafka082)},
		{Client: consumers.HighLevel("0.8.2.2 client.id", testtool.Kafka082, "client.id=app", "auto.commit.interval.ms=200"), beside: "app"},
		{Client: consumers.HighLevel("1.1.1 client.id offsets.storage=kafka", testtool.Kafka111, "client.id=app", "offsets.storage=kafka", "dual.commit.enabled=false")},
		{Client: consumers.Script("kafka-node 2.6.1", testtool.Node, true, strings.Replace(consumers.KafkaNodeMember, "group, {session", "undefined, {session", 1)), lowers: true},
		{Client: consumers.Script("pykafka 2.8.0", testtool.PyKafka, true, consumers.PykafkaMember), lowers: true},
	} {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			frozenOldMember(t, to, m.Client, fmt.Sprint("frozen-", i), m.beside, m.lowers)
		})
	}
}

func frozenOldMember(t *testing.T, to fixture.Target, d consumers.Client, topic, beside string, lowers bool) {
	conn := fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...)
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	harness.CreateTopic(t, to.Brokers, topic, fixture.Partitions, to.Replicas, nil)
	g := &consumers.Group{Client: d, ID: topic}
	for _, name := range []string{"a", "b"} {
		g.Members = append(g.Members, d.Start(t, to, topic, topic, name))
	}
	until := func(check func() error) { t.Helper(); testtool.Eventually(t, fixture.StepTimeout, check) }
	until(func() error { return g.CheckAssigned(conn, admin, 2) })
	fixture.Fill(t, to.Brokers, topic, 0, fixture.PerPartition)
	until(func() error { return g.CheckReceived(t, 0, fixture.PerPartition, g.Members...) })
	until(func() error { return g.CheckCommitted(admin, fixture.PerPartition) })
	reads := func(int64) {}
	if beside != "" {
		client := harness.Client(t, to.Brokers, kgo.ClientID(beside), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}}))
		next := int64(0)
		reads = func(end int64) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), fixture.StepTimeout)
			defer cancel()
			for next < end {
				client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { next = r.Offset + 1 })
				if ctx.Err() != nil {
					t.Fatalf("a simple consumer beside the group has read up to %d of %d", next, end)
				}
			}
		}
		// Partition 0's owner is frozen.
		owners, err := consumers.ZnodeOwners(conn, topic, topic)
		if err != nil {
			t.Fatal(err)
		}
		records, _ := g.Members[1].Received(t)
		for _, r := range records {
			if r.Partition == 0 && r.Offset > fixture.PerPartition/2 {
				g.Members[0], g.Members[1] = g.Members[1], g.Members[0]
				break
			}
		}
		t.Logf("owners %v", owners)
	}
	reads(fixture.PerPartition)

	// Only a connection that has fetched can be fenced, and a JVM consumer reconnects after each
	// rebalance. The last rebalance may have just ended, and a fetch without records is not
	// observable.
	time.Sleep(5 * time.Second)
	a, b := g.Members[0], g.Members[1]
	frozen := time.Now()
	if err := a.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Signal(syscall.SIGCONT) })
	until(func() error { return g.CheckAssigned(conn, admin, 1) })
	t.Logf("the successor took over %v after the freeze", time.Since(frozen).Round(10*time.Millisecond))
	fixture.Fill(t, to.Brokers, topic, fixture.PerPartition, 2*fixture.PerPartition)
	until(func() error { return g.CheckReceived(t, fixture.PerPartition, 2*fixture.PerPartition, b) })
	until(func() error { return g.CheckCommitted(admin, 2*fixture.PerPartition) })
	reads(2 * fixture.PerPartition)
	// A broker that has yet to apply the commit sees a fetch at the committed offset, which could be
	// the new owner's and is never fenced.
	for server := range strings.SplitSeq(to.ZooKeeper, ",") {
		if _, err := fixture.DialZK(t, server).Sync("/"); err != nil {
			t.Fatal(err)
		}
	}
	woken := time.Now()
	if err := a.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	for to.Cluster != nil && !lowers {
		time.Sleep(100 * time.Millisecond)
		records, _ := a.Received(t)
		if time.Since(woken) >= fetchgate.MaxDelay {
			break
		}
		if slices.ContainsFunc(records, func(r consumers.Position) bool { return r.Offset >= fixture.PerPartition }) {
			t.Fatalf("%v after waking, the member has records that its successor had committed", time.Since(woken))
		}
	}
	until(func() error { return g.CheckAssigned(conn, admin, 2) })
	fixture.Fill(t, to.Brokers, topic, 2*fixture.PerPartition, 3*fixture.PerPartition)
	until(func() error { return g.CheckReceived(t, 2*fixture.PerPartition, 3*fixture.PerPartition, a, b) })
	reads(3 * fixture.PerPartition)
}
