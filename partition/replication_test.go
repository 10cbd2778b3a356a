package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// shortTimeouts makes ISRs shrink and failed logs reopen quickly.
var shortTimeouts = Config{ReplicaLagMax: 300 * time.Millisecond, RetryFailed: 100 * time.Millisecond}

func (c *cluster) waitISR(topic string, p int32, n int) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("an ISR of %d", n), func() bool { return len(c.partitionState(topic, p).ISR) == n })
}

// mustProduce produces until it is acked; on a busy machine a slow follower may be out of the ISR for a moment.
func mustProduce(t *testing.T, b *broker, topic string, p int32, values ...string) id.Offset {
	t.Helper()
	var res AppendResult
	eventually(t, "enough replicas in sync", func() bool {
		res = b.produce(topic, p, -1, 20*time.Second, batchOf(t, values...))
		return !errors.Is(res.Err, ErrNotEnoughReplicas)
	})
	if res.Err != nil {
		t.Fatalf("produce: %v", res.Err)
	}
	return res.BaseOffset
}

func TestThreeReplicasHoldTheSameBytes(t *testing.T) {
	synctest.Test(t, testThreeReplicasHoldTheSameBytes)
}

func testThreeReplicasHoldTheSameBytes(t *testing.T) {
	c := newCluster(t, 3, Config{})
	c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
	for p := range int32(3) {
		b := c.leader("t", p)
		for i := range 20 {
			if at := mustProduce(t, b, "t", p, fmt.Sprint(i)); at != id.Offset(i) {
				t.Fatalf("record %d at offset %d", i, at)
			}
		}
	}
	for p := range int32(3) {
		for _, b := range c.brokers {
			r := b.m.replicas.Find(id.TopicPartition{Topic: "t", Partition: p})
			// acks=all has returned, so every member of the ISR has it all on disk.
			if end := r.Status().Log.SyncedEnd(); end != 20 {
				t.Errorf("broker %d has synced partition %d up to %d", b.id, p, end)
			}
		}
	}
}

// Nothing is acked before the sync on a follower has returned.
func TestAckWaitsForTheFollowersSync(t *testing.T) { synctest.Test(t, testAckWaitsForTheFollowersSync) }

func testAckWaitsForTheFollowersSync(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 2})
	c.createTopic("t", 1, []int32{1, 2})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "first")
	release := make(chan struct{})
	slow := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			<-release
		}
		return nil
	}
	c.brokers[2].fault.Store(&slow)
	pending := b.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "second"), Version: 9}}, -1)
	follower := c.brokers[2].m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the follower to append", func() bool { return follower.Status().Log.LogEnd() == 2 })
	eventually(t, "the leader to sync", func() bool { return b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.SyncedEnd() == 2 })
	synctest.Wait() // let any premature fetch arrive
	if pending.Settled() {
		t.Error("acked before the follower's sync")
	}
	if res := b.fetch("t", 0, 1); res.HighWatermark != 1 || len(res.Records) > 0 {
		t.Errorf("visible before the follower's sync: %+v", res)
	}
	close(release)
	if res := pending.Wait(context.Background(), 20*time.Second)[0]; res.Err != nil || res.BaseOffset != 1 {
		t.Errorf("after the sync: %+v", res)
	}
}

// Records are committed only after the leader's own sync, including those written with acks=1.
func TestAckWaitsForTheLeadersSync(t *testing.T) { synctest.Test(t, testAckWaitsForTheLeadersSync) }

func testAckWaitsForTheLeadersSync(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 2})
	c.createTopic("t", 1, []int32{1, 2})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "first")
	release := make(chan struct{})
	slow := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			<-release
		}
		return nil
	}
	b.fault.Store(&slow)
	if res := b.produce("t", 0, 1, time.Second, batchOf(t, "second")); res.Err != nil || res.BaseOffset != 1 {
		t.Fatalf("acks=1 waits for the disk: %+v", res)
	}
	pending := b.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "third"), Version: 9}}, -1)
	follower := c.brokers[2].m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the follower to sync", func() bool { return follower.Status().Log.SyncedEnd() == 3 })
	synctest.Wait()
	if pending.Settled() {
		t.Error("acked before the leader's sync")
	}
	if res := b.fetch("t", 0, 1); res.HighWatermark != 1 || len(res.Records) > 0 {
		t.Errorf("visible before the leader's sync: %+v", res)
	}
	close(release)
	if res := pending.Wait(context.Background(), 20*time.Second)[0]; res.Err != nil || res.BaseOffset != 2 {
		t.Errorf("after the sync: %+v", res)
	}
	if res := b.fetch("t", 0, 1); res.HighWatermark != 3 {
		t.Errorf("after the sync: %+v", res)
	}
}

// With UnsyncedAcks the page cache is enough.
func TestUnsyncedAcksDoNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, testUnsyncedAcksDoNotWaitForTheDisk)
}

func testUnsyncedAcksDoNotWaitForTheDisk(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 2, UnsyncedAcks: true})
	c.createTopic("t", 1, []int32{1, 2})
	b := c.leader("t", 0)
	synctest.Wait() // the follower may still be making its log
	var syncs atomic.Int64
	count := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			syncs.Add(1)
		}
		return nil
	}
	for _, b := range c.brokers {
		b.fault.Store(&count)
	}
	for range 10 {
		mustProduce(t, b, "t", 0, "x")
	}
	if n := syncs.Load(); n != 0 {
		t.Errorf("%d syncs", n)
	}
}

func TestConcurrentAppendsShareSyncs(t *testing.T) { synctest.Test(t, testConcurrentAppendsShareSyncs) }

