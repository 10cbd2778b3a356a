package partition

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// idleCluster has two partitions led by broker 1, with one record each, and no active replica.
func idleCluster(t *testing.T, cfg Config) (*cluster, *broker) {
	c := newCluster(t, 3, cfg)
	c.createTopic("t", 1, []int32{1, 2, 3}, []int32{1, 2, 3})
	for p := range int32(2) {
		mustProduce(t, c.leader("t", p), "t", p, "a")
	}
	c.wantIdle()
	return c, c.brokers[1]
}

func (c *cluster) wantIdle() {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	for _, b := range c.brokers {
		if active := b.m.replicas.Active(); b.up.Load() && len(active) > 0 {
			c.t.Fatalf("broker %d still visits %v", b.id, active)
		}
	}
}

func TestIdleReplicasAreNotVisited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b := idleCluster(t, Config{RetentionCheck: time.Second, RetentionBytes: 1 << 30})
		time.Sleep(5 * time.Second) // the journal flushes the first records 30 s after they were written
		b.fault.Store(new(func(op vfs.Op) error {
			if strings.Contains(op.Name, "t-1") {
				t.Errorf("disk access for an idle partition: %v", op)
			}
			return nil
		}))
		for range 30 {
			mustProduce(t, b, "t", 0, "b")
			time.Sleep(time.Second / 3)
			for _, b := range c.brokers {
				if active := b.m.replicas.Active(); len(active) == 0 || slices.ContainsFunc(active, func(r *replica.Replica) bool { return r.ID.Partition != 0 }) {
					t.Fatalf("broker %d visits %v", b.id, active)
				}
			}
		}
		b.fault.Store(nil)
		b.stop()
		c.fence(b.id, false)
		c.wantIdle() // also while a broker is down
		b.start()
		c.wantIdle()
		logs := b.m.DescribeLogs()
		if got, want := b.m.StoredBytes()["t"], logs[0].Size+logs[1].Size; got != want || len(c.partitionState("t", 1).ISR) != 3 {
			t.Errorf("%d bytes stored, want %d; ISR %v", got, want, c.partitionState("t", 1).ISR)
		}
	})
}

func TestIdleLeaderRemovesASilentFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b := idleCluster(t, Config{ReplicaLagMax: 10 * time.Second})
		c.brokers[3].unreachable.Store(b.id, struct{}{})
		for _, want := range []int{3, 2} {
			time.Sleep(7 * time.Second)
			if len(c.partitionState("t", 0).ISR) != want {
				t.Fatalf("ISR %v, want %d members", c.partitionState("t", 0).ISR, want)
			}
		}
		c.wantIdle()
		c.brokers[3].unreachable.Delete(b.id)
		eventually(t, "the follower to rejoin", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
	})
}

func TestIdleLeaderNoticesItsIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b := idleCluster(t, Config{})
		b.holdMetadata(true)
		c.brokers[3].unreachable.Store(b.id, struct{}{})
		time.Sleep(4 * time.Second)
		if !b.m.Replaced("t", 0) {
			t.Error("the isolated leader still advertises itself")
		}
	})
}

// A session that continues for other partitions must not extend the lease of one that has left it.
func TestHeartbeatCoversOnlyPartitionsInTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := idleCluster(t, Config{})
		old.holdMetadata(true)
		c.elect("t", 0, 2)
		c.leader("t", 0)
		if moved, kept := old.fetch("t", 0, 0).Err, old.fetch("t", 1, 0).Err; !errors.Is(moved, ErrNotLeader) || kept != nil {
			t.Errorf("moved partition: %v; other partition: %v", moved, kept)
		}
	})
}

func TestIdleReplicaExpiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := idleCluster(t, Config{RetentionCheck: time.Second, RetentionMs: time.Minute.Milliseconds(), TimestampType: record.LogAppendTime})
		for want := range id.Offset(2) {
			time.Sleep(20 * time.Second)
			if c.logStart(3) != want {
				t.Errorf("log start offset %d, want %d", c.logStart(3), want)
			}
		}
	})
}
