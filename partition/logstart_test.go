package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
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
	row, tid := c.row("t", 0), id.TopicID{1, 1}
	c.do(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: tid[:], PartitionEpoch: int32(row.Epoch), Leader: int32(b), Unclean: true},
	}}}})
}

func (c *cluster) wantStart(want id.Offset) {
	c.t.Helper()
	leader := c.leader("t", 0)
	if marks, err := leader.m.Marks("t", 0); err != nil || marks.LogStart != want {
		c.t.Errorf("broker %d shows %+v, %v; want a log start of %d", leader.id, marks, err, want)
	}
}

// A follower whose disk refuses the new log start leaves the ISR, also below min.insync.replicas. Else the next leader shows nothing for as long as that lasts.
func TestFollowerThatCannotDeleteHidesNothing(t *testing.T) {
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
						t.Fatal("DeleteRecords is answered, and broker 3 has not deleted")
					}
					c.elect("t", 0, 2)
					c.wantStart(5)

					c.brokers[3].fault.Store(nil)
					c.waitISR("t", 0, 3)
					r := c.brokers[3].m.replicas.Find(id.TopicPartition{Topic: "t"})
					if r.Status().Problem != nil {
						t.Errorf("its disk works again, and it still tells of %v", r.Status().Problem)
					}
				})
			})
		}
	}
}

// A replica is away with an empty log, while an unclean leader writes other records at offsets that were deleted there. It gets them, and has them when it leads.
// One that was filled anew does not know the epoch of its last record.
func TestEmptyLogSkipsNothingOfAnUncleanLeader(t *testing.T) {
	for _, anew := range []bool{false, true} {
		t.Run(fmt.Sprintf("filled anew: %v", anew), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 1})
				c.away(3)
				if anew {
					c.away(2)
				}
				c.write(5)
				must(t, c.deleteBelow(15))
				if anew {
					c.brokers[2].start()
					c.waitISR("t", 0, 2)
				}
				c.away(2, 1)
				c.brokers[3].start()
				c.electUnclean(3)
				c.write(10)
				c.brokers[2].start()
				c.waitISR("t", 0, 2)
				if !c.elect("t", 0, 2) {
					t.Fatalf("broker 2 cannot lead: %+v", c.row("t", 0))
				}
				if got, err := c.leader("t", 0).read("t", 0, 10); err != nil || len(got) != 10 {
					t.Errorf("%d are left of the 10 records that the unclean leader acknowledged, %v", len(got), err)
				}
			})
		})
	}
}

// A follower deletes before its leader does. Its readers hear of no log start until all who may lead have it.
func TestNearbyReadersSeeAnAgreedLogStart(t *testing.T) {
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
		c.brokers[3].cut.Store(id.BrokerID(1), struct{}{})
		time.Sleep(2 * fetchsession.MaxWait) // its last fetch is answered
		leader.m.DeleteRecords(context.Background(), []DeleteItem{{Topic: "t", Offset: 5}}, time.Second)
		if res := shown(); res.Err != nil || res.LogStart != -1 || c.logStart(2) != 5 {
			t.Errorf("its log begins at %d, and it shows %d, %v", c.logStart(2), res.LogStart, res.Err)
		}
		c.brokers[3].cut.Clear()
		eventually(t, "the follower to show the log start", func() bool { return shown().LogStart == 5 })
	})
}

// A disk refuses every write, even over what is there, and deleting makes no room on it. The log start that was shown outlasts a crash.
func TestLogStartOutlastsACrashOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 200})
		c.createTopic("t", 1, []int32{1})
		c.write(10)
		time.Sleep(2 * time.Second) // the file of log ends knows the log
		b := c.leader("t", 0)
		b.fill(true)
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