func testConcurrentAppendsShareSyncs(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	var syncs atomic.Int64
	slow := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			syncs.Add(1)
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	}
	b.fault.Store(&slow)
	const n = 200
	var waits []*Appending
	for range n {
		waits = append(waits, b.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "x"), Version: 9}}, -1))
	}
	for i, w := range waits {
		if res := w.Wait(context.Background(), 20*time.Second)[0]; res.Err != nil || res.BaseOffset != id.Offset(i) {
			t.Fatalf("append %d: %+v", i, res)
		}
	}
	if got := syncs.Load(); got > n/4 {
		t.Errorf("%d syncs for %d appends that came together", got, n)
	}
}

func TestISRShrinksAndGrows(t *testing.T) { synctest.Test(t, testISRShrinksAndGrows) }

func testISRShrinksAndGrows(t *testing.T) {
	c := newCluster(t, 3, shortTimeouts)
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
	// Waits until the lagging member is out, then is acked by the two that are left.
	if at := mustProduce(t, b, "t", 0, "b"); at != 1 {
		t.Fatalf("offset %d", at)
	}
	if isr := c.partitionState("t", 0).ISR; len(isr) != 2 || slices.Contains(isr, 3) {
		t.Fatalf("ISR %v", isr)
	}
	c.brokers[3].unreachable.Delete(id.BrokerID(1))
	c.waitISR("t", 0, 3)
	mustProduce(t, b, "t", 0, "c")
}

// A fenced broker leaves at once, and one that comes back joins after it has caught up.
func TestFencedReplicaLeavesAndReturns(t *testing.T) {
	synctest.Test(t, testFencedReplicaLeavesAndReturns)
}

func testFencedReplicaLeavesAndReturns(t *testing.T) {
	c := newCluster(t, 3, Config{})
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	c.brokers[2].stop()
	c.fence(2, true)
	if isr := c.partitionState("t", 0).ISR; len(isr) != 2 {
		t.Fatalf("ISR %v", isr)
	}
	for range 10 {
		mustProduce(t, b, "t", 0, "b")
	}
	c.brokers[2].start()
	c.waitISR("t", 0, 3)
	if end := c.brokers[2].m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.SyncedEnd(); end != 11 {
		t.Errorf("joined with %d records", end)
	}
}

func TestMinISR(t *testing.T) { synctest.Test(t, testMinISR) }

func testMinISR(t *testing.T) {
	c := newCluster(t, 3, shortTimeouts)
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	for _, f := range []id.BrokerID{2, 3} {
		c.brokers[f].unreachable.Store(id.BrokerID(1), struct{}{})
	}
	// Appended with a full ISR, which then shrinks below the minimum.
	res := b.produce("t", 0, -1, time.Second, batchOf(t, "after"))
	if !errors.Is(res.Err, ErrNotEnoughReplicasAfterAppend) {
		t.Errorf("appended before the shrink: %v", res.Err)
	}
	c.waitISR("t", 0, 1)
	res = b.produce("t", 0, -1, time.Second, batchOf(t, "refused"))
	if !errors.Is(res.Err, ErrNotEnoughReplicas) {
		t.Errorf("below the minimum: %v", res.Err)
	}
	res = b.produce("t", 0, 1, time.Second, batchOf(t, "one"))
	if res.Err != nil || res.BaseOffset != 2 {
		t.Errorf("acks=1 below the minimum: %+v", res)
	}
	// KIP-966: the high watermark stays.
	if got := b.fetch("t", 0, 1); got.Err != nil || got.HighWatermark != 1 || len(got.Records) > 0 {
		t.Errorf("fetch below the minimum: %+v", got)
	}
	c.brokers[2].unreachable.Delete(id.BrokerID(1))
	c.waitISR("t", 0, 2)
	eventually(t, "the high watermark to advance", func() bool { return b.fetch("t", 0, 1).HighWatermark == 3 })
	// A lower minimum applies immediately.
	c.brokers[2].unreachable.Store(id.BrokerID(1), struct{}{})
	c.waitISR("t", 0, 1)
	c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: "topics", Name: "t", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: "min.insync.replicas", Value: "1"}},
	}}})
	eventually(t, "the new minimum to count", func() bool {
		return b.produce("t", 0, -1, time.Second, batchOf(t, "ok")).Err == nil
	})
}

// Responses are sent in order, so each timeout must run from its append. Otherwise the timeouts
// would add up and block the connection for minutes.
func TestPipelinedProducesTimeOutTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 2, ReplicaLagMax: time.Hour})
		c.createTopic("t", 1, []int32{1, 2, 3})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a")
		for _, f := range []id.BrokerID{2, 3} {
			c.brokers[f].unreachable.Store(id.BrokerID(1), struct{}{})
		}
		begun := time.Now()
		var pending []*Appending
		for range 16 {
			pending = append(pending, b.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "b"), Version: 9}}, -1))
		}
		for i, p := range pending {
			if res := p.Wait(t.Context(), 30*time.Second)[0]; !errors.Is(res.Err, ErrRequestTimedOut) {
				t.Fatalf("append %d: %+v", i, res)
			}
		}
		if took := time.Since(begun); took != 30*time.Second {
			t.Errorf("the last of %d was answered after %v", len(pending), took)
		}
	})
}

func TestEpochFencing(t *testing.T) { synctest.Test(t, testEpochFencing) }

