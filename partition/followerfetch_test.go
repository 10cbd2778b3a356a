package partition

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// A consumer is redirected to the replica in its rack (KIP-392), which serves committed records
// promptly. A follower that may be stale returns ErrNotLeader.
func TestFetchFromFollower(t *testing.T) { synctest.Test(t, testFetchFromFollower) }

func testFetchFromFollower(t *testing.T) {
	cfg := shortTimeouts
	cfg.ReadNearby, cfg.MinISR = true, 2
	c := newCluster(t, 3, cfg)
	c.createTopic("t", 1, []int32{1, 2, 3})
	leader := c.leader("t", 0)
	fetch := func(b *broker, version int16, rack string, from id.Offset, wait time.Duration) FetchResult {
		return b.m.Fetch(context.Background(), &FetchRequest{Version: version, MaxBytes: 1 << 20, MinBytes: 1, MaxWait: wait, Rack: rack, Listener: "L",
			Items: []FetchItem{{Topic: "t", Offset: from, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
	}
	for i := range 5 {
		mustProduce(t, leader, "t", 0, fmt.Sprint("v", i))
	}
	near := c.brokers[leader.id%3+1]
	rack := fmt.Sprint("rack-", near.id)
	eventually(t, "the follower to know what is committed", func() bool { return fetch(near, 11, rack, 0, 0).HighWatermark == 5 })

	if res := fetch(leader, 11, rack, 0, time.Hour); res.Err != nil || res.Nearby == nil || *res.Nearby != near.id || len(res.Records) > 0 {
		t.Errorf("got %+v, want broker %d as the preferred read replica", res, near.id)
	}
	for _, other := range []struct {
		version int16
		rack    string
	}{{10, rack}, {11, ""}, {11, fmt.Sprint("rack-", leader.id)}, {11, "elsewhere"}} {
		if res := fetch(leader, other.version, other.rack, 0, 0); res.Err != nil || res.Nearby != nil || len(res.Records) == 0 {
			t.Errorf("v%d from rack %q at the leader: %+v", other.version, other.rack, res)
		}
	}
	debugging := &FetchRequest{Version: 11, Rack: rack, AnyReplica: true}
	if debugging.acceptsRedirect() {
		t.Error("the debugging replica ID is redirected")
	}
	for version, rack := range map[int16]string{10: rack, 11: ""} {
		if res := fetch(near, version, rack, 0, 0); !errors.Is(res.Err, ErrNotLeader) {
			t.Errorf("v%d from rack %q at a follower: %v, want ErrNotLeader", version, rack, res.Err)
		}
	}

	// The next committed record wakes a fetch that is parked at the follower.
	got := make(chan FetchResult, 1)
	go func() { got <- fetch(near, 11, rack, 5, time.Hour) }()
	synctest.Wait()
	begun := time.Now()
	mustProduce(t, leader, "t", 0, "next")
	if res := <-got; res.Err != nil || res.HighWatermark != 6 || len(res.Records) == 0 || time.Since(begun) > 100*time.Millisecond {
		t.Errorf("after %v: %+v", time.Since(begun), res)
	}

	// A follower rejects fetches when it is outside the ISR or has no lease.
	near.unreachable.Store(leader.id, struct{}{})
	eventually(t, "the follower to leave the ISR", func() bool { return len(c.partitionState("t", 0).ISR) == 2 })
	eventually(t, "the follower to reject fetches", func() bool { return errors.Is(fetch(near, 11, rack, 0, 0).Err, ErrNotLeader) })
	if res := fetch(leader, 11, rack, 0, 0); res.Nearby != nil {
		t.Errorf("readers are sent to broker %d, which is not in sync", *res.Nearby)
	}
	near.unreachable.Delete(leader.id)
	eventually(t, "the follower to serve fetches again", func() bool { return fetch(near, 11, rack, 0, 0).Err == nil })
	near.leased.Store(false)
	near.leaseGrantedAt.Store(1)
	if err := fetch(near, 11, rack, 0, 0).Err; !errors.Is(err, ErrNotLeader) {
		t.Errorf("without a lease: %v", err)
	}
}

// librdkafka stays at a follower if the leadership moves there and back before it has noticed.
func TestFollowerServesAConsumerWithTheCurrentLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, shortTimeouts)
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		mustProduce(t, leader, "t", 0, "x")
		follower := c.brokers[leader.id%3+1]
		fetch := func(version int16, epoch id.LeaderEpoch) FetchResult {
			items := []FetchItem{{Topic: "t", LeaderEpoch: epoch, MaxBytes: 1 << 20}}
			return follower.m.Fetch(t.Context(), &FetchRequest{Version: version, MaxBytes: 1 << 20, Items: items})[0]
		}
		current := c.partitionState("t", 0).LeaderEpoch
		eventually(t, "the record from the follower", func() bool { return len(fetch(11, current).Records) > 0 })
		if res := fetch(10, current); !errors.Is(res.Err, ErrNotLeader) {
			t.Errorf("v10: %v, want ErrNotLeader", res.Err)
		}
		if res := fetch(11, current+1); res.Err == nil {
			t.Errorf("another epoch is served: %+v", res)
		}
	})
}

func TestEveryInSyncReplicaListsItsOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		must(t, c.leader("t", 0).produce("t", 0, -1, time.Minute, batchOf(t, "v")).Err)
		for _, b := range c.brokers {
			eventually(t, "the replica's high watermark", func() bool {
				at, err := b.m.ListReplicaOffset("t", 0, TimestampLatest, -1, ReadUncommitted)
				return err == nil && at.Offset == 1
			})
		}
	})
}

// kafka-replica-verification.sh reads every replica, without a rack.
func TestAnyReplicaServesTheDebuggingID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, shortTimeouts)
		c.createTopic("t", 1, []int32{1, 2, 3})
		mustProduce(t, c.leader("t", 0), "t", 0, "x")
		for _, b := range c.brokers {
			eventually(t, fmt.Sprint("the record from broker ", b.id), func() bool {
				res := b.m.Fetch(t.Context(), &FetchRequest{Version: 4, AnyReplica: true, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
				return res.HighWatermark == 1 && len(res.Records) > 0
			})
		}
	})
}
