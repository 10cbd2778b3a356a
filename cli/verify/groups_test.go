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
)

// withTwoPartitions is a run without clients.
func withTwoPartitions(t *testing.T) (r *Run, c *kfake.Cluster, produce func(partition int32)) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "records", "batches"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r = &Run{o: Options{Brokers: c.ListenAddrs()}, name: "verify", records: "records", batches: "batches", writers: newCrew(ctx), readers: newCrew(ctx), answers: newCrew(ctx)}
	r.o.fill()
	r.ledger.begin()
	if r.client, err = r.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		t.Fatal(err)
	}
	r.admin = kadm.NewClient(r.client)
	t.Cleanup(r.admin.Close)
	t.Cleanup(r.endClients)
	return r, c, func(partition int32) {
		if err := r.client.ProduceSync(ctx, &kgo.Record{Topic: r.records, Partition: partition}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// Two groups stand for one whose coordinator is split: each gives the partitions to its member, and takes its commits.
func TestTwoOwnersAreFound(t *testing.T) {
	t.Parallel()
	r, _, produce := withTwoPartitions(t)
	one, other := r.newGroup("one"), r.newGroup("other")
	other.owners = one.owners
	for _, g := range r.groups {
		if err := r.startMember(g, g.name); err != nil {
			t.Fatal(err)
		}
	}
	var v Verdict
	for len(v.Faults) == 0 && pause(r.readers.ctx, 10*time.Millisecond) {
		produce(0)
		r.judgeOwners(&v)
	}
	if len(v.Faults) == 0 || v.Faults[0].Rule != "two owners" {
		t.Error(v.Faults)
	}
}

func TestPartitionWithoutReaderIsFound(t *testing.T) {
	t.Parallel()
	r, _, produce := withTwoPartitions(t)
	r.o.Patience = 50 * time.Millisecond
	whole, half := r.newGroup("whole"), r.newGroup("half")
	produce(0)
	produce(1)
	whole.receive(check.Record{Partition: 0})
	whole.receive(check.Record{Partition: 1})
	half.receive(check.Record{Partition: 0})
	var faults []check.Fault
	for len(faults) == 0 && r.readers.ctx.Err() == nil { // the ends may be told too late
		faults = r.awaitReaders(r.readers.ctx)
	}
	if got := fmt.Sprint(faults); got != "[no reader: group verify-half stood at offset 0 of records-1 for 50ms, and the end was 1]" {
		t.Error(got)
	}
}

func TestGroupThatCannotCommitStandsStill(t *testing.T) {
	t.Parallel()
	r, c, produce := withTwoPartitions(t)
	c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, errors.New("no answer"), true
	})
	g := r.newGroup("reading")
	if err := r.startMember(g, g.name, kgo.RequestRetries(0)); err != nil {
		t.Fatal(err)
	}
	for g.received.Count() < enough && pause(r.readers.ctx, 10*time.Millisecond) {
		produce(0)
	}
	if got := fmt.Sprint(r.progress.now()); got != "map[the consumers of group verify-reading:0]" || g.received.Count() < enough {
		t.Errorf("%s, with %d records received", got, g.received.Count())
	}
}