func testEpochFencing(t *testing.T) {
	c := newCluster(t, 3, shortTimeouts)
	c.createTopic("t", 1, []int32{1, 2, 3})
	old := c.leader("t", 0)
	mustProduce(t, old, "t", 0, "a")
	epoch := c.partitionState("t", 0).LeaderEpoch
	// The old leader learns nothing; its lease is gone, and its followers leave it.
	old.holdMetadata(true)
	c.brokers[2].unreachable.Store(old.id, struct{}{}) // the final fetch would stop its appends
	c.elect("t", 0, 2)
	b := c.leader("t", 0)
	if b.id != 2 {
		t.Fatalf("broker %d leads", b.id)
	}
	b.unreachable.Clear()
	pending := old.m.BeginAppend([]AppendItem{{Topic: "t", Records: batchOf(t, "lost"), Version: 9}}, -1)
	eventually(t, "the old leader to refuse consumers", func() bool {
		res := old.fetch("t", 0, 0)
		_, err := old.m.ListOffset("t", 0, TimestampLatest, -1, ReadUncommitted)
		return errors.Is(res.Err, ErrNotLeader) && errors.Is(err, ErrNotLeader)
	})
	c.fence(1, false)
	for i := range 3 {
		mustProduce(t, b, "t", 0, fmt.Sprint("b", i))
	}
	if res := pending.Wait(context.Background(), 50*time.Millisecond)[0]; !errors.Is(res.Err, ErrRequestTimedOut) {
		t.Errorf("append at a deposed leader: %+v", res)
	}
	for _, tt := range []struct {
		epoch id.LeaderEpoch
		want  error
	}{{epoch, ErrFencedLeaderEpoch}, {epoch + 5, ErrUnknownLeaderEpoch}, {c.partitionState("t", 0).LeaderEpoch, nil}, {-1, nil}} {
		res := b.m.Fetch(context.Background(), &FetchRequest{Version: 12, Items: []FetchItem{{Topic: "t", LeaderEpoch: tt.epoch, MaxBytes: 100}}})[0]
		if !errors.Is(res.Err, tt.want) {
			t.Errorf("fetch at epoch %d: %v", tt.epoch, res.Err)
		}
	}
	// The first epoch ends at 1, the newest at the log end.
	if e, end, err := b.m.EndOffsetForEpoch("t", 0, -1, epoch); err != nil || e != epoch || end != 1 {
		t.Errorf("epoch %d ends at %d of %d, %v", epoch, end, e, err)
	}
	// Once it applies the election, it truncates and follows.
	old.holdMetadata(false)
	if res := old.fetch("t", 0, 0); !errors.Is(res.Err, ErrNotLeader) {
		t.Errorf("fetch after applying the election: %v", res.Err)
	}
	r := old.m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the old leader to follow", func() bool {
		return r.Status().Role == replica.Following && r.Status().Log.LogEnd() == 4 && r.Status().Log.EpochAt(1) > epoch
	})
}

// A new leader waits for its predecessor's lease to expire.
func TestNewLeaderWaitsOutTheOldOne(t *testing.T) { synctest.Test(t, testNewLeaderWaitsOutTheOldOne) }

func testNewLeaderWaitsOutTheOldOne(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 1})
	c.createTopic("t", 1, []int32{1, 2})
	mustProduce(t, c.leader("t", 0), "t", 0, "a")
	old, next := c.brokers[1], c.brokers[2]
	old.holdMetadata(true) // it keeps serving under its lease
	c.elect("t", 0, 2)
	r := next.m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the new leader", func() bool {
		return r.Status().Role == replica.Leading
	})
	if _, err := next.m.Marks("t", 0); !errors.Is(err, ErrOffsetNotAvailable) {
		t.Errorf("the new leader serves offsets immediately: %v", err)
	}
	if waits := next.m.WaitsFor(); !slices.Equal(waits, []id.BrokerID{1}) {
		t.Errorf("waits for %v", waits)
	}
	if len(c.partitionState("t", 0).ISR) != 2 {
		t.Fatal("the ISR changed")
	}
	// The wait ends once the old leader's process is known to be dead.
	next.m.ProvenDead(1, id.BrokerEpoch(old.epoch.Load()), c.clock.Boot())
	if waits := next.m.WaitsFor(); len(waits) != 0 {
		t.Errorf("still waits for %v", waits)
	}
	old.stop()
	c.fence(1, true)
	mustProduce(t, c.leader("t", 0), "t", 0, "b")
}

// Only a registration after the election shows that the old leader's process is gone. A broker
// epoch above the Raft index does not.
func TestEpochAheadOfTheLogEndsNoWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 1})
		old, next := c.brokers[1], c.brokers[2]
		old.startAhead()
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		old.holdMetadata(true) // it keeps serving under its lease
		c.elect("t", 0, 2)
		synctest.Wait()
		c.fence(3, true)
		synctest.Wait()
		if waits := next.m.WaitsFor(); !slices.Equal(waits, []id.BrokerID{1}) {
			t.Errorf("it waits for %v", waits)
		}
		old.unreachable.Store(next.id, true)
		old.stop()
		old.start()
		synctest.Wait()
		if waits := next.m.WaitsFor(); len(waits) != 0 {
			t.Errorf("it still waits for %v", waits)
		}
	})
}

func TestIdempotentRetryAfterFailover(t *testing.T) {
	synctest.Test(t, testIdempotentRetryAfterFailover)
}

