package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/fetchsession"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// tenRecords is a cluster whose three replicas of t-0 have ten records, and know that they are committed. Broker 1 leads.
func tenRecords(t *testing.T, cfg Config) *cluster {
	c := newCluster(t, 3, cfg)
	c.createTopic("t", 1, []int32{1, 2, 3})
	c.write(10)
	time.Sleep(time.Second)
	return c
}

func (c *cluster) write(records int) {
	for range records {
		mustProduce(c.t.(*testing.T), c.leader("t", 0), "t", 0, "v")
	}
}

func (c *cluster) deleteBelow(offset id.Offset) error {
	return c.leader("t", 0).m.DeleteRecords(context.Background(), []DeleteItem{{Topic: "t", Offset: offset}}, time.Second)[0].Err
}

// electUnclean is an operator's unclean election for t-0.
func (c *cluster) electUnclean(b id.BrokerID) {
	row, tid := c.partitionState("t", 0), id.TopicID{1, 1}
	c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: tid[:], PartitionEpoch: int32(row.Epoch), Leader: int32(b), Unclean: true},
	}}}})
}

func (c *cluster) wantStart(want id.Offset) {
	c.t.Helper()
	leader := c.leader("t", 0)
	if marks, err := leader.m.Marks("t", 0); err != nil || marks.LogStart != want {
		c.t.Errorf("broker %d reports %+v, %v; want a log start of %d", leader.id, marks, err, want)
	}
}

// A follower that cannot persist a new log start offset leaves the ISR, even below
// min.insync.replicas. Otherwise the next leader could not serve reads.
func TestFollowerThatCannotDeleteLeavesISR(t *testing.T) {
	for _, refusal := range []error{unix.EIO, unix.ENOSPC} {
		for _, minISR := range []int{2, 3} {
			t.Run(fmt.Sprintf("%v, min.insync.replicas %d", refusal, minISR), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := tenRecords(t, Config{MinISR: minISR})
					noNewFiles := func(op vfs.Op) error {
						if op.Kind == vfs.OpCreate && strings.HasPrefix(op.Name, "data/t-0") {
							return refusal
						}
						return nil
					}
					c.brokers[3].fault.Store(&noNewFiles)
					if c.deleteBelow(5) == nil {
						t.Fatal("DeleteRecords succeeded before broker 3 deleted the records")
					}
					c.elect("t", 0, 2)
					c.wantStart(5)

					c.brokers[3].fault.Store(nil)
					c.waitISR("t", 0, 3)
					r := c.brokers[3].m.replicas.Find(id.TopicPartition{Topic: "t"})
					if r.Status().Problem != nil {
						t.Errorf("the recovered replica still reports %v", r.Status().Problem)
					}
				})
			})
		}
	}
}

// While a replica with an empty log is offline, an unclean leader reuses offsets below its log
// start. The replica must fetch them, even if it was reset and does not know its last epoch.
func TestEmptyLogSkipsNothingOfAnUncleanLeader(t *testing.T) {
	for _, reset := range []bool{false, true} {
		t.Run(fmt.Sprintf("reset: %v", reset), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 1})
				c.stopAndFence(3)
				if reset {
					c.stopAndFence(2)
				}
				c.write(5)
				must(t, c.deleteBelow(15))
				if reset {
					c.brokers[2].start()
					c.waitISR("t", 0, 2)
				}
				c.stopAndFence(2, 1)
				c.brokers[3].start()
				c.electUnclean(3)
				c.write(10)
				c.brokers[2].start()
				c.waitISR("t", 0, 2)
				if !c.elect("t", 0, 2) {
					t.Fatalf("broker 2 cannot lead: %+v", c.partitionState("t", 0))
				}
				if got, err := c.leader("t", 0).read("t", 0, 10); err != nil || len(got) != 10 {
					t.Errorf("%d are left of the 10 records that the unclean leader acknowledged, %v", len(got), err)
				}
			})
		})
	}
}

// A follower deletes before its leader, but exposes the new log start offset only once all
// electable replicas have it.
func TestFollowerFetchSeesOnlyAgreedLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{ReadNearby: true})
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		for range 10 {
			mustProduce(t, leader, "t", 0, "v")
		}
		shown := func() FetchResult {
			return c.brokers[2].m.Fetch(context.Background(), &FetchRequest{Version: 11, MaxBytes: 1 << 20, Rack: "rack-2", Listener: "L",
				Items: []FetchItem{{Topic: "t", Offset: 7, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
		}
		c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
		time.Sleep(2 * fetchsession.MaxWait) // let its parked fetch complete
		leader.m.DeleteRecords(context.Background(), []DeleteItem{{Topic: "t", Offset: 5}}, time.Second)
		if res := shown(); res.Err != nil || res.LogStart != -1 || c.logStart(2) != 5 {
			t.Errorf("log start is %d, exposed as %d, %v", c.logStart(2), res.LogStart, res.Err)
		}
		c.brokers[3].unreachable.Clear()
		eventually(t, "the follower to show the log start", func() bool { return shown().LogStart == 5 })
	})
}

// An exposed log start offset survives a crash even if all writes fail and deleting frees no space.
func TestLogStartOutlastsACrashOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 200})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		b.stopCaching()
		c.write(10)
		time.Sleep(2 * time.Second) // wait for the log end checkpoint
		b.setDiskFull(true)
		for _, start := range []id.Offset{5, 9} {
			if err := c.deleteBelow(start); err != nil {
				t.Errorf("delete below %d: %v", start, err)
			}
			b.crash(rand.New(rand.NewPCG(1, 1)), 0)
			b.start()
			c.wantStart(start)
			if got, err := c.leader("t", 0).read("t", 0, start); err != nil || len(got) != 10-int(start) {
				t.Fatalf("%d records from %d on, %v", len(got), start, err)
			}
		}
	})
}

