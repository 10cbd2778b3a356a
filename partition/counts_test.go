package partition

import (
	"maps"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Replication does not count as client traffic.
func TestTrafficByTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("busy", 1, []int32{1, 2})
		c.createTopic("idle", 2, []int32{1, 2})
		c.leader("idle", 0)
		b := c.leader("busy", 0)
		mustProduce(t, b, "busy", 0, "a")
		b.produce("busy", 0, 1, time.Second, []byte("invalid"))
		b.fetch("busy", 0, 0)
		size := int64(len(b.fetch("busy", 0, 0).Records))
		if got, want := b.m.Traffic(), (map[string]Traffic{"busy": {Written: size, Read: 2 * size, Records: 1, Rejected: 7}, "idle": {}}); size == 0 || !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		c.deleteTopic("busy")
		if got := b.m.Traffic(); len(got) != 1 {
			t.Errorf("after one was deleted: %v", got)
		}
	})
}

// Took attributes an append's latency to the leader's disk or to the followers.
func TestTook(t *testing.T) {
	const delay = 200 * time.Millisecond
	slow := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			time.Sleep(delay)
		}
		return nil
	}
	for _, ofLeader := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, Config{})
			c.createTopic("t", 1, []int32{1, 2})
			leader := c.leader("t", 0)
			mustProduce(t, leader, "t", 0, "a")
			for _, b := range c.brokers {
				if (b == leader) == ofLeader {
					b.fault.Store(&slow)
					defer b.fault.Store(nil)
				}
			}
			a := leader.m.BeginAppend([]AppendItem{{Topic: "t", Version: 7, Records: batchOf(t, "b")}}, -1)
			err := a.Wait(t.Context(), time.Minute)[0].Err
			if disk, followers := a.Took(); err != nil || (disk > delay/2) != ofLeader || (followers > delay/2) == ofLeader {
				t.Errorf("the leader is slow: %v; disk %v, followers %v: %v", ofLeader, disk, followers, err)
			}
		})
	}
}