func testIdempotentRetryAfterFailover(t *testing.T) {
	c := newCluster(t, 3, Config{})
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	const pid = 77
	var first []id.Offset
	for seq := range int32(5) {
		res := b.produce("t", 0, -1, 20*time.Second, batchWith(t, idempotent(pid, 0, seq), fmt.Sprint(seq)))
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		first = append(first, res.BaseOffset)
	}
	for range 3 {
		b.stop()
		c.fence(b.id, true)
		gone := b
		b = c.leader("t", 0)
		for seq := range int32(5) {
			res := b.produce("t", 0, -1, 20*time.Second, batchWith(t, idempotent(pid, 0, seq), fmt.Sprint(seq)))
			if res.Err != nil || res.BaseOffset != first[seq] {
				t.Fatalf("repeat of %d: %+v, was at %d", seq, res, first[seq])
			}
		}
		gone.start()
		c.waitISR("t", 0, 3)
	}
	if m, err := b.m.Marks("t", 0); err != nil || m.LogEnd != 5 {
		t.Errorf("%+v, %v", m, err)
	}
	if res := b.produce("t", 0, -1, time.Second, batchWith(t, idempotent(pid, 0, 7), "gap")); !errors.Is(res.Err, ErrOutOfOrderSequence) {
		t.Errorf("gap: %v", res.Err)
	}
	if res := b.produce("t", 0, -1, time.Second, batchWith(t, idempotent(pid, 1, 0), "newer")); res.Err != nil {
		t.Errorf("newer epoch: %v", res.Err)
	}
	if res := b.produce("t", 0, -1, time.Second, batchWith(t, idempotent(pid, 0, 5), "zombie")); !errors.Is(res.Err, ErrInvalidProducerEpoch) {
		t.Errorf("older epoch: %v", res.Err)
	}
}

// A deposed leader may not know that its successor accepts writes. A producer with stale metadata
// must get a retriable error from it, since a sequence error is fatal.
func TestDeposedLeaderReturnsNoSequenceError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		old := c.leader("t", 0)
		produce := func(b *broker, seq int32) error {
			return b.produce("t", 0, 1, 0, batchWith(t, idempotent(77, 0, seq), "a")).Err
		}
		if err := old.produce("t", 0, -1, 20*time.Second, batchWith(t, idempotent(77, 0, 0), "a")).Err; err != nil {
			t.Fatal(err)
		}
		c.waitISR("t", 0, 3) // otherwise the new leader would hand over to a longer log
		old.holdMetadata(true)
		next := c.brokers[old.id%3+1]
		next.unreachable.Store(old.id, struct{}{}) // the final fetch would stop its appends
		if !c.elect("t", 0, next.id) {
			t.Fatal("not elected")
		}
		eventually(t, "the successor to take records", func() bool { return produce(next, 1) == nil })
		for _, acks := range []int16{1, -1} { // without a lease, only acks=all gets as far as the sequence check
			if err := old.produce("t", 0, acks, 0, batchWith(t, idempotent(77, 0, 2), "a")).Err; !errors.Is(err, ErrNotLeader) {
				t.Errorf("old leader, acks=%d: %v, want ErrNotLeader", acks, err)
			}
		}
		if err := produce(next, 2); err != nil {
			t.Error(err)
		}
	})
}

// Both followers lose power while the leader has no metadata quorum. They return as ISR members but
// cannot reach it. The old and new leaders must never serve at the same time.
func TestReturnedFollowersReplaceTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		old := c.leader("t", 0)
		mustProduce(t, old, "t", 0, "a")
		c.waitISR("t", 0, 3)
		serves := func(b *broker) bool { return b.fetch("t", 0, 0).Err == nil }
		var others []*broker
		for _, b := range c.brokers {
			if b != old {
				others = append(others, b)
				b.keepsISR = true
				b.crash(rand.New(rand.NewPCG(1, 1)), 0)
			}
		}
		old.holdMetadata(true)
		for range 20 { // their ports refuse connections, again and again
			asked := c.clock.Boot()
			time.Sleep(200 * time.Millisecond)
			for _, b := range others {
				old.m.ProvenDead(b.id, id.BrokerEpoch(b.epoch.Load()), asked)
			}
		}
		if serves(old) {
			t.Error("refused connections renewed the lease")
		}
		for _, b := range others {
			b.unreachable.Store(old.id, struct{}{})
			b.start()
		}
		time.Sleep(2 * time.Second)
		c.fence(old.id, false)
		next := c.brokers[c.partitionState("t", 0).Leader]
		for range 200 {
			time.Sleep(50 * time.Millisecond)
			if serves(next) && serves(old) {
				t.Fatalf("brokers %d and %d both serve reads", old.id, next.id)
			}
		}
		if !serves(next) {
			t.Error("the new leader never serves reads")
		}
	})
}

// Idle fetches wait at the leader until an append wakes them.
func TestParkedFetches(t *testing.T) { synctest.Test(t, testParkedFetches) }

