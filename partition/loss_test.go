package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// loseTails writes ten records and stops all brokers. Broker i+1 then keeps kept[i] of them.
func loseTails(t *testing.T, level uint32, kept ...int) *cluster {
	c := newClusterAt(t, level, 3, Config{MinISR: 2})
	c.createTopic("t", 1, []int32{1, 2, 3})
	c.write(10)
	time.Sleep(3 * time.Second)
	for i, records := range kept {
		b := c.brokers[id.BrokerID(i+1)]
		b.keepsISR = true
		b.stop()
		f, err := b.disk.OpenRW(segmentAt(0))
		must(t, err)
		must(t, f.Truncate(int64(records*len(batchOf(t, "v")))))
		must(t, f.Close())
	}
	return c
}

func TestLossOnEveryReplicaIsReported(t *testing.T) {
	for _, kept := range [][]int{{6, 6, 6}, {2, 4, 6}, {6, 0, 3}, {3, 6, 0}} {
		t.Run(fmt.Sprint(kept), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := loseTails(t, state.MinServedLevel, kept...)
				for b := range id.BrokerID(3) {
					c.brokers[b+1].start()
				}
				c.produceAnywhere("t", 0)
				if loss := c.partitionState("t", 0).Loss; loss == nil || *loss != (state.Loss{From: 6, To: 10}) {
					t.Errorf("the metadata has the loss %+v", loss)
				}
			})
		})
	}
}

// If two damaged replicas began on their own, the third would truncate the only copy.
func TestTwoDamagedReplicasWaitForTheThird(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := loseTails(t, state.MaxLevel, 6, 6, 10)
		c.brokers[1].start()
		c.brokers[2].start()
		c.fence(3, true)
		time.Sleep(20 * time.Second)
		c.brokers[3].start()
		c.waitISR("t", 0, 3)
		if got, err := c.leader("t", 0).read("t", 0, 0); len(got) != 10 || c.partitionState("t", 0).Loss != nil {
			t.Errorf("%d of 10 records, %v, loss %+v", len(got), err, c.partitionState("t", 0).Loss)
		}
	})
}

func (c *cluster) fillFollowers() {
	for _, b := range []*broker{c.brokers[2], c.brokers[3]} {
		b.usable.Store(logdir.ReservedBytes - 1)
		eventually(c.t, "the disk to count as full", func() bool { return b.m.dirs.All[0].Full() != nil })
	}
	time.Sleep(time.Second)
}

func (c *cluster) freeFollowers() {
	for _, b := range []*broker{c.brokers[2], c.brokers[3]} {
		b.fault.Store(nil)
		b.usable.Store(5 << 30)
	}
}

func (c *cluster) writeWithAcksOne(records int) {
	for range records {
		must(c.t, c.leader("t", 0).produce("t", 0, 1, time.Second, batchOf(c.t, "v")).Err)
	}
}

// Electing a full follower would undo something that clients have seen. The partition waits for its
// last leader instead, and both documented remedies end the wait.
func TestWaitsAfterTwoFullDisksHaveRemedies(t *testing.T) {
	for name, inject := range map[string]func(*cluster){
		"many acks=1 records": func(c *cluster) { c.writeWithAcksOne(101) },
		"old acks=1 records": func(c *cluster) {
			c.writeWithAcksOne(1)
			time.Sleep(35 * time.Second)
		},
		"the leader restarted and exposed records": func(c *cluster) {
			c.writeWithAcksOne(1)
			c.waitISR("t", 0, 1)
			c.brokers[1].keepsISR = true
			c.brokers[1].stop()
			c.brokers[1].start()
		},
		"a deletion was not recorded": func(c *cluster) {
			c.brokers[2].setDiskFull(true)
			c.brokers[3].setDiskFull(true)
			c.writeWithAcksOne(1)
			c.waitISR("t", 0, 1)
			_ = c.deleteBelow(5) // it waits for every live replica
			c.wantStart(5)
		},
	} {
		for _, returns := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", the leader returns: ", returns), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := tenRecords(t, Config{MinISR: 2})
					c.fillFollowers()
					inject(c)
					end := c.leader("t", 0).m.DescribeLogs()[0].LogEnd
					c.stopAndFence(1)
					if row := c.partitionState("t", 0); row.Leader != id.NoBroker {
						t.Fatalf("a follower leads: %+v", row)
					}
					c.freeFollowers()
					if returns {
						c.brokers[1].start()
					} else {
						c.electUnclean(2)
						end = 10
					}
					c.produceAnywhere("t", 0)
					if got, err := c.leader("t", 0).read("t", 0, 5); id.Offset(len(got)) != end-5+1 {
						t.Errorf("read %d records from 5 to %d: %v", len(got), end, err)
					}
				})
			})
		}
	}
}

// A sync that fails for lack of space takes back nothing that the follower has acknowledged.
func TestFollowerStaysEligibleAfterSyncOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		full := func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.HasPrefix(op.Name, "data") {
				return unix.ENOSPC
			}
			return nil
		}
		c.brokers[2].fault.Store(&full)
		c.brokers[3].fault.Store(&full)
		if c.leader("t", 0).produce("t", 0, -1, time.Minute, batchOf(t, "v")).Err == nil {
			t.Fatal("a write was acknowledged")
		}
		c.waitISR("t", 0, 1)
		c.stopAndFence(1)
		if row := c.partitionState("t", 0); row.Leader == id.NoBroker {
			t.Fatalf("no follower is eligible: %+v", row)
		}
		c.freeFollowers()
		c.produceAnywhere("t", 0)
		if got, err := c.leader("t", 0).read("t", 0, 0); len(got) < 11 {
			t.Errorf("read %d records: %v", len(got), err)
		}
	})
}
