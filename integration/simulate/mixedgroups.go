package main

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// A migrated cluster with workloads has two more groups, each with a ZooKeeper-based and a classic
// member. The members of the mixed group read every record between them. The sides of the other are
// kept apart, so each of its members must read every record.

const (
	mixedGroup    = "mixed"
	separateGroup = "separate"
)

// mixedGroups holds the running members.
type mixedGroups struct {
	readers []*check.Received // each must get every record
	cancel  context.CancelFunc
	wg      sync.WaitGroup
}

func (r *run) startMixedGroups() {
	r.command("", "config", "set", "group", separateGroup, setting.LegacySides.Name+"="+setting.SidesSeparate)
	ctx, cancel := context.WithCancel(r.ctx)
	both := check.NewReceived(mixedGroup)
	zooKeeperSide := check.NewReceived(separateGroup + " (ZooKeeper side)")
	kafkaSide := check.NewReceived(separateGroup + " (Kafka side)")
	g := &mixedGroups{readers: []*check.Received{both, zooKeeperSide, kafkaSide}, cancel: cancel}
	g.wg.Go(func() { r.consumeThroughZooKeeper(ctx, mixedGroup, both) })
	g.wg.Go(func() { r.consumeClassically(ctx, mixedGroup, both) })
	g.wg.Go(func() { r.consumeThroughZooKeeper(ctx, separateGroup, zooKeeperSide) })
	g.wg.Go(func() { r.consumeClassically(ctx, separateGroup, kafkaSide) })
	r.mixed = g
}

func receive(into *check.Received, rec *kgo.Record) {
	into.Add(check.NewRecord("member", rec.Topic, rec.Partition, rec.Offset, rec.Key, rec.Value))
}

// consumeThroughZooKeeper restarts its consumer after an error, as a service manager would.
func (r *run) consumeThroughZooKeeper(ctx context.Context, group string, into *check.Received) {
	for clock.Sleep(ctx, time.Second) {
		consumer, err := zkconsumer.New(zkconsumer.Config{
			ZooKeeper:          strings.Join(r.zooKeepers(), ","),
			Group:              group,
			Topics:             map[string]int{r.groupTopic: 1},
			FromStart:          true,
			Dial:               harness.DialTimeout,
			Security:           []kgo.Opt{kgo.Dialer(harness.Dial)},
			FetchWait:          time.Second,
			AutoCommitInterval: 5 * time.Second,
			Handle: func(_ context.Context, _ int, rec *kgo.Record) error {
				receive(into, rec)
				return nil
			},
		})
		if err == nil {
			err = consumer.Run(ctx)
		}
		if ctx.Err() == nil {
			r.logf("the ZooKeeper-based member of %s has stopped: %v", group, err)
		}
	}
}

// consumeClassically commits only what it has polled before, which is franz-go's default.
func (r *run) consumeClassically(ctx context.Context, group string, into *check.Received) {
	client, err := kgo.NewClient(append(harness.ClientOptions(r.brokers()), kgo.ConsumerGroup(group), kgo.ConsumeTopics(r.groupTopic),
		kgo.Balancers(kgo.RangeBalancer()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(10*time.Second),
		kgo.MetadataMaxAge(5*time.Second), kgo.RetryBackoffFn(backoff))...)
	if err != nil {
		r.violate("groups", "the classic member of %s cannot start: %v", group, err)
		return
	}
	defer client.Close()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(rec *kgo.Record) { receive(into, rec) })
		clock.Sleep(ctx, time.Second)
	}
}

// finishMixedGroups gives the groups groupBound to read the final records, and stops them.
func (r *run) finishMixedGroups(final []check.Record) {
	defer r.mixed.wg.Wait()
	defer r.mixed.cancel()
	began := time.Now()
	for _, reader := range r.mixed.readers {
		for reader.Count() < len(final) && time.Since(began) < groupBound && r.sleep(time.Second) {
		}
		for _, f := range reader.Missing(final) {
			r.violate(f.Rule, "%s", f.What)
		}
	}
}
