package partition

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// recordThatBroker2Lacks returns a cluster whose leader, broker 1, has committed one record. It has acknowledged a
// second with acks=1 after calling fault, which must keep broker 2 from storing it.
func recordThatBroker2Lacks(t *testing.T, cfg Config, replicas []int32, fault func(*broker)) *cluster {
	c := newCluster(t, 3, cfg)
	c.createTopic("t", 1, replicas)
	c.produceAnywhere("t", 0)
	fault(c.brokers[2])
	must(t, c.brokers[1].produce("t", 0, 1, time.Second, batchOf(t, "acks=1")).Err)
	time.Sleep(100 * time.Millisecond)
	return c
}

func cutFromBroker1(b *broker) { b.unreachable.Store(id.BrokerID(1), struct{}{}) }

func (c *cluster) wantBothRecordsAt(leader id.BrokerID) {
	c.t.Helper()
	eventually(c.t, "both records to be read", func() bool {
		got, err := c.brokers[leader].read("t", 0, 0)
		return err == nil && len(got) == 2
	})
}

func TestSuccessorFetchesFromTheISRIfItsPredecessorIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recordThatBroker2Lacks(t, Config{}, []int32{1, 2, 3}, cutFromBroker1)
		c.stopAndFence(1)
		c.wantBothRecordsAt(2)
	})
}

// asRelease010 answers a final fetch without the fields that 0.10.0 does not know.
func (b *broker) asRelease010(payload []byte) ([]byte, error) {
	req, err := peerwire.ReadRequest(payload)
	if err != nil {
		return nil, err
	}
	req.AcknowledgedOnly = false
	reply, err := b.process.Load().m.HandleFinalFetch(req.AppendTo(nil))
	if err != nil {
		return nil, err
	}
	res, err := peerwire.ReadResponse(reply)
	if err != nil {
		return nil, err
	}
	res.Settled = nil
	return res.Message().AppendTo(nil), nil
}

// A fenced leader of 0.10.0 also gives the records that their producers will send again.
func TestFencedSourceMustConfirmThatItGivesOnlyAcknowledgedRecords(t *testing.T) {
	for isOld, want := range map[bool]int{true: 1, false: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := recordThatBroker2Lacks(t, Config{}, []int32{1, 2, 3}, cutFromBroker1)
			c.brokers[1].holdMetadata(true)
			c.brokers[2].finalFetch.Store(new(finalFetchFunc(func(_ context.Context, to id.BrokerID, payload []byte) ([]byte, error) {
				if isOld && to == 1 {
					return c.brokers[1].asRelease010(payload)
				}
				return c.brokers[to].process.Load().m.HandleFinalFetch(payload)
			})))
			c.fence(1, false)
			time.Sleep(5 * time.Second) // outlasts the lease
			if got, err := c.brokers[2].read("t", 0, 0); len(got) != want {
				t.Errorf("old source %t: %d records (%v), want %d", isOld, len(got), err, want)
			}
		})
	}
}

func TestHungFollowerHardlyDelaysAnElection(t *testing.T) {
	for _, planned := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, Config{})
			c.createTopic("t", 1, []int32{1, 2, 3})
			c.produceAnywhere("t", 0)
			c.brokers[2].finalFetch.Store(new(finalFetchFunc(func(ctx context.Context, to id.BrokerID, payload []byte) ([]byte, error) {
				if to == 3 {
					<-ctx.Done()
					return nil, ErrNoResponse
				}
				if !planned {
					return nil, errUnreachable
				}
				return c.brokers[1].asRelease010(payload)
			})))
			if planned {
				c.elect("t", 0, 2)
			} else {
				c.stopAndFence(1)
			}
			time.Sleep(700 * time.Millisecond)
			if err := c.brokers[2].produce("t", 0, 1, time.Second, batchOf(t, "v")).Err; err != nil {
				t.Errorf("planned %t: %v", planned, err)
			}
		})
	}
}

func TestRegisteredSourceIsAskedAlthoughItSeemsToHaveExited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recordThatBroker2Lacks(t, Config{}, []int32{1, 2}, cutFromBroker1)
		c.brokers[2].finalFetch.Store(new(finalFetchFunc(func(context.Context, id.BrokerID, []byte) ([]byte, error) {
			c.brokers[2].unreachable.Clear()
			return nil, errUnreachable
		})))
		c.elect("t", 0, 2)
		c.wantBothRecordsAt(2)
	})
}

