package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// trackedGroup runs franz-go members of one group, and records their assignments and acknowledged
// commits.
type trackedGroup struct {
	t       *testing.T
	brokers []string
	topic   string
	history *check.History

	mu         sync.Mutex
	owned      map[string]map[int32]bool
	acked      map[int32]int64 // committed offset by partition
	generation map[string]int32
	faults     []string
}

func newTrackedGroup(t *testing.T, brokers []string, topic string, h *check.History) *trackedGroup {
	return &trackedGroup{t: t, brokers: brokers, topic: topic, history: h, owned: map[string]map[int32]bool{}, acked: map[int32]int64{},
		generation: map[string]int32{}}
}

// member joins the group and reads and commits until the returned function is called, which leaves.
func (f *trackedGroup) member(name string, balancer kgo.GroupBalancer, more ...kgo.Opt) (leave func()) {
	ctx, cancel := context.WithCancel(context.Background())
	own := func(has bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, ps map[string][]int32) {
			f.mu.Lock()
			defer f.mu.Unlock()
			for _, p := range ps[f.topic] {
				if f.owned[name] == nil {
					f.owned[name] = map[int32]bool{}
				}
				if delete(f.owned[name], p); has {
					f.owned[name][p] = true
				}
			}
		}
	}
	client := harness.Client(f.t, f.brokers, append([]kgo.Opt{kgo.ClientID(name), kgo.ConsumerGroup("classic"), kgo.ConsumeTopics(f.topic), kgo.DisableAutoCommit(),
		kgo.Balancers(balancer), kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(300 * time.Millisecond), kgo.RebalanceTimeout(20 * time.Second),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.OnPartitionsAssigned(own(true)), kgo.OnPartitionsRevoked(own(false)), kgo.OnPartitionsLost(own(false))}, more...)...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			f.poll(ctx, name, client)
		}
	}()
	return func() {
		cancel()
		<-done
		client.Close()
	}
}

func (f *trackedGroup) poll(ctx context.Context, name string, client *kgo.Client) {
	polled, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	fetches := client.PollFetches(polled)
	fetches.EachRecord(func(r *kgo.Record) {
		f.history.Read(check.NewRecord(name, r.Topic, r.Partition, r.Offset, r.Key, r.Value))
	})
	_, generation := client.GroupMetadata()
	f.mu.Lock()
	if generation > 0 && generation < f.generation[name] {
		f.faults = append(f.faults, fmt.Sprintf("%s is in generation %d after %d", name, generation, f.generation[name]))
	}
	f.generation[name] = max(generation, f.generation[name])
	f.mu.Unlock()
	uncommitted := client.UncommittedOffsets()[f.topic]
	if ctx.Err() != nil || len(uncommitted) == 0 {
		return
	}
	commit, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := client.CommitUncommittedOffsets(commit); err != nil {
		return // rebalance or failover: the records will be redelivered
	}
	committed := client.CommittedOffsets()[f.topic]
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := range uncommitted {
		if at, ok := committed[p]; ok && f.owned[name][p] {
			f.acked[p] = max(f.acked[p], at.Offset)
		}
	}
}

// settled checks that every partition has exactly one owner and every member owns a partition.
func (f *trackedGroup) settled(members int, partitions int32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	owner := map[int32]string{}
	for name, ps := range f.owned {
		for p := range ps {
			if owner[p] != "" {
				return fmt.Errorf("partition %d is owned by %s and %s", p, owner[p], name)
			}
			owner[p] = name
		}
	}
	busy := map[string]bool{}
	for _, name := range owner {
		busy[name] = true
	}
	if len(owner) != int(partitions) || len(busy) != members {
		return fmt.Errorf("%d of %d partitions are owned, by %d members", len(owner), partitions, len(busy))
	}
	return nil
}

