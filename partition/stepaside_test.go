package partition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// failLog closes the broker's log of t-0, which cannot be reopened until its fault is cleared.
func (b *broker) failLog() {
	broken := brokenLog
	b.fault.Store(&broken)
	b.m.replicas.FailDir(b.m.dirs.All[0], ErrStorage)
}

// The logs of all replicas fail within a moment, as on shared storage. Any of them may be the one that
// never recovers.
func TestSharedFailureLeavesEveryReplicaElectable(t *testing.T) {
	for _, replicas := range [][]int32{{1, 2}, {1, 2, 3}} {
		for first := range replicas {
			for _, dead := range replicas {
				t.Run(fmt.Sprintf("%d replicas, %d fails first, %d stays failed", len(replicas), replicas[first], dead), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c := newCluster(t, len(replicas), Config{})
						c.createTopic("t", 1, replicas)
						mustProduce(t, c.leader("t", 0), "t", 0, "a")
						for _, b := range c.brokers {
							b.m.SetDiskHung(0, true)
						}
						for i := range replicas {
							c.brokers[id.BrokerID(replicas[(first+i)%len(replicas)])].failLog()
							time.Sleep(300 * time.Millisecond)
						}
						time.Sleep(time.Minute)
						if row := c.partitionState("t", 0); len(row.ISR) != len(replicas) || row.LeaderEpoch != 0 {
							t.Errorf("a replica stepped aside although no other works: %+v", row)
						}
						for _, b := range c.brokers {
							if b.id != id.BrokerID(dead) {
								b.fault.Store(nil)
								b.m.SetDiskHung(0, false)
							}
						}
						c.produceAnywhere("t", 0)
						if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "a" {
							t.Errorf("read %v, %v", got, err)
						}
					})
				})
			}
		}
	}
}

// The logs fail one after another, so each leader has a working successor. The last one never recovers.
func TestFailedReplicaStaysEligible(t *testing.T) {
	for _, unsynced := range []bool{false, true} {
		t.Run(fmt.Sprint("unsynced acknowledgements: ", unsynced), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 2, UnsyncedAcks: unsynced})
				time.Sleep(2 * time.Second) // the followers learn the high watermark
				for b := id.BrokerID(1); b <= 3; b++ {
					c.brokers[b].failLog()
					time.Sleep(5 * time.Second)
				}
				before := c.partitionState("t", 0)
				time.Sleep(time.Minute)
				if row := c.partitionState("t", 0); row.Epoch != before.Epoch || slices.Contains(row.Eligible, 2) == unsynced {
					t.Fatalf("the partition changed from %+v to %+v", before, row)
				}
				if unsynced {
					return
				}
				c.brokers[1].fault.Store(nil)
				c.brokers[2].fault.Store(nil)
				c.produceAnywhere("t", 0)
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) < 11 {
					t.Errorf("read %v, %v", got, err)
				}
			})
		})
	}
}

func TestShutdownWaitsForTheDemotedBroker(t *testing.T) {
	for _, stopping := range []id.BrokerID{1, 2} {
		t.Run(fmt.Sprint("broker ", stopping), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 2})
				c.do(&statepb.Command{Body: &statepb.Command_SetBrokerDemoted{SetBrokerDemoted: &statepb.SetBrokerDemoted{Broker: 3, Epoch: c.brokers[3].epoch.Load(), Demoted: true}}})
				c.waitISR("t", 0, 2)
				for b := id.BrokerID(1); b <= 2; b++ {
					c.brokers[3].unreachable.Store(b, true)
				}
				mustProduce(t, c.leader("t", 0), "t", 0, "broker 3 gets this late")
				time.AfterFunc(2*time.Second, c.brokers[3].unreachable.Clear)
				c.brokers[stopping].m.HandOver(t.Context())
				if row := c.partitionState("t", 0); !slices.Contains(row.ISR, 3) || row.Leader == stopping {
					t.Errorf("the broker stops with %+v", row)
				}
			})
		})
	}
}

func TestPartitionThatCannotAcceptWritesIsAnOutage(t *testing.T) {
	full := func(b *broker) { b.usable.Store(logdir.ReservedBytes - 1) }
	for cause, inject := range map[string]func(*cluster){
		"its disk is full": func(c *cluster) {
			full(c.brokers[2])
			full(c.brokers[3])
			time.Sleep(3 * time.Second) // or the leader hands over to one of them
			full(c.brokers[1])
		},
		"free or repair that":  func(c *cluster) { full(c.brokers[2]); full(c.brokers[3]) },
		"until a stalled disk": func(c *cluster) { c.brokers[1].m.SetDiskHung(0, true) },
	} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, Config{MinISR: 2})
				time.Sleep(10 * time.Second) // the partition is idle
				inject(c)
				if got := scanOutagesFor(10*time.Second, c.brokers[1].m.OutageScanner()); len(got) != 1 || !strings.Contains(got[0].Cause, cause) {
					t.Errorf("outages: %+v", got)
				}
			})
		})
	}
}

func TestIsolatedLeaderStopsAcceptingAcksOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		leader := c.leader("t", 0)
		c.noQuorum.Store(true)
		time.Sleep(10 * time.Second)
		must(t, leader.produce("t", 0, 1, time.Second, batchOf(t, "its followers still fetch")).Err)
		c.brokers[2].unreachable.Store(leader.id, true)
		c.brokers[3].unreachable.Store(leader.id, true)
		time.Sleep(5 * time.Second)
		if res := leader.produce("t", 0, 1, time.Second, batchOf(t, "a successor would truncate it")); !errors.Is(res.Err, ErrNotLeader) {
			t.Errorf("the isolated leader returns %+v", res)
		}
		c.noQuorum.Store(false)
		time.Sleep(2 * time.Second)
		must(t, leader.produce("t", 0, 1, time.Second, batchOf(t, "it has a lease again")).Err)
	})
}