// A new leader takes records before its log start is agreed. Producers do not hear of that start: the next leader may begin lower.
func TestProducersSeeAnAgreedLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		c.brokers[3].cut.Store(id.BrokerID(1), struct{}{})
		c.brokers[3].cut.Store(id.BrokerID(2), struct{}{})
		time.Sleep(2 * fetchsession.MaxWait) // its last fetch is answered
		if err := c.deleteBelow(5); err == nil || c.logStart(2) != 5 || c.logStart(3) != 0 {
			t.Fatalf("the followers begin at %d and %d, %v", c.logStart(2), c.logStart(3), err)
		}
		c.elect("t", 0, 2)
		synctest.Wait()
		if res := c.brokers[2].produce("t", 0, 0, time.Second, batchOf(t, "v")); res.Err != nil || res.LogStart != -1 { // acks=1 would wait for the first fetch of broker 3
			t.Errorf("before it is agreed: %+v", res)
		}
		c.brokers[3].cut.Clear()
		if res := c.leader("t", 0).produce("t", 0, 1, time.Second, batchOf(t, "v")); res.Err != nil || res.LogStart != 5 {
			t.Errorf("when it is agreed: %+v", res)
		}
	})
}

// A leader that was replaced, and does not know it, still answers some producers. Its successor may have shown a higher log start.
func TestReplacedLeaderTellsProducersNoLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		old := c.brokers[1]
		repeated := func() []byte { return batchWith(t, idempotent(77, 0, 0), "a") }
		if res := old.produce("t", 0, -1, time.Second, repeated()); res.Err != nil || res.LogStart != 0 {
			t.Fatalf("while it leads: %+v", res)
		}
		old.lag(true)
		old.leased.Store(false)
		c.fence(1, false)
		must(t, c.deleteBelow(5))
		c.wantStart(5)
		if res := old.produce("t", 0, 1, time.Second, batchOf(t, "v")); res.Err != nil || res.LogStart != -1 {
			t.Errorf("with acks=1: %+v", res)
		}
		if res := old.produce("t", 0, -1, time.Second, repeated()); res.Err != nil || res.LogStart != -1 {
			t.Errorf("a repeat with acks=all: %+v", res)
		}
	})
}

// A replica was filled anew when all records had been deleted. Its empty log beats one that is merely behind, so that nothing deleted comes back.
// It does not beat one that has got records in a later epoch, though that ends lower.
func TestEmptyLogIsComparedByItsEpoch(t *testing.T) {
	for _, later := range []bool{false, true} {
		t.Run(fmt.Sprintf("records of a later epoch: %v", later), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 1})
				c.away(3, 2)
				c.write(10)
				must(t, c.deleteBelow(20))
				c.brokers[2].start()
				c.waitISR("t", 0, 2)
				c.brokers[2].crash(rand.New(rand.NewPCG(1, 1)), 0)
				c.fence(2, true)
				c.away(1)
				want := id.Offset(20)
				if later {
					c.brokers[3].start()
					c.electUnclean(3)
					c.write(2)
					c.away(3)
					want = 0
				}
				c.brokers[2].cut.Store(id.BrokerID(3), struct{}{})
				c.brokers[3].cut.Store(id.BrokerID(2), struct{}{})
				c.brokers[2].start()
				c.brokers[3].start()
				c.electUnclean(2)
				synctest.Wait()
				c.brokers[2].cut.Clear()
				c.brokers[3].cut.Clear()
				c.wantStart(want)
			})
		})
	}
}

// A leader dies with records that nobody else has. Its successor writes others there, and deletes all. So the two logs name different epochs for the record before
// their start, and neither has a record to cut off. When the first leads again, the other follows it all the same.
func TestEmptyLogsWithDifferentEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.latency = 10 * time.Millisecond // else a loop of fetches would stop the clock
		c.createTopic("t", 1, []int32{1, 2, 3})
		c.write(10)
		for _, b := range []id.BrokerID{2, 3} {
			c.brokers[b].cut.Store(id.BrokerID(1), struct{}{})
		}
		must(t, c.brokers[1].produce("t", 0, 1, time.Minute, batchOf(t, "never", "committed")).Err)
		c.away(1)
		c.brokers[2].cut.Clear()
		c.brokers[3].cut.Clear()
		c.write(2)
		must(t, c.deleteBelow(12))
		c.brokers[1].start()
		c.waitISR("t", 0, 3)
		if !c.elect("t", 0, 1) {
			t.Fatalf("broker 1 cannot lead: %+v", c.row("t", 0))
		}
		c.write(1)
		if isr := c.row("t", 0).ISR; len(isr) != 3 {
			t.Errorf("the ISR is %v", isr)
		}
	})
}