func testParkedFetches(t *testing.T) {
	c := newCluster(t, 2, Config{})
	c.createTopic("t", 1, []int32{1, 2}, []int32{1, 2})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	before := c.brokers[2].calls.Load()
	time.Sleep(2 * time.Second)
	if n := c.brokers[2].calls.Load() - before; n > 10 {
		t.Errorf("%d replica fetches in 2 s without an append", n)
	}
	// A consumer's long poll ends by MaxWait, and by an append. Not by one to a partition it does not read.
	poll := func(wait time.Duration, from id.Offset) (FetchResult, time.Duration) {
		start := time.Now()
		res := b.m.Fetch(context.Background(), &FetchRequest{Version: 12, MinBytes: 1, MaxWait: wait, MaxBytes: 1 << 20,
			Items: []FetchItem{{Topic: "t", Offset: from, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
		return res, time.Since(start)
	}
	if res, took := poll(300*time.Millisecond, 1); res.Err != nil || len(res.Records) != 0 || took < 300*time.Millisecond {
		t.Errorf("idle poll: %+v after %v", res, took)
	}
	done := make(chan FetchResult)
	go func() {
		res, _ := poll(time.Minute, 1)
		done <- res
	}()
	r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the poll to be parked", func() bool {
		return r.Status().Waiters == 1
	})
	mustProduce(t, b, "t", 1, "other")
	mustProduce(t, b, "t", 0, "b")
	if res := <-done; res.Err != nil || len(res.Records) == 0 || res.HighWatermark != 2 {
		t.Errorf("woken poll: %+v", res)
	}
	if r.Status().Waiters != 0 {
		t.Errorf("%d watchers left", r.Status().Waiters)
	}
}

// A fetch without partitions, which Kafka 4.4 clients send on close, waits for MaxWait or
// cancellation.
func TestEmptyPollWaits(t *testing.T) { synctest.Test(t, testEmptyPollWaits) }

func testEmptyPollWaits(t *testing.T) {
	c := newCluster(t, 1, Config{})
	m := c.brokers[1].m
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.Fetch(ctx, &FetchRequest{Version: 12, MinBytes: 1, MaxWait: time.Hour, MaxBytes: 1 << 20})
	}()
	cancel()
	<-done
	start := time.Now()
	m.Fetch(context.Background(), &FetchRequest{Version: 12, MinBytes: 1, MaxWait: 50 * time.Millisecond})
	if time.Since(start) < 50*time.Millisecond {
		t.Errorf("answered after %v", time.Since(start))
	}
}

func TestLongPollEndsWithClientAndLeader(t *testing.T) {
	synctest.Test(t, testLongPollEndsWithClientAndLeader)
}

func testLongPollEndsWithClientAndLeader(t *testing.T) {
	c := newCluster(t, 2, Config{})
	c.createTopic("t", 1, []int32{1, 2})
	b := c.leader("t", 0)
	r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
	park := func(ctx context.Context) chan FetchResult {
		done := make(chan FetchResult, 1)
		go func() {
			done <- b.m.Fetch(ctx, &FetchRequest{Version: 12, MinBytes: 1, MaxWait: time.Minute, MaxBytes: 1 << 20,
				Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
		}()
		eventually(t, "the poll to be parked", func() bool {
			return r.Status().Waiters == 1
		})
		return done
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := park(ctx)
	cancel()
	<-done
	done = park(context.Background())
	c.elect("t", 0, 2)
	if res := <-done; !errors.Is(res.Err, ErrNotLeader) {
		t.Errorf("leader change: %+v", res)
	}
}

// KIP-74 and the formats of old versions.
func TestFetchVersions(t *testing.T) { synctest.Test(t, testFetchVersions) }

func testFetchVersions(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	big := string(make([]byte, 2000))
	mustProduce(t, b, "t", 0, big)
	mustProduce(t, b, "t", 0, big)
	at := func(version int16, maxBytes, total int) FetchResult {
		return b.m.Fetch(context.Background(), &FetchRequest{Version: version, MaxBytes: total,
			Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: maxBytes}}})[0]
	}
	for _, v := range []int16{4, 12} {
		if res := at(v, 100, 100); res.Err != nil || len(res.Records) < 2000 || len(res.Records) > 2200 {
			t.Errorf("v%d: %d bytes, %v", v, len(res.Records), res.Err)
		}
	}
	if res := at(3, 100, 100); len(res.Records) < 2000 || len(res.Records) > 2200 || res.Records[16] != 1 {
		t.Errorf("v3: %d bytes, magic %d", len(res.Records), res.Records[16])
	}
	for _, v := range []int16{0, 1, 2} {
		if res := at(v, 100, 0); res.Err != nil || len(res.Records) != 100 { // a partial message signals that the fetch size is too small
			t.Errorf("v%d: %d bytes, %v", v, len(res.Records), res.Err)
		}
		res := at(v, 1<<20, 0)
		n := 0
		if err := record.NewCodecs(0).MessageSet(res.Records, func(*record.Record) error { n++; return nil }); err != nil || n != 2 {
			t.Errorf("v%d: %d messages, %v", v, n, err)
		}
	}
	h := record.PlainHeader()
	h.Codec = record.Zstd
	if res := b.produce("t", 0, -1, time.Second, batchWith(t, h, "z")); res.Err != nil {
		t.Fatal(res.Err)
	}
	if res := at(9, 1<<20, 1<<20); res.Err != nil || len(res.Records) < 4000 {
		t.Errorf("v9 before zstd: %v", res.Err)
	}
}

// metadataFaults corrupt partition.metadata.
var metadataFaults = map[string]func(t *testing.T, disk *vfs.Mem, file string){
	"intact": func(*testing.T, *vfs.Mem, string) {},
	"gone":   func(t *testing.T, disk *vfs.Mem, file string) { must(t, disk.Remove(file)) },
	"empty":  func(t *testing.T, disk *vfs.Mem, file string) { must(t, vfs.WriteFileAtomic(disk, file, nil)) },
	"changed": func(t *testing.T, disk *vfs.Mem, file string) {
		flipRandomBit(t, rand.New(rand.NewPCG(1, 1)), disk, file)
	},
}

// An empty single-replica partition recovers from a corrupt partition.metadata.
func TestUnusedTopicWithCorruptMetadataFile(t *testing.T) {
	for name, corrupt := range metadataFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, shortTimeouts)
				c.createTopic("t", 1, []int32{1})
				b := c.leader("t", 0)
				time.Sleep(2 * time.Second)
				b.stop()
				corrupt(t, b.disk, "data/t-0/partition.metadata")
				b.start()
				mustProduce(t, c.leader("t", 0), "t", 0, "a")
			})
		})
	}
}

