package clients

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// fetchedFrom counts the bytes that came by Fetch from each broker.
type fetchedFrom struct {
	mu sync.Mutex
	by map[int32]int
}

func (f *fetchedFrom) OnBrokerE2E(meta kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == (*kmsg.FetchRequest)(nil).Key() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.by[meta.NodeID] += e2e.BytesRead
	}
}

func (f *fetchedFrom) take() map[int32]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	by := f.by
	f.by = map[int32]int{}
	return by
}

// A group member fetches from the replica in its rack (KIP-392), and falls back to the leader when
// that replica dies.
func TestFetchFromFollower(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3})
		for _, n := range c.Nodes {
			n.Configure(map[string]string{"broker.rack": fmt.Sprint("rack-", n.ID), "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"})
			n.Start()
		}
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", 1, 3, nil)
		leader := c.NodeAt(fixture.Target{Brokers: c.Brokers(), Cluster: c}.LeaderOf(t, "t", 0))
		near := c.Node(leader.ID%3 + 1)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		seen := &fetchedFrom{by: map[int32]int{}}
		client := harness.Client(t, c.Brokers(), kgo.Rack(fmt.Sprint("rack-", near.ID)), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.MetadataMinAge(100*time.Millisecond), kgo.WithHooks(seen),
			kgo.RecheckPreferredReplicaInterval(5*time.Second)) // the default is 30 minutes
		next := 0
		pass := func(n int) {
			t.Helper()
			for i := range n {
				if err := client.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, "%d %01000d", next+i, 0)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
			for end := next + n; next < end; {
				fetches := client.PollFetches(ctx)
				if err := ctx.Err(); err != nil {
					t.Fatalf("%d of %d records: %v", next, end, err)
				}
				fetches.EachRecord(func(r *kgo.Record) {
					if r.Offset != int64(next) {
						t.Fatalf("offset %d, want %d", r.Offset, next)
					}
					next++
				})
			}
		}
		served := func(when string, mine func(by map[int32]int) int) {
			t.Helper()
			pass(100)
			by := seen.take()
			if mine := mine(by); mine == 0 || 10*(by[1]+by[2]+by[3]-mine) > mine {
				t.Errorf("%s: bytes by node are %v", when, by)
			}
		}
		served(fmt.Sprintf("node %d is in the rack, %d leads", near.ID, leader.ID), func(by map[int32]int) int { return by[int32(near.ID)] })
		near.Kill()
		served(fmt.Sprintf("node %d is dead, and the leader serves", near.ID), func(by map[int32]int) int { return max(by[1], by[2], by[3]) })
	})
}
