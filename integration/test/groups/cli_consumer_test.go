package groups

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The consumer is that of `barnabas consume --zookeeper`.
func TestCLIConsumerIsNotInterruptedAfterAReconnect(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const settle = 15 * time.Second
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 2, 3, nil)
		ctx, cancel := context.WithCancel(t.Context())
		var members sync.WaitGroup
		defer members.Wait()
		defer cancel()
		var assignments atomic.Int32 // with at least one partition
		join := func(when string, want int32) {
			t.Helper()
			assignments.Store(0)
			m, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: c.ZooKeeper(), Group: "g", Topics: map[string]int{"t": 1},
				SessionTimeout: 30 * time.Second, FetchWait: time.Second, Dial: harness.DialTimeout, Security: []kgo.Opt{kgo.Dialer(harness.Dial)},
				Handle: func(context.Context, int, *kgo.Record) error { return nil },
				Assigned: func(claims []zkconsumer.Claim) {
					if len(claims) > 0 {
						assignments.Add(1)
					}
				}})
			if err != nil {
				t.Fatal(err)
			}
			members.Go(func() { _ = m.Run(ctx) })
			if time.Sleep(settle); assignments.Load() != want {
				t.Errorf("%s: %d assignments, want %d", when, assignments.Load(), want)
			}
		}
		restart := func() {
			for _, n := range c.Nodes {
				n.Stop()
				n.Start()
				c.AwaitServing()
			}
			time.Sleep(settle)
		}
		join("the first member", 1)
		restart()
		join("the second member", 2)
		join("a surplus member, after a rebalance on a new connection", 0)
		restart()
		join("a surplus member, after a reconnect", 0)
	})
}
