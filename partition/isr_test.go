package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// changes returns the number of state changes of t-0 during fn, and the resulting ISR.
func (c *cluster) changes(fn func()) (int, []id.BrokerID) {
	before := c.partitionState("t", 0).Epoch
	fn()
	row := c.partitionState("t", 0)
	return int(row.Epoch - before), row.ISR
}

// Time that a fetch is parked does not count as lag, even if it exceeds the lag limit.
func TestIdleFollowersStayInTheISR(t *testing.T) {
	for _, lag := range []time.Duration{100 * time.Millisecond, time.Second, 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, Config{ReplicaLagMax: lag, ReplicaFetchWait: lease.Duration / 2})
			c.createTopic("t", 1, []int32{1, 2, 3})
			mustProduce(t, c.leader("t", 0), "t", 0, "a")
			fetches := c.brokers[2].calls.Load()
			n, isr := c.changes(func() { time.Sleep(time.Minute) })
			if n != 0 || len(isr) != 3 {
				t.Errorf("allowed lag %v: %d changes in an idle minute, ISR %v", lag, n, isr)
			}
			fetches = c.brokers[2].calls.Load() - fetches
			if fetches > int64(3*time.Minute/min(lag, lease.Duration)) {
				t.Errorf("allowed lag %v: %d fetches in an idle minute", lag, fetches)
			}
		})
	}
}

// An unreachable follower leaves the ISR after the lag limit, and rejoins when it reconnects.
func TestSilentFollowerLeavesInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lag = 10 * time.Second
		c := newCluster(t, 3, Config{ReplicaLagMax: lag})
		c.createTopic("t", 1, []int32{1, 2, 3})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
		if n, isr := c.changes(func() { time.Sleep(lag - 2*time.Second) }); n != 0 {
			t.Fatalf("the follower left early: ISR %v", isr)
		}
		// Its last fetch was parked for up to a second, and lag is checked once a second.
		if _, isr := c.changes(func() { time.Sleep(5 * time.Second) }); !slices.Equal(isr, []id.BrokerID{1, 2}) {
			t.Fatalf("ISR %v", isr)
		}
		c.brokers[3].unreachable.Delete(id.BrokerID(1))
		if n, isr := c.changes(func() { time.Sleep(time.Minute) }); n != 1 || len(isr) != 3 {
			t.Fatalf("%d changes, ISR %v", n, isr)
		}
	})
}

// Time that the leader was frozen does not count as follower lag.
func TestFrozenLeaderKeepsItsISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{ReplicaLagMax: 10 * time.Second})
		c.createTopic("t", 1, []int32{1, 2, 3})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		n, isr := c.changes(func() {
			for range 5 {
				c.clock.jump.Add(int64(30 * time.Second))
				time.Sleep(2 * time.Second)
			}
		})
		if n != 0 || len(isr) != 3 {
			t.Fatalf("%d changes, ISR %v", n, isr)
		}
		// An unreachable follower is still removed.
		c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
		c.clock.jump.Add(int64(30 * time.Second))
		if _, isr := c.changes(func() { time.Sleep(15 * time.Second) }); !slices.Equal(isr, []id.BrokerID{1, 2}) {
			t.Fatalf("ISR %v", isr)
		}
	})
}
