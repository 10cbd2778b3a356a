package partition

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// The next leader has all acks=1 writes acknowledged before or during the handover.
func TestHandOverKeepsAcksOneWrites(t *testing.T) {
	for _, during := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, Config{MinISR: 2})
			c.createTopic("t", 1, []int32{1, 2, 3})
			old := c.leader("t", 0)
			if res := old.produce("t", 0, -1, time.Minute, batchOf(t, "first")); res.Err != nil {
				t.Fatal(res.Err)
			}
			acked := map[id.Offset]string{}
			write := func(value string) {
				if res := old.produce("t", 0, 1, time.Second, batchOf(t, value)); res.Err == nil {
					acked[res.BaseOffset] = value
				}
			}
			if during {
				old.m.replicas.BeginShutdown()
			}
			c.brokers[2].unreachable.Store(old.id, struct{}{})
			var writer sync.WaitGroup
			writer.Go(func() { write(fmt.Sprint("during: ", during)) })
			synctest.Wait()
			if !during { // the successor fetches late; otherwise it never gets the record
				time.AfterFunc(50*time.Millisecond, func() { c.brokers[2].unreachable.Clear() })
			}
			if given := old.m.HandOver(t.Context()); given != 1 {
				t.Fatalf("%d leaderships were transferred, want 1", given)
			}
			writer.Wait()
			c.brokers[2].unreachable.Clear()
			next := c.leader("t", 0)
			got, err := next.read("t", 0, 0)
			if err != nil || next == old || !during && len(acked) == 0 {
				t.Fatalf("broker %d leads: %v; acknowledged: %v", next.id, err, acked)
			}
			for offset, value := range acked {
				if got[offset] != value {
					t.Errorf("%q was acknowledged at %d, and the next leader has %v", value, offset, got)
				}
			}
		})
	}
}

func TestHandOverSkipsStoppingAndDeadBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3, 4}, []int32{1, 2, 3})
		for p := range int32(2) {
			if res := c.leader("t", p).produce("t", p, -1, time.Minute, batchOf(t, "first")); res.Err != nil {
				t.Fatal(res.Err)
			}
		}
		c.brokers[2].m.HandOver(t.Context())
		c.brokers[3].stop()
		c.brokers[1].m.HandOver(t.Context())
		if first, second := c.partitionState("t", 0).Leader, c.partitionState("t", 1).Leader; first != 4 || second != 1 {
			t.Errorf("brokers %d and %d lead, want 4 and 1", first, second)
		}
	})
}

// An acks=1 producer does not expect to wait for replication, so its timeout may be zero.
func TestHandOverIgnoresAcksOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "first")
		b.m.replicas.BeginShutdown()
		must(t, b.produce("t", 0, 1, 0, batchOf(t, "second")).Err)
	})
}

func TestSuccessorThatCannotStoreTheLastRecordsHandsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		leader, full := c.leader("t", 0), c.brokers[2]
		mustProduce(t, leader, "t", 0, "replicated")
		full.usable.Store(1)
		time.Sleep(2 * time.Second)
		must(t, leader.produce("t", 0, 1, time.Second, batchOf(t, "acknowledged")).Err)
		if !c.elect("t", 0, full.id) {
			t.Fatal("the election was refused")
		}
		time.Sleep(time.Second)
		full.usable.Store(0)
		time.Sleep(time.Minute)
		if got, err := c.leader("t", 0).read("t", 0, 0); got[1] != "acknowledged" {
			t.Errorf("the partition has %v, %v", got, err)
		}
	})
}
