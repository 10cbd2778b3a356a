package partition

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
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