// A topic recreated while a broker was down has none of the old records, even if partition.metadata
// is corrupt.
func TestRecreatedTopicWithCorruptMetadataFile(t *testing.T) {
	for name, corrupt := range metadataFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, shortTimeouts)
				c.createTopic("t", 1, []int32{1, 2})
				for range 3 {
					mustProduce(t, c.leader("t", 0), "t", 0, "old")
				}
				b := c.brokers[2]
				b.stop()
				c.fence(2, true)
				corrupt(t, b.disk, "data/t-0/partition.metadata")
				c.deleteTopic("t")
				c.createTopic("t", 2, []int32{1, 2})
				mustProduce(t, c.leader("t", 0), "t", 0, "new")
				b.start()
				eventually(t, "broker 2 to be in sync", func() bool { return len(c.partitionState("t", 0).ISR) == 2 })
				c.elect("t", 0, 2)
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 1 || got[0] != "new" {
					t.Errorf("the new topic shows %v, %v", got, err)
				}
			})
		})
	}
}

func TestDirectories(t *testing.T) { synctest.Test(t, testDirectories) }

func testDirectories(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("a", 1, []int32{1})
	c.createTopic("b", 2, []int32{1})
	b := c.brokers[1]
	mustProduce(t, c.leader("a", 0), "a", 0, "old")
	mustProduce(t, c.leader("b", 0), "b", 0, "old")
	b.stop()
	// While the broker is down, a is recreated and b is deleted. It sees only the final state.
	// Topic c never existed.
	c.deleteTopic("a")
	c.createTopic("a", 3, []int32{1})
	c.deleteTopic("b")
	must(t, vfs.EnsureDir(b.disk, "data/c-0"))
	must(t, log.WriteMetadata(b.disk, "data/c-0", id.TopicID{9}))
	b.start()
	if got, err := c.leader("a", 0).read("a", 0, 0); err != nil || len(got) != 0 {
		t.Errorf("the new topic shows %v, %v", got, err)
	}
	eventually(t, "what was deleted to be gone", func() bool { return slices.Equal(b.dirs(), []string{"a-0", "c-0"}) })
	if u := b.m.Unknown(); len(u) != 1 || u[0].Path != "data/c-0" {
		t.Errorf("it reports %v", u)
	}
}

// Topics with names of any length can be deleted and recreated, also while the broker is down.
// Failed deletions are retried.
func TestDirectoriesOfLongNames(t *testing.T) { synctest.Test(t, testDirectoriesOfLongNames) }

func testDirectoriesOfLongNames(t *testing.T) {
	c := newCluster(t, 1, shortTimeouts)
	b := c.brokers[1]
	tid := byte(0)
	dirs := func() int { return len(b.dirs()) }
	for _, n := range []int{1, 218, 224, 249} {
		name := strings.Repeat("n", n)
		create := func() {
			t.Helper()
			tid++
			c.createTopic(name, tid, []int32{1})
			if got, err := c.leader(name, 0).read(name, 0, 0); err != nil || len(got) != 0 {
				t.Errorf("%d characters: the new topic shows %v, %v", n, got, err)
			}
			mustProduce(t, b, name, 0, "old")
		}
		before := dirs()
		create()
		c.deleteTopic(name)
		create()
		eventually(t, "the first to be gone", func() bool { return dirs() == before+1 })
		b.stop()
		c.deleteTopic(name)
		b.start()
		create() // the broker missed the deletion
		for _, kind := range []vfs.OpKind{vfs.OpRename, vfs.OpRemove, vfs.OpReadDir, vfs.OpSyncDir} {
			broken := func(op vfs.Op) error {
				if op.Kind == kind {
					return unix.EIO
				}
				return nil
			}
			b.fault.Store(&broken)
			c.deleteTopic(name)
			time.Sleep(time.Second) // let the first attempt fail
			b.fault.Store(nil)
			eventually(t, "the deletion to be retried", func() bool { return dirs() == before })
			create()
		}
		c.deleteTopic(name)
		eventually(t, "all to be gone", func() bool { return dirs() == before })
	}
}

// On a case-insensitive file system, topic t must not use the directory of topic T.
func TestNamesThatDifferByCase(t *testing.T) { synctest.Test(t, testNamesThatDifferByCase) }

func testNamesThatDifferByCase(t *testing.T) {
	c := newCluster(t, 1, shortTimeouts)
	b := c.brokers[1]
	first := c.createTopic("T", 1, []int32{1})
	mustProduce(t, c.leader("T", 0), "T", 0, "a")
	if err := vfs.EnsureDir(b.disk, "data/t-0"); err != nil {
		t.Fatal(err)
	}
	if err := log.WriteMetadata(b.disk, "data/t-0", first); err != nil { // what such a file system shows under the other name
		t.Fatal(err)
	}
	c.createTopic("t", 2, []int32{1})
	eventually(t, "the second topic's log to fail", func() bool { n, _ := b.m.Failed(); return n == 1 })
	if _, err := b.m.Marks("t", 0); err == nil {
		t.Error("the second topic is served")
	}
	if _, why := b.m.Failed(); why == nil || !strings.Contains(why.Error(), "belongs to topic T") {
		t.Errorf("reported failure: %v", why)
	}
	if got := b.dirs(); !slices.Equal(got, []string{"T-0", "t-0"}) {
		t.Errorf("the first topic's directory was renamed: %v", got)
	}
	mustProduce(t, b, "T", 0, "b")
}

