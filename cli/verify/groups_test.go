package verify

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// withTwoPartitions returns a group workload without groups, on a kfake broker whose topics have two
// partitions.
func withTwoPartitions(t *testing.T) (gs *groups, c *kfake.Cluster, produce func(partition int32)) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "verify-0-records", "verify-0-transactions"),
		kfake.BrokerConfigs(map[string]string{"group.consumer.heartbeat.interval.ms": "100"}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	l := newLoad(ctx, Options{Brokers: c.ListenAddrs()})
	client, err := l.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	l.admin = kadm.NewClient(client)
	t.Cleanup(l.admin.Close)
	t.Cleanup(l.endClients)
	return newRun(l).groups, c, func(partition int32) {
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: l.recordsTopic, Partition: partition}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// Two groups that share an ownership history simulate a split-brain coordinator: each assigns all
// partitions to its member and accepts its commits.
func TestTwoOwnersAreFound(t *testing.T) {
	t.Parallel()
	gs, _, produce := withTwoPartitions(t)
	one, other := gs.add("one"), gs.add("other")
	other.owners = one.owners
	for _, g := range gs.all {
		if err := gs.startMember(g, g.name); err != nil {
			t.Fatal(err)
		}
	}
	var v Verdict
	for len(v.Faults) == 0 && clock.Sleep(gs.readers.ctx, 10*time.Millisecond) {
		produce(0)
		gs.verifyOwners(&v)
	}
	if len(v.Faults) == 0 || v.Faults[0].Rule != "two owners" {
		t.Error(v.Faults)
	}
}

func TestPartitionWithoutReaderIsFound(t *testing.T) {
	t.Parallel()
	gs, _, produce := withTwoPartitions(t)
	gs.o.Patience = 50 * time.Millisecond
	complete, half := gs.add("complete"), gs.add("half")
	produce(0)
	produce(1)
	complete.receive(check.Record{Partition: 0})
	complete.receive(check.Record{Partition: 1})
	half.receive(check.Record{Partition: 0})
	var faults []check.Fault
	for len(faults) == 0 && gs.readers.ctx.Err() == nil { // ListOffsets may miss the short timeout
		faults = gs.awaitProgress(gs.readers.ctx)
	}
	if got := fmt.Sprint(faults); got != "[no reader: group verify-0-half stalled at offset 0 of verify-0-records-1 for 50ms, and the end was 1]" {
		t.Error(got)
	}
}

func TestGroupThatCannotCommitIsStalled(t *testing.T) {
	t.Parallel()
	gs, c, produce := withTwoPartitions(t)
	c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, errors.New("no answer"), true
	})
	g := gs.add("reading")
	if err := gs.startMember(g, g.name, kgo.RequestRetries(0)); err != nil {
		t.Fatal(err)
	}
	for g.received.Count() < minSuccesses && clock.Sleep(gs.readers.ctx, 10*time.Millisecond) {
		produce(0)
	}
	if got := fmt.Sprint(gs.progress.now()); got != "map[the consumers of group verify-0-reading:0]" || g.received.Count() < minSuccesses {
		t.Errorf("%s, with %d records received", got, g.received.Count())
	}
}
