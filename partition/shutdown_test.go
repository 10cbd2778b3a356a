package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// produceAcksOne writes to the partitions of topic t with acks=1 until the returned function is called, which checks that nothing acknowledged is lost.
func (c *cluster) produceAcksOne(partitions int32) (verify func()) {
	acked := make([]map[id.Offset][]string, partitions)
	var stop atomic.Bool
	var producers sync.WaitGroup
	for p := range partitions {
		acked[p] = map[id.Offset][]string{}
		producers.Go(func() {
			for i := 0; !stop.Load(); i++ {
				if b := c.brokers[c.partitionState("t", p).Leader]; b != nil && b.up.Load() {
					items := []AppendItem{{Topic: "t", Partition: p, Records: batchOf(c.t, fmt.Sprint(i)), Version: 9}}
					if res := b.process.Load().m.Append(c.t.Context(), items, 1, time.Second)[0]; res.Err == nil {
						acked[p][res.BaseOffset] = append(acked[p][res.BaseOffset], fmt.Sprint(i))
					}
				}
				time.Sleep(70 * time.Millisecond)
			}
		})
	}
	return func() {
		stop.Store(true)
		producers.Wait()
		for p := range partitions {
			c.waitISR("t", p, len(c.partitionState("t", p).Replicas))
			c.produceAnywhere("t", p)
			got, err := c.leader("t", p).read("t", p, 0)
			lost := 0
			for offset, values := range acked[p] {
				if !slices.Equal(values, []string{got[offset]}) {
					lost++
				}
			}
			if err != nil || lost > 0 || len(acked[p]) == 0 {
				c.t.Errorf("partition %d lost %d of %d acknowledged records: %v", p, lost, len(acked[p]), err)
			}
		}
	}
}

// updateQuorum acts as the controller: while most brokers run, it fences the others.
func (c *cluster) updateQuorum() {
	var down []id.BrokerID
	for _, b := range c.brokers {
		if !b.up.Load() {
			down = append(down, b.id)
		}
	}
	c.noQuorum.Store(2*len(down) >= len(c.brokers))
	if !c.noQuorum.Load() {
		for _, b := range down {
			c.fence(b, true)
		}
	}
}

func TestPlannedStopsKeepAcksOne(t *testing.T) {
	runSeeded(t, 12, func(t *testing.T, rng *rand.Rand) {
		c := newCluster(t, 3, Config{MinISR: rng.IntN(4), ReadBelowMinISR: rng.IntN(4) == 0})
		c.latency = 100 * time.Millisecond // followers are always behind
		c.createTopic("t", 1, []int32{1}, []int32{1, 2}, []int32{2, 3}, []int32{1, 2, 3}, []int32{3, 1, 2})
		verify := c.produceAcksOne(5)
		pause := func() { time.Sleep([]time.Duration{0, 0, 150 * time.Millisecond, 3 * time.Second}[rng.IntN(4)]) }
		time.Sleep(time.Second)
		for range 3 {
			var stops sync.WaitGroup
			for _, i := range rng.Perm(3) {
				b, reported := c.brokers[id.BrokerID(i+1)], rng.IntN(3) > 0
				if !b.up.Load() {
					continue
				}
				stops.Go(func() {
					b.m.HandOver(t.Context())
					b.keepsISR = true
					b.stop()
					if reported && !c.noQuorum.Load() {
						c.fence(b.id, true)
					}
					c.updateQuorum()
				})
				pause()
			}
			stops.Wait()
			order := rng.Perm(3)
			c.noQuorum.Store(false)
			c.brokers[id.BrokerID(order[0]+1)].start()
			c.brokers[id.BrokerID(order[1]+1)].start()
			pause()
			c.updateQuorum()
			pause()
			if rng.IntN(3) > 0 {
				c.brokers[id.BrokerID(order[2]+1)].start()
				pause()
			}
		}
		for _, b := range c.brokers {
			if !b.up.Load() {
				b.start()
			}
		}
		verify()
	})
}

func TestElectionsUnderLoadKeepAcksOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{ReplicaReplyBytes: 300})
		c.latency = 200 * time.Millisecond
		c.createTopic("t", 1, []int32{1, 2, 3})
		verify := c.produceAcksOne(1)
		for i, to := range []id.BrokerID{2, 3, 1, 3} {
			time.Sleep(3 * time.Second)
			old := c.leader("t", 0)
			old.holdMetadata(i%2 == 0) // it applies the election late
			if !c.elect("t", 0, to) {
				t.Errorf("broker %d was not elected", to)
			}
			time.Sleep(time.Second)
			if i%2 == 0 && !errors.Is(old.produce("t", 0, 1, time.Second, batchOf(t, "late")).Err, ErrNotLeader) {
				t.Error("the previous leader accepts writes after the final fetch")
			}
			old.holdMetadata(false)
		}
		verify()
	})
}

func TestSuccessorHasTheLongestLog(t *testing.T) {
	for _, acks := range []int16{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			c := tenRecords(t, Config{})
			c.brokers[2].unreachable.Store(id.BrokerID(1), true)
			must(t, c.brokers[1].produce("t", 0, acks, time.Second, batchOf(t, "last")).Err)
			synctest.Wait()
			if lag := c.brokers[1].m.DescribeLogs()[0].FollowerLag; lag != 1 {
				t.Errorf("follower lag is %d, want 1", lag)
			}
			c.brokers[1].m.HandOver(t.Context())
			if got, err := c.leader("t", 0).read("t", 0, 10); c.partitionState("t", 0).Leader != 3 || got[10] != "last" {
				t.Errorf("acks=%d: broker %d leads with %v, %v", acks, c.partitionState("t", 0).Leader, got, err)
			}
		})
	}
}

// A crashed follower stays eligible during acks=1 writes. It loses that when the leader shuts down; if the leader crashes too, the loss is reported.
func TestAcksOneBesideEligibleReplica(t *testing.T) {
	for _, planned := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := tenRecords(t, Config{MinISR: 2})
			c.stopAndFence(3, 2)
			old := c.leader("t", 0)
			must(t, old.produce("t", 0, 1, time.Second, batchOf(t, "a", "b")).Err)
			records, truncated, warning := 10, int64(2), "WARN firstOffset=10 lastOffset=11"
			if planned {
				old.m.HandOver(t.Context())
				records, truncated, warning = 12, 0, ""
			}
			c.stopAndFence(1)
			logged := ""
			c.onLog = func(_ id.BrokerID, r slog.Record) {
				if strings.HasPrefix(r.Message, "log truncated") {
					logged += r.Level.String()
					r.Attrs(func(a slog.Attr) bool { logged += " " + a.String(); return a.Key != "lastOffset" })
				}
			}
			c.brokers[2].start()
			time.Sleep(5 * time.Second)
			old.start()
			c.waitISR("t", 0, 2)
			synctest.Wait()
			if got, err := c.leader("t", 0).read("t", 0, 0); len(got) != records || old.m.TruncatedRecords() != truncated || logged != warning {
				t.Errorf("planned=%v: %d records (%v), %d truncated, logged %q", planned, len(got), err, old.m.TruncatedRecords(), logged)
			}
		})
	}
}

func TestReadBelowMinISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2, ReadBelowMinISR: true})
		c.stopAndFence(3)
		b := c.leader("t", 0)
		c.brokers[2].unreachable.Store(b.id, true)
		pending := b.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "all"), Version: 9}}, -1)
		c.stopAndFence(2)
		must(t, b.produce("t", 0, 1, time.Second, batchOf(t, "one")).Err)
		eventually(t, "the acks=1 record to be readable", func() bool { return b.fetch("t", 0, 0).HighWatermark == 12 })
		if err := pending.Wait(t.Context(), time.Minute)[0].Err; !errors.Is(err, ErrNotEnoughReplicasAfterAppend) {
			t.Errorf("acks=all while the ISR shrinks: %v", err)
		}
		if err := b.produce("t", 0, -1, time.Second, batchOf(t, "all")).Err; !errors.Is(err, ErrNotEnoughReplicas) {
			t.Errorf("acks=all below the minimum: %v", err)
		}
		if row := c.partitionState("t", 0); len(row.Eligible) > 0 {
			t.Errorf("%v could be elected without records that consumers have read", row.Eligible)
		}
	})
}

// Every write but the first rolls a segment of each partition. No acknowledgement waits for the
// many syncs of a roll.
func TestSlowSyncsKeepTheISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 20
		c := newCluster(t, 3, Config{Workers: 1, SegmentBytes: 100})
		c.latency = time.Millisecond
		c.createTopic("t", 1, slices.Repeat([][]int32{{1, 2, 3}}, partitions)...)
		for p := range int32(partitions) {
			c.leader("t", p)
		}
		time.Sleep(5 * time.Second)
		slow := func(op vfs.Op) error {
			if syncsRecords(op) || (op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir) && strings.HasPrefix(op.Name, "data/t-") {
				time.Sleep(2 * time.Second)
			}
			return nil
		}
		for _, b := range c.brokers {
			b.fault.Store(&slow)
			defer b.fault.Store(nil)
		}
		for range 3 {
			var writes sync.WaitGroup
			for p := range int32(partitions) {
				writes.Go(func() {
					if err := c.brokers[1].produce("t", p, -1, 15*time.Second, batchOf(t, "a")).Err; err != nil {
						t.Error(err)
					}
				})
			}
			writes.Wait()
		}
		if left, _ := c.brokers[1].m.ISRChanges(); left > 0 {
			t.Errorf("%d replicas left an ISR", left)
		}
	})
}

// On slow disks a follower stays in the ISR for longer, so a shutdown must wait for it for longer too.
func TestShutdownWaitsForSlowFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		c.stopAndFence(3)
		old := c.leader("t", 0)
		c.brokers[2].unreachable.Store(old.id, true)
		must(t, old.produce("t", 0, 1, time.Second, batchOf(t, "last")).Err)
		synctest.Wait()
		old.m.replicas.All()[0].ObserveSync(2 * time.Second)
		time.AfterFunc(25*time.Second, c.brokers[2].unreachable.Clear)
		old.m.HandOver(t.Context())
		c.stopAndFence(1)
		if got, err := c.leader("t", 0).read("t", 0, 10); got[10] != "last" {
			t.Errorf("the successor has %v, %v", got, err)
		}
	})
}

// Without a quorum a stopped follower stays in the ISR, and is elected if it starts before its leader.
func TestStoppingFollowerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{ReplicaFetchBytes: 1})
		c.latency = 100 * time.Millisecond
		c.createTopic("t", 1, []int32{1, 2})
		leader, follower := c.leader("t", 0), c.brokers[2]
		for range 10 {
			must(t, leader.produce("t", 0, 1, time.Second, batchOf(t, "v")).Err)
		}
		c.noQuorum.Store(true)
		follower.m.HandOver(t.Context())
		follower.keepsISR = true
		follower.stop()
		if err := leader.produce("t", 0, 1, time.Minute, batchOf(t, "v")).Err; !errors.Is(err, ErrRequestTimedOut) { // appended while the lease lasted
			t.Errorf("acks=1 after the follower stopped: %v", err)
		}
		leader.m.HandOver(t.Context())
		leader.stop()
		c.noQuorum.Store(false)
		follower.start()
		c.fence(leader.id, true)
		if got, err := c.leader("t", 0).read("t", 0, 0); len(got) != 10 {
			t.Errorf("%d of 10 records remain: %v", len(got), err)
		}
	})
}