// A leader stays if its successor dies or its disk recovers before the handover commits.
func TestAbandonedHandOver(t *testing.T) {
	full := func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			return unix.ENOSPC
		}
		return nil
	}
	for name, damaged := range map[string]bool{"its successor dies": true, "its disk has space again": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, Config{MinISR: 1})
				c.createTopic("t", 1, []int32{1, 2})
				b, other := c.leader("t", 0), c.brokers[2]
				mustProduce(t, b, "t", 0, "a")
				b.holdMetadata(true) // its proposals fail
				if damaged {
					r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
					_ = r.Faults.Check("read", r.Status().Log, &log.CorruptError{Offset: r.Status().Log.LogEnd(), Cause: record.ErrCorrupt})
				} else {
					b.fault.Store(&full)
					b.produce("t", 0, 1, time.Second, batchOf(t, "full"))
				}
				time.Sleep(time.Second)
				if damaged {
					other.crash(rand.New(rand.NewPCG(1, 1)), 1)
					c.fence(2, true)
				} else {
					b.fault.Store(nil)
					eventually(t, "the disk to count as free", func() bool { return b.m.dirs.All[0].Full() == nil })
				}
				b.holdMetadata(false)
				time.Sleep(time.Minute)
				if row := c.partitionState("t", 0); row.Leader != b.id {
					t.Errorf("it has handed over: %+v", row)
				}
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "a" {
					t.Errorf("read %v, %v", got, err)
				}
				if damaged {
					other.start()
				}
				c.waitISR("t", 0, 2)
			})
		})
	}
}

// A write error is reported until a write succeeds, and moves leadership. A sync error takes the
// replica offline. Acknowledged records survive both.
func TestDiskErrors(t *testing.T) { synctest.Test(t, testDiskErrors) }

func testDiskErrors(t *testing.T) {
	c := newCluster(t, 3, shortTimeouts)
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	b.stopCaching()
	mustProduce(t, b, "t", 0, "a")
	refuses := func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			return &vfs.ShortWrite{N: 10, Err: unix.EIO}
		}
		return nil
	}
	b.fault.Store(&refuses)
	if res := b.produce("t", 0, -1, time.Second, batchOf(t, "refused")); !errors.Is(res.Err, ErrStorage) || !errors.Is(res.Err, unix.EIO) {
		t.Errorf("refused write: %v", res.Err)
	}
	if why := b.m.DescribeLogs()[0].Failure; why == nil || !strings.Contains(why.Error(), unix.EIO.Error()) {
		t.Errorf("the leader reports %v, want EIO", why)
	}
	eventually(t, "another replica to lead", func() bool { return c.partitionState("t", 0).Leader != b.id })
	mustProduce(t, c.leader("t", 0), "t", 0, "b")
	b.fault.Store(nil)
	c.waitISR("t", 0, 3)
	if !c.elect("t", 0, b.id) {
		t.Error("a broker that has space again is not elected")
	}
	b = c.leader("t", 0)
	if why := b.m.DescribeLogs()[0].Failure; why != nil {
		t.Errorf("described as %v after a write", why)
	}
	// A follower with write errors leaves the ISR, reports them, and rejoins by itself.
	f := c.brokers[3]
	f.fault.Store(&refuses)
	mustProduce(t, b, "t", 0, "b2")
	c.waitISR("t", 0, 2)
	if why := f.m.DescribeLogs()[0].Failure; why == nil || !strings.Contains(why.Error(), unix.EIO.Error()) {
		t.Errorf("the follower reports %v, want EIO", why)
	}
	f.fault.Store(nil)
	c.waitISR("t", 0, 3)
	if why := f.m.DescribeLogs()[0].Failure; why != nil {
		t.Errorf("follower described as %v after a write", why)
	}
	broken := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync || op.Kind == vfs.OpCreate {
			return unix.EIO
		}
		return nil
	}
	b.fault.Store(&broken)
	if res := b.produce("t", 0, -1, 5*time.Second, batchOf(t, "eio")); !errors.Is(res.Err, ErrNotLeader) {
		t.Errorf("failed sync: %v", res.Err)
	}
	if res := b.fetch("t", 0, 0); !errors.Is(res.Err, ErrNotLeader) {
		t.Errorf("fetch after a failed sync: %v", res.Err)
	}
	b.fault.Store(nil)
	eventually(t, "the leadership to be handed over", func() bool { return c.partitionState("t", 0).Leader != 1 })
	if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "a" || got[1] != "b" {
		t.Errorf("read %v, %v", got, err)
	}
	c.waitISR("t", 0, 3)
	mustProduce(t, c.leader("t", 0), "t", 0, "c")
}

// Failover does not wait for parked fetches to time out.
func TestFailoverWaitsForNothing(t *testing.T) { synctest.Test(t, testFailoverWaitsForNothing) }

func testFailoverWaitsForNothing(t *testing.T) {
	c := newCluster(t, 3, Config{})
	const partitions = 12
	var assignments [][]int32
	for range partitions {
		assignments = append(assignments, []int32{1, 2, 3})
	}
	c.createTopic("t", 1, assignments...)
	for i := range 12 {
		var b *broker
		for p := range int32(partitions) {
			b = c.leader("t", p)
			mustProduce(t, b, "t", p, "a")
		}
		b.stop()
		start := time.Now()
		c.fence(b.id, true)
		for p := range int32(partitions) {
			c.leader("t", p)
		}
		if took := time.Since(start); took > 400*time.Millisecond { // a parked fetch takes 500
			t.Errorf("fail-over %d took as long as a poll: %v", i, took)
		}
		b.start()
		for p := range int32(partitions) {
			c.waitISR("t", p, 3)
		}
	}
}

// Without the broker lease, followers' fetches keep the leader lease alive.
func TestFetchesReplaceTheLease(t *testing.T) { synctest.Test(t, testFetchesReplaceTheLease) }

