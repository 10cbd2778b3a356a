package partition

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Below min.insync.replicas, committed records stay readable and the high watermark holds, even
// across leader changes. Nothing new is committed until enough replicas return.
func TestReadableBelowMinISR(t *testing.T) {
	everyone := func(c *cluster) { // a total stop, of which only broker 2 comes back
		for _, b := range c.brokers {
			b.keepsISR = true
			b.stop()
		}
		for _, b := range []id.BrokerID{1, 3} {
			if c.brokers[b] != nil {
				c.fence(b, true)
			}
		}
		c.brokers[2].start()
	}
	others := func(c *cluster) {
		for n, b := range c.brokers {
			if n != 2 {
				b.stop()
				c.fence(n, true)
			}
		}
	}
	restarted := func(c *cluster) { // the one that is left begins another epoch
		others(c)
		c.brokers[2].keepsISR = true
		c.brokers[2].stop()
		c.brokers[2].start()
	}
	for _, replicas := range []int{2, 3} {
		for minISR := 2; minISR <= replicas; minISR++ {
			for name, inject := range map[string]func(*cluster){"others die": others, "total stop": everyone, "the last restarts": restarted} {
				t.Run(fmt.Sprintf("%d of %d, %s", minISR, replicas, name), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { testReadableBelowMinISR(t, replicas, minISR, inject) })
				})
			}
		}
	}
}

func testReadableBelowMinISR(t *testing.T, replicas, minISR int, inject func(*cluster)) {
	c := newCluster(t, replicas, Config{MinISR: minISR, ReplicaLagMax: shortTimeouts.ReplicaLagMax})
	all := []int32{1, 2, 3}[:replicas]
	c.createTopic("t", 1, all)
	old := c.leader("t", 0)
	var last []byte
	for i := range int32(10) {
		last = batchWith(t, idempotent(7, 0, i), fmt.Sprint(i))
		if res := old.produce("t", 0, -1, 20*time.Second, last); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	eventually(t, "the old leader to commit all records", func() bool { return old.fetch("t", 0, 0).HighWatermark == 10 })
	inject(c)
	b := c.leader("t", 0)
	synctest.Wait() // let it apply the smaller ISR
	if b.id != 2 || len(c.partitionState("t", 0).ISR) >= minISR {
		t.Fatalf("broker %d leads, ISR %v", b.id, c.partitionState("t", 0).ISR)
	}
	check := func(when string) {
		t.Helper()
		got, err := b.read("t", 0, 0)
		if err != nil || len(got) != 10 {
			t.Errorf("%s: read %d records, %v", when, len(got), err)
		}
		if at, err := b.m.ListOffset("t", 0, TimestampLatest, -1, ReadUncommitted); err != nil || at.Offset != 10 {
			t.Errorf("%s: latest is %+v, %v", when, at, err)
		}
	}
	check("below the minimum")
	if res := b.produce("t", 0, -1, time.Second, batchOf(t, "refused")); !errors.Is(res.Err, ErrNotEnoughReplicas) {
		t.Errorf("acks=all below the minimum: %v", res.Err)
	}
	if res := b.produce("t", 0, 1, time.Second, batchOf(t, "new")); res.Err != nil || res.BaseOffset != 10 {
		t.Errorf("acks=1 below the minimum: %+v", res)
	}
	synctest.Wait() // its sync was counted
	check("with a new record")
	for n, other := range c.brokers {
		if n != 2 {
			other.start()
		}
	}
	c.waitISR("t", 0, replicas)
	eventually(t, "the new record to be committed", func() bool { return b.fetch("t", 0, 10).HighWatermark == 11 })
	if res := b.produce("t", 0, -1, 20*time.Second, batchOf(t, "next")); res.Err != nil || res.BaseOffset != 11 {
		t.Errorf("with all replicas: %+v", res)
	}
}

// A new leader serves inherited records below min.insync.replicas, but a producer's retry of them
// still waits for enough replicas.
func TestInheritedRecordsAreNotAckedBelowMinISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 2, ReplicaLagMax: time.Hour})
		c.createTopic("t", 1, []int32{1, 2, 3})
		old := c.leader("t", 0)
		mustProduce(t, old, "t", 0, "a")
		c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{}) // 3 stays in the ISR without the next one
		payload := func() []byte { return batchWith(t, idempotent(7, 0, 0), "b") }
		if res := old.produce("t", 0, -1, time.Second, payload()); !errors.Is(res.Err, ErrRequestTimedOut) {
			t.Fatalf("with a replica cut off: %v", res.Err)
		}
		c.brokers[3].unreachable.Store(id.BrokerID(2), struct{}{})
		old.stop()
		c.fence(1, true)
		b := c.brokers[2]
		eventually(t, "broker 2 to lead", func() bool {
			_, err := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).LeaderLog(-1)
			return err == nil
		})
		repeat := b.m.BeginAppend([]AppendItem{{Topic: "t", Records: payload(), Version: 9}}, -1)
		synctest.Wait()
		c.brokers[3].stop()
		c.fence(3, true)
		c.leader("t", 0)
		if got, err := b.read("t", 0, 0); err != nil || len(got) != 2 {
			t.Errorf("the last replica serves %v, %v", got, err)
		}
		synctest.Wait()
		if repeat.Settled() {
			t.Errorf("acked by one of at least two replicas: %+v", repeat.Wait(t.Context(), 0))
		}
		c.brokers[3].unreachable.Clear()
		c.brokers[3].start()
		if res := repeat.Wait(t.Context(), time.Minute)[0]; res.Err != nil || res.BaseOffset != 1 {
			t.Errorf("with two replicas: %+v", res)
		}
	})
}