// Each call costs a round trip, during which the partition has no leader, and must end within its timeout.
func TestFinalFetchGrowsOnlyOnAFastLink(t *testing.T) {
	const backlog = 32 // records of 128 KiB
	for delay, grows := range map[time.Duration]bool{100 * time.Millisecond: true, 600 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := recordThatBroker2Lacks(t, Config{}, []int32{1, 2}, cutFromBroker1)
			for range backlog {
				if err := c.brokers[1].produce("t", 0, 1, time.Second, batchOf(t, strings.Repeat("v", 128<<10))).Err; err != nil {
					t.Fatal(err)
				}
			}
			var largest, calls atomic.Int64
			c.brokers[2].finalFetch.Store(new(finalFetchFunc(func(_ context.Context, _ id.BrokerID, payload []byte) ([]byte, error) {
				time.Sleep(delay)
				call := calls.Add(1)
				if call == 2 {
					return nil, ErrNoResponse
				}
				reply, err := c.brokers[1].process.Load().m.HandleFinalFetch(payload)
				if call == 3 && len(reply) > 512<<10 {
					t.Errorf("after a call without a response, the next has %d bytes", len(reply))
				}
				largest.Store(max(largest.Load(), int64(len(reply))))
				return reply, err
			})))
			c.elect("t", 0, 2)
			time.Sleep(10 * time.Second)
			if largest.Load() == 0 || (largest.Load() > 1<<20) != grows {
				t.Errorf("calls of %v: the largest response has %d bytes", delay, largest.Load())
			}
		})
	}
}

func TestBacklogOfOnePartitionDelaysNoOtherElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2}, []int32{1, 2})
		c.produceAnywhere("t", 0)
		c.produceAnywhere("t", 1)
		cutFromBroker1(c.brokers[2])
		for range 16 {
			must(t, c.brokers[1].produce("t", 0, 1, time.Second, batchOf(t, strings.Repeat("v", 600<<10))).Err)
		}
		c.brokers[2].finalFetch.Store(new(finalFetchFunc(func(_ context.Context, _ id.BrokerID, payload []byte) ([]byte, error) {
			time.Sleep(time.Second)
			req, err := peerwire.ReadRequest(payload)
			if err != nil {
				return nil, err
			}
			// The backlog comes first, and fills the response.
			slices.SortFunc(req.Positions, func(a, b replication.Position) int { return int(a.Key.Partition - b.Key.Partition) })
			return c.brokers[1].process.Load().m.HandleFinalFetch(req.AppendTo(nil))
		})))
		c.brokers[2].holdMetadata(true) // it learns of both elections at once
		c.elect("t", 0, 2)
		c.elect("t", 1, 2)
		c.brokers[2].holdMetadata(false)
		time.Sleep(3 * time.Second)
		if err := c.brokers[2].produce("t", 1, 1, time.Second, batchOf(t, "v")).Err; err != nil {
			t.Errorf("the partition without a backlog: %v", err)
		}
		if c.brokers[2].produce("t", 0, 1, time.Second, batchOf(t, "v")).Err == nil {
			t.Error("the partition with a backlog has not waited for it")
		}
		time.Sleep(20 * time.Second)
		must(t, c.brokers[2].produce("t", 0, 1, time.Second, batchOf(t, "v")).Err)
	})
}

// The successor abandons the final fetch of an epoch that is over, so it must not begin that epoch.
func TestFinalFetchIsStillOwedAfterAnotherElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recordThatBroker2Lacks(t, Config{}, []int32{1, 2}, cutFromBroker1)
		c.brokers[2].cutsAreSilent.Store(true)
		for range 2 {
			if !c.elect("t", 0, 2) {
				t.Fatal("broker 2 was not elected")
			}
			time.Sleep(time.Second)
		}
		c.brokers[2].unreachable.Clear()
		c.wantBothRecordsAt(2)
	})
}

// The partition then has too few replicas for acks=all, as it would after the lag limit.
func TestReplicaThatHandsBackLeavesAnISRAtItsMinimum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := recordThatBroker2Lacks(t, Config{MinISR: 2}, []int32{1, 2}, func(b *broker) { b.setDiskFull(true) })
		if !c.elect("t", 0, 2) {
			t.Fatal("broker 2 was not elected")
		}
		time.Sleep(time.Second)
		if row := c.partitionState("t", 0); row.Leader != 1 || row.HasCommitted(2) || !slices.Equal(row.ISR, []id.BrokerID{1}) {
			t.Fatalf("broker 2 has not handed back and left: %+v", row)
		}
		c.wantBothRecordsAt(1)
		if err := c.brokers[1].produce("t", 0, -1, time.Second, batchOf(t, "v")).Err; !errors.Is(err, ErrNotEnoughReplicas) {
			t.Errorf("acks=all on one replica: %v", err)
		}
		c.brokers[2].setDiskFull(false)
		c.waitISR("t", 0, 2)
		c.stopAndFence(1)
		c.wantBothRecordsAt(2)
	})
}