// checkCommits fails the test if an acknowledged commit was lost.
func (f *trackedGroup) checkCommits() {
	f.t.Helper()
	f.mu.Lock()
	acked := maps.Clone(f.acked)
	f.mu.Unlock()
	admin := kadm.NewClient(harness.Client(f.t, f.brokers))
	testtool.Eventually(f.t, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		offsets, err := admin.FetchOffsets(ctx, "classic")
		if err != nil {
			return err
		}
		for p, want := range acked {
			if got, ok := offsets.Lookup(f.topic, p); !ok || got.At < want {
				f.t.Fatalf("partition %d: offset %d was acknowledged, but OffsetFetch returns %d", p, want, got.At)
			}
		}
		return nil
	})
}

// Members join and leave while the coordinator is repeatedly killed. The group stabilizes each
// time, generations never decrease, no acknowledged commit is lost, and every record is consumed.
func TestClassicGroupLosesItsCoordinator(t *testing.T) {
	for name, balancer := range map[string]kgo.GroupBalancer{"eager": kgo.RangeBalancer(), "cooperative": kgo.CooperativeStickyBalancer()} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) { loseCoordinators(t, balancer) })
		})
	}
}

// TestConsumerGroupLosesItsCoordinator runs the same faults against KIP-848 members.
func TestConsumerGroupLosesItsCoordinator(t *testing.T) {
	harness.Run(t, func(t *testing.T) { loseCoordinators(t, kgo.CooperativeStickyBalancer(), kgo.ServerSideBalancer()) })
}

func loseCoordinators(t *testing.T, balancer kgo.GroupBalancer, more ...kgo.Opt) {
	const partitions, members = 12, 6
	rounds := 2 // TestCoordinatorLost covers the individual protocol steps
	if fixture.Long() {
		rounds = 30
	}
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"group.initial.rebalance.delay.ms": "0", "group.consumer.session.timeout.ms": "6000"}})
	harness.CreateTopic(t, c.Brokers(), "work", partitions, 3, nil)
	var h check.History
	producer := harness.Produce(t, c.Brokers(), "work", &h, harness.ProducerOptions{Interval: 50 * time.Millisecond})
	f := newTrackedGroup(t, c.Brokers(), "work", &h)
	leaves := map[string]func(){}
	for i := range members {
		name := fmt.Sprint("m", i)
		leaves[name] = f.member(name, balancer, more...)
	}
	settle := func(begun time.Time, what string) {
		testtool.Eventually(t, harness.StartLimit, func() error { return f.settled(members, partitions) })
		t.Logf("%s: stable after %v", what, time.Since(begun).Round(time.Millisecond))
	}
	settle(time.Now(), "start")
	for round := range rounds {
		old, fresh := fmt.Sprint("m", round), fmt.Sprint("m", round+members)
		killed := c.Node(harness.Controller(t, c.Brokers()))
		gone, leave := make(chan struct{}), leaves[old]
		go func() { defer close(gone); leave() }() // it leaves while the coordinator dies
		leaves[fresh] = f.member(fresh, balancer, more...)
		begun := time.Now()
		killed.Kill()
		<-gone
		delete(leaves, old)
		f.mu.Lock()
		delete(f.owned, old)
		f.mu.Unlock()
		settle(begun, fmt.Sprintf("coordinator %d killed", killed.ID))
		f.checkCommits()
		killed.Start()
		c.AwaitServing()
	}
	if failed := producer.Stop(t); len(failed) > 0 {
		t.Errorf("%d records failed, first: %v", len(failed), failed[0])
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if missing := check.NoLoss(h.Acks(), h.Reads()); len(missing) > 0 {
			return errors.New(missing[0].String())
		}
		return nil
	})
	for _, leave := range leaves {
		leave()
	}
	f.checkCommits()
	if len(f.faults) > 0 {
		t.Error(f.faults)
	}
	acks, reads := len(h.Acks()), len(h.Reads())
	t.Logf("%d records, %d read twice or more", acks, reads-acks)
}
