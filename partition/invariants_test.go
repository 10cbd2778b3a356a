package partition

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// KIP-497: while an ISR change is pending, the high watermark waits for the members of both the old
// and the proposed ISR.
func TestISRChangesOfUnknownOutcomeCount(t *testing.T) {
	synctest.Test(t, testISRChangesOfUnknownOutcomeCount)
}

func testISRChangesOfUnknownOutcomeCount(t *testing.T) {
	c := newCluster(t, 3, shortTimeouts)
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	// ask makes the leader propose adding or removing broker 3, and withholds the result.
	ask := func(add bool) {
		r, third := b.m.replicas.Find(id.TopicPartition{Topic: "t"}), c.brokers[3]
		reach := func(ok bool) {
			if ok {
				third.unreachable.Delete(b.id)
			} else {
				third.unreachable.Store(b.id, struct{}{})
			}
		}
		for found := false; !found; { // it may propose another change first
			b.holdMetadata(false)
			reach(!add)
			eventually(t, "the ISR to be as before", func() bool { return slices.Contains(c.partitionState("t", 0).ISR, 3) != add })
			b.holdMetadata(true)
			reach(add)
			eventually(t, "a change of the ISR to be asked for", func() bool {
				p := r.Status().ProposedISR
				found = p != nil && slices.Contains(p, 3) == add
				return p != nil
			})
		}
		reach(false)
	}
	notAcked := func(when, value string) {
		t.Helper()
		if res := b.produce("t", 0, -1, 300*time.Millisecond, batchOf(t, value)); res.Err == nil {
			t.Errorf("%s, offset %d is acked without broker 3", when, res.BaseOffset)
		}
	}
	ask(false)
	notAcked("while its removal is unknown", "b")
	b.holdMetadata(false)
	eventually(t, "those that are left to be enough", func() bool { return b.fetch("t", 0, 0).HighWatermark == 2 })
	ask(true)
	notAcked("while its return is unknown", "c")
	b.holdMetadata(false)
	eventually(t, "all to be committed", func() bool { return b.fetch("t", 0, 0).HighWatermark == 3 })
}

// KIP-207: a new leader exposes no high watermark until that reaches the inherited log end, since
// its predecessor may have exposed a higher one.
func TestNewLeaderShowsNoOlderHighWatermark(t *testing.T) {
	synctest.Test(t, testNewLeaderShowsNoOlderHighWatermark)
}

func testNewLeaderShowsNoOlderHighWatermark(t *testing.T) {
	c := newCluster(t, 3, Config{ReplicaLagMax: time.Hour})
	c.createTopic("t", 1, []int32{1, 2, 3})
	b, next := c.leader("t", 0), c.brokers[2]
	mustProduce(t, b, "t", 0, "a")
	time.Sleep(5 * time.Second) // followers learn the high watermark
	mustProduce(t, b, "t", 0, "b")
	// The record is committed, but the followers never learn that.
	for _, other := range []id.BrokerID{1, 3} {
		c.brokers[other].unreachable.Store(next.id, struct{}{})
	}
	next.unreachable.Store(b.id, struct{}{})
	if res := b.fetch("t", 0, 0); res.HighWatermark != 2 {
		t.Fatalf("%+v", res)
	}
	if !c.elect("t", 0, next.id) {
		t.Fatal("not elected")
	}
	time.Sleep(5 * time.Second) // no lease of the earlier leader is left
	if res := next.fetch("t", 0, 0); !errors.Is(res.Err, ErrOffsetNotAvailable) {
		t.Errorf("unconfirmed high watermark %d was exposed, %v", res.HighWatermark, res.Err)
	}
	if at, err := next.m.ListOffset("t", 0, TimestampLatest, -1, ReadUncommitted); !errors.Is(err, ErrOffsetNotAvailable) {
		t.Errorf("the end is listed as %d, %v", at.Offset, err)
	}
	for _, other := range []id.BrokerID{1, 3} {
		c.brokers[other].unreachable.Delete(next.id)
	}
	eventually(t, "the high watermark to be shown", func() bool {
		res := next.fetch("t", 0, 0)
		if res.Err == nil && res.HighWatermark < 2 {
			t.Fatalf("the high watermark fell to %d", res.HighWatermark)
		}
		return res.Err == nil
	})
}

// KIP-101: a restarted follower truncates by leader epoch. Truncating to its high watermark would
// lose the last acknowledged record.
func TestRestartedFollowerKeepsWhatWasAcked(t *testing.T) {
	synctest.Test(t, testRestartedFollowerKeepsWhatWasAcked)
}

func testRestartedFollowerKeepsWhatWasAcked(t *testing.T) {
	c := newCluster(t, 2, Config{ReplicaLagMax: time.Hour})
	c.createTopic("t", 1, []int32{1, 2})
	b, follower := c.leader("t", 0), c.brokers[2]
	mustProduce(t, b, "t", 0, "a")
	time.Sleep(5 * time.Second)
	mustProduce(t, b, "t", 0, "b")
	follower.unreachable.Store(b.id, struct{}{}) // it never learns that the second record is committed
	follower.stop()
	follower.keepsISR = true
	follower.start()
	eventually(t, "the follower to follow", func() bool {
		r := follower.m.replicas.Find(id.TopicPartition{Topic: "t"})
		if r == nil {
			return false
		}
		return r.Status().Role == replica.Following
	})
	time.Sleep(5 * time.Second)
	b.stop()
	c.fence(b.id, true)
	if next := c.leader("t", 0); next != follower {
		t.Fatalf("broker %d leads", next.id)
	}
	got, err := follower.read("t", 0, 0)
	if err != nil || len(got) != 2 || got[1] != "b" {
		t.Errorf("after the fail-over: %v, %v", got, err)
	}
}