// Produce responses omit the log start offset until it is agreed, since the next leader's may be
// lower.
func TestProducersSeeAnAgreedLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
		c.brokers[3].unreachable.Store(id.BrokerID(2), struct{}{})
		time.Sleep(2 * fetchsession.MaxWait) // let its parked fetch complete
		if err := c.deleteBelow(5); err == nil || c.logStart(2) != 5 || c.logStart(3) != 0 {
			t.Fatalf("the followers begin at %d and %d, %v", c.logStart(2), c.logStart(3), err)
		}
		c.elect("t", 0, 2)
		synctest.Wait()
		if res := c.brokers[2].produce("t", 0, 0, time.Second, batchOf(t, "v")); res.Err != nil || res.LogStart != -1 { // acks=1 would wait for the first fetch of broker 3
			t.Errorf("before it is agreed: %+v", res)
		}
		c.brokers[3].unreachable.Clear()
		if res := c.leader("t", 0).produce("t", 0, 1, time.Second, batchOf(t, "v")); res.Err != nil || res.LogStart != 5 {
			t.Errorf("when it is agreed: %+v", res)
		}
	})
}

// A deposed leader may still acknowledge the retry of a committed batch, but its log start offset may be stale.
func TestDeposedLeaderOmitsLogStartFromProduce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		old := c.brokers[1]
		repeated := func() []byte { return batchWith(t, idempotent(77, 0, 0), "a") }
		if res := old.produce("t", 0, -1, time.Second, repeated()); res.Err != nil || res.LogStart != 0 {
			t.Fatalf("while it leads: %+v", res)
		}
		old.holdMetadata(true)
		old.leased.Store(false)
		c.brokers[2].unreachable.Store(old.id, struct{}{}) // the final fetch would stop its appends
		c.fence(1, false)
		must(t, c.deleteBelow(5))
		c.wantStart(5)
		if res := old.produce("t", 0, 1, time.Second, batchOf(t, "v")); !errors.Is(res.Err, ErrRequestTimedOut) || res.LogStart != -1 {
			t.Errorf("with acks=1: %+v", res)
		}
		if res := old.produce("t", 0, -1, time.Second, repeated()); res.Err != nil || res.LogStart != -1 {
			t.Errorf("a repeat with acks=all: %+v", res)
		}
	})
}

// A replica is reset after all records were deleted. Its empty log wins against a lagging one, so
// that deleted records stay deleted, but loses against a shorter one with a later epoch.
func TestEmptyLogIsComparedByItsEpoch(t *testing.T) {
	for _, later := range []bool{false, true} {
		t.Run(fmt.Sprintf("records of a later epoch: %v", later), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 1})
				c.stopAndFence(3, 2)
				c.write(10)
				must(t, c.deleteBelow(20))
				c.brokers[2].start()
				c.waitISR("t", 0, 2)
				c.brokers[2].crash(rand.New(rand.NewPCG(1, 1)), 0)
				c.fence(2, true)
				c.stopAndFence(1)
				want := id.Offset(20)
				if later {
					c.brokers[3].start()
					c.electUnclean(3)
					c.write(2)
					c.stopAndFence(3)
					want = 0
				}
				c.brokers[2].unreachable.Store(id.BrokerID(3), struct{}{})
				c.brokers[3].unreachable.Store(id.BrokerID(2), struct{}{})
				c.brokers[2].start()
				c.brokers[3].start()
				c.electUnclean(2)
				synctest.Wait()
				c.brokers[2].unreachable.Clear()
				c.brokers[3].unreachable.Clear()
				c.wantStart(want)
			})
		})
	}
}

// A leader dies with unreplicated records. Its successor reuses those offsets and deletes
// everything, so the two empty logs disagree on the epoch before their start. Replication must
// still work when the first leads again.
func TestEmptyLogsWithDifferentEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.latency = 10 * time.Millisecond // otherwise a fetch loop would stop the fake clock
		c.createTopic("t", 1, []int32{1, 2, 3})
		c.write(10)
		for _, b := range []id.BrokerID{2, 3} {
			c.brokers[b].unreachable.Store(id.BrokerID(1), struct{}{})
		}
		must(t, c.brokers[1].produce("t", 0, 1, time.Minute, batchOf(t, "never", "committed")).Err)
		c.stopAndFence(1)
		c.brokers[2].unreachable.Clear()
		c.brokers[3].unreachable.Clear()
		c.write(2)
		must(t, c.deleteBelow(12))
		c.brokers[1].start()
		c.waitISR("t", 0, 3)
		if !c.elect("t", 0, 1) {
			t.Fatalf("broker 1 cannot lead: %+v", c.partitionState("t", 0))
		}
		c.write(1)
		if isr := c.partitionState("t", 0).ISR; len(isr) != 3 {
			t.Errorf("the ISR is %v", isr)
		}
	})
}