func testFetchesReplaceTheLease(t *testing.T) {
	c := newCluster(t, 3, Config{}) // ReplicaLagMax 10 s: the ISR stays
	c.createTopic("t", 1, []int32{1, 2, 3})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "a")
	for _, b := range c.brokers {
		b.leased.Store(false)
	}
	for i := range 20 {
		mustProduce(t, b, "t", 0, "x")
		res := b.m.Fetch(context.Background(), &FetchRequest{Version: 12, MinBytes: 1, MaxWait: 100 * time.Millisecond, MaxBytes: 1 << 20,
			Items: []FetchItem{{Topic: "t", Offset: 2 + id.Offset(i), LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0] // idle: followers are parked
		if res.Err != nil {
			t.Fatalf("without the broker's lease, after %d polls: %v", i, res.Err)
		}
	}
	c.brokers[3].unreachable.Store(id.BrokerID(1), struct{}{})
	eventually(t, "the lease to expire when one follower stops fetching", func() bool {
		return errors.Is(b.fetch("t", 0, 0).Err, ErrNotLeader)
	})
	if res := b.produce("t", 0, 1, 0, batchOf(t, "y")); !errors.Is(res.Err, ErrRequestTimedOut) {
		t.Errorf("acks=1 without a lease: %v", res.Err)
	}
	c.brokers[3].unreachable.Delete(id.BrokerID(1))
	c.leader("t", 0)
	// The last ISR member needs the broker lease only while another replica is eligible.
	for _, b := range c.brokers {
		b.leased.Store(true)
	}
	for _, f := range []id.BrokerID{2, 3} {
		c.brokers[f].stop()
		c.fence(f, true)
	}
	b.leased.Store(false)
	time.Sleep(lease.Duration)
	if res := b.fetch("t", 0, 0); !errors.Is(res.Err, ErrNotLeader) {
		t.Errorf("while %v may lead: %v", c.partitionState("t", 0).Eligible, res.Err)
	}
	c.setConfig("t", "min.insync.replicas", "1")
	eventually(t, "the new partition state to be applied", func() bool { return b.fetch("t", 0, 0).Err == nil })
	time.Sleep(lease.Duration)
	if res := b.fetch("t", 0, 0); res.Err != nil {
		t.Errorf("the last of the ISR: %v", res.Err)
	}
}

// The new leader parks the fetch rather than rejecting it.
func TestFetchWaitsForPreviousLeadersLease(t *testing.T) {
	synctest.Test(t, testFetchWaitsForPreviousLeadersLease)
}

func testFetchWaitsForPreviousLeadersLease(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 1, ReplicaLagMax: 300 * time.Millisecond})
	c.createTopic("t", 1, []int32{1, 2})
	mustProduce(t, c.leader("t", 0), "t", 0, "a")
	c.brokers[1].holdMetadata(true)
	c.elect("t", 0, 2)
	next := c.brokers[2]
	r := next.m.replicas.Find(id.TopicPartition{Topic: "t"})
	eventually(t, "the new leader", func() bool {
		return r.Status().Role == replica.Leading
	})
	start := time.Now()
	res := next.m.Fetch(context.Background(), &FetchRequest{Version: 12, MinBytes: 1, MaxWait: 20 * time.Second, MaxBytes: 1 << 20,
		Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
	if took := time.Since(start); res.Err != nil || len(res.Records) == 0 || took < time.Second || took > 15*time.Second {
		t.Errorf("%+v after %v", res, took)
	}
	c.fence(1, true)
}

// An isolated leader fails waiting produce requests once it must have been replaced, so that
// clients retry elsewhere.
func TestIsolatedLeaderFailsWaitingProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a")
		if b.m.Replaced("t", 0) {
			t.Error("Replaced is true before the network partition")
		}
		b.leased.Store(false)
		for _, f := range []id.BrokerID{2, 3} {
			c.brokers[f].unreachable.Store(b.id, struct{}{})
		}
		time.Sleep(lease.Duration)
		begun := time.Now()
		if res := b.produce("t", 0, -1, time.Minute, batchOf(t, "b")); !errors.Is(res.Err, ErrNotLeader) {
			t.Errorf("%v", res.Err)
		}
		if took := time.Since(begun); took < replica.MinAckWait || took > replica.MinAckWait+2*time.Second {
			t.Errorf("the request failed after %v", took)
		}
		if !b.m.Replaced("t", 0) {
			t.Error("Replaced is false on the isolated leader")
		}
		for _, f := range []id.BrokerID{2, 3} {
			c.brokers[f].unreachable.Delete(b.id)
		}
		mustProduce(t, b, "t", 0, "c")
		eventually(t, "Replaced to be cleared", func() bool { return !b.m.Replaced("t", 0) })
	})
}

// After a transient write error the replica rejoins the ISR, even without further writes.
func TestRefusedAppendIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		b := c.leader("t", 0)
		b.failLogWrites()
		if res := b.produce("t", 0, -1, time.Second, batchOf(t, "refused")); res.Err == nil {
			t.Error("the write succeeded despite the disk error")
		}
		c.waitISR("t", 0, 2)
		b.fault.Store(nil)
		c.waitISR("t", 0, 3)
	})
}

// If all disks fail writes, each replica leads once per Config.RetryFailed, so that a recovered one
// is found.
func TestRefusingDisksAreTriedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{MinISR: 2})
		for _, b := range c.brokers {
			b.failLogWrites()
		}
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			c.leader("t", 0).produce("t", 0, -1, time.Second, batchOf(t, "refused"))
		}
		row := c.partitionState("t", 0)
		if row.LeaderEpoch > 3*7 {
			t.Errorf("%d leaders in a minute", row.LeaderEpoch)
		}
		for _, b := range c.brokers {
			if b.id != row.Leader {
				b.fault.Store(nil)
			}
		}
		c.produceAnywhere("t", 0)
	})
}
