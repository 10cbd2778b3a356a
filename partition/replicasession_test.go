package partition

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/fetchsession"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
)

func decodeReply(t testing.TB, reply []byte) *kmsg.FetchResponse {
	t.Helper()
	res, err := peerwire.DecodeResponse(reply)
	if err != nil {
		t.Fatal(err)
	}
	return res.Message()
}

// fetchCounts counts how often each partition appears in replica fetches and their responses.
type fetchCounts struct {
	fetches         int
	asked, returned map[int32]int
}

// countFetches returns a function that yields the counts since its previous call.
func (c *cluster) countFetches() func() fetchCounts {
	var mu sync.Mutex
	now := fetchCounts{asked: map[int32]int{}, returned: map[int32]int{}}
	c.tap = func(req *kmsg.FetchRequest, reply []byte) {
		mu.Lock()
		defer mu.Unlock()
		now.fetches++
		for _, topic := range req.Topics {
			for _, p := range topic.Partitions {
				now.asked[p.Partition]++
			}
		}
		for _, topic := range decodeReply(c.t, reply).Topics {
			for _, p := range topic.Partitions {
				now.returned[p.Partition]++
			}
		}
	}
	return func() fetchCounts {
		mu.Lock()
		defer mu.Unlock()
		was := now
		now = fetchCounts{asked: map[int32]int{}, returned: map[int32]int{}}
		return was
	}
}

// Idle partitions are left out of fetches, which still maintain their ISR and leader lease.
func TestIncrementalFetchesOmitIdlePartitions(t *testing.T) {
	synctest.Test(t, testIncrementalFetchesOmitIdlePartitions)
}

func testIncrementalFetchesOmitIdlePartitions(t *testing.T) {
	c := newCluster(t, 3, Config{ReplicaLagMax: 2 * time.Second})
	counts := c.countFetches()
	const partitions = 20
	var assignments [][]int32
	for range partitions {
		assignments = append(assignments, []int32{1, 2, 3})
	}
	c.createTopic("t", 1, assignments...)
	b := c.leader("t", 0)
	for p := range int32(partitions) {
		mustProduce(t, c.leader("t", p), "t", p, "a")
	}
	time.Sleep(3 * time.Second) // the high watermarks are known
	counts()
	time.Sleep(time.Minute)
	if s := counts(); len(s.asked) > 0 || len(s.returned) > 0 || s.fetches == 0 {
		t.Errorf("an idle minute: %+v", s)
	}
	for _, b := range c.brokers {
		b.leased.Store(false)
	}
	for range 600 { // more often than idle partitions are checked
		mustProduce(t, b, "t", 0, "b")
		time.Sleep(5 * time.Millisecond)
		if res := b.fetch("t", 7, 0); res.Err != nil {
			t.Fatalf("an idle partition, without the broker's lease: %v", res.Err)
		}
	}
	if s := counts(); len(s.asked) != 1 || s.asked[0] < 600 || len(s.returned) != 1 {
		t.Errorf("one busy partition: %+v", s)
	}
	for p := range int32(partitions) {
		if row := c.partitionState("t", p); len(row.ISR) != 3 {
			t.Errorf("partition %d: ISR %v", p, row.ISR)
		}
	}
}

// A follower removes a rejected partition from its session during the backoff. It adds it again
// even if the removing fetch was cancelled.
func TestRefusedPartitionsAreNamedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("before", 1, []int32{1, 2})
		mustProduce(t, c.leader("before", 0), "before", 0, "a")
		leader, m := c.brokers[1], c.brokers[2].m
		leader.holdMetadata(true) // it does not know yet that it leads
		c.createTopic("t", 2, []int32{1, 2})
		for range 40 {
			time.Sleep(time.Millisecond) // less than the backoff
			m.fetchers.RefreshAll()
		}
		leader.holdMetadata(false)
		mustProduce(t, c.leader("t", 0), "t", 0, "a")
		if row := c.partitionState("t", 0); len(row.ISR) != 2 {
			t.Errorf("ISR %v: the follower is not fetching", row.ISR)
		}
	})
}

// Every fetch of a session extends the leases of all its partitions, so a new leader waits from its
// last fetch, even one that omitted the partition.
func TestTakeoverWaitsForUnnamedFetches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2}, []int32{1, 2})
		b := c.leader("t", 0)
		c.leader("t", 1)
		time.Sleep(time.Minute)
		synctest.Wait()
		sent := c.clock.Boot()
		mustProduce(t, b, "t", 1, "b") // acknowledged by a fetch that does not name partition 0
		b.holdMetadata(true)
		c.fence(b.id, false)
		if next := c.leader("t", 0); next == b || c.clock.Boot() < sent+lease.TakeOver {
			t.Errorf("the last fetch was sent at %v, and broker %d serves at %v", sent, next.id, c.clock.Boot())
		}
	})
}

// The contents of a lost response are sent again, and a later fetch supersedes a parked one.
func TestLostResponsesAreResent(t *testing.T) { synctest.Test(t, testLostResponsesAreResent) }

func testLostResponsesAreResent(t *testing.T) {
	c := newCluster(t, 2, Config{MinISR: 1})
	topic := c.createTopic("t", 1, []int32{1, 2}, []int32{1, 2})
	b := c.leader("t", 0)
	c.leader("t", 1)
	c.brokers[2].stop() // the test fetches in its place
	produce := func(partition int32) {
		t.Helper()
		if res := b.produce("t", partition, 0, 0, batchOf(t, "a")); res.Err != nil {
			t.Fatal(res.Err)
		}
		synctest.Wait() // for its sync
	}
	produce(0)
	sent := time.Duration(1)
	fetch := func(session, epoch int32, wait time.Duration, parts ...kmsg.FetchRequestTopicPartition) (*kmsg.FetchResponse, error) {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.SessionID, req.SessionEpoch, req.MaxWaitMillis = peerwire.Version, session, epoch, int32(wait.Milliseconds())
		if len(parts) > 0 {
			asked := kmsg.NewFetchRequestTopic()
			asked.TopicID, asked.Partitions = topic, parts
			req.Topics = append(req.Topics, asked)
		}
		sent++
		req.UnknownTags.Set(10002, binary.BigEndian.AppendUint64(nil, uint64(sent)))
		out, err := b.m.awaitReplicaFetch(context.Background(), 2, 1<<40, encodeFetch(req))
		if err != nil {
			return nil, err
		}
		return decodeReply(t, bytes.Join(out, nil)), nil
	}
	at := func(partition int32, offset id.Offset) kmsg.FetchRequestTopicPartition {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.CurrentLeaderEpoch, part.FetchOffset, part.PartitionMaxBytes = partition, int32(c.partitionState("t", partition).LeaderEpoch), int64(offset), 1<<20
		part.LogStartOffset = 0
		return part
	}
	want := func(what string, res *kmsg.FetchResponse, err error, partitions ...int32) {
		t.Helper()
		var got []int32
		if err == nil {
			for _, topic := range res.Topics {
				for _, p := range topic.Partitions {
					got = append(got, p.Partition)
				}
			}
		}
		if err != nil || res.ErrorCode != 0 || fmt.Sprint(got) != fmt.Sprint(partitions) {
			t.Fatalf("%s: got partitions %v, want %v, %v", what, got, partitions, err)
		}
	}
	res, err := fetch(0, peerwire.InitialEpoch, time.Second, at(0, 1), at(1, 0))
	want("first", res, err, 0, 1)
	session := res.SessionID
	res, err = fetch(session, 1, 0)
	want("nothing new", res, err)
	produce(1)
	res, err = fetch(session, 2, time.Second)
	want("a record", res, err, 1)
	res, err = fetch(session, 3, 0, at(1, 1))
	want("its high watermark", res, err, 1)
	res, err = fetch(session, 3, 0)
	want("the same, after a lost reply", res, err, 1)
	res, err = fetch(session, 4, 0)
	want("which was received now", res, err)

	overtaken := make(chan error)
	go func() {
		_, err := fetch(session, 5, time.Second)
		overtaken <- err
	}()
	synctest.Wait()
	res, err = fetch(session, 5, 0)
	want("a later fetch", res, err)
	if err := <-overtaken; !errors.Is(err, fetchsession.ErrSuperseded) {
		t.Errorf("superseded fetch: %v", err)
	}
	for _, wrong := range [][2]int32{{session, 9}, {session + 1, 6}} {
		if res, err := fetch(wrong[0], wrong[1], 0); err != nil || res.ErrorCode == 0 || res.SessionID != 0 {
			t.Errorf("session %v of %d, epoch 5: %v, %v", wrong, session, res, err)
		}
	}
}

// Replication works between brokers with and without sessions.
func TestSessionsAreOptional(t *testing.T) { synctest.Test(t, testSessionsAreOptional) }

func testSessionsAreOptional(t *testing.T) {
	c := newCluster(t, 3, Config{})
	c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
	for upgraded := range 4 {
		for i := 1; i <= 3; i++ {
			c.brokers[id.BrokerID(i)].sessionless.Store(i > upgraded)
		}
		for p := range int32(3) {
			for range 3 {
				mustProduce(t, c.leader("t", p), "t", p, "a")
				time.Sleep(time.Second)
			}
			if row := c.partitionState("t", p); len(row.ISR) != 3 {
				t.Errorf("%d of 3 upgraded: ISR %v", upgraded, row.ISR)
			}
		}
	}
	c.brokers[2].sessionless.Store(true) // and back
	mustProduce(t, c.leader("t", 1), "t", 1, "a")
	mustProduce(t, c.leader("t", 0), "t", 0, "a")
}

// Leaders reject fetches for epochs that they have not applied, and followers cancel fetches when
// their partitions change. No interleaving leaves a partition unfetched.
func TestRefusedPartitionsAreFetchedAgain(t *testing.T) {
	seed := testtool.Seed(t)
	synctest.Test(t, func(t *testing.T) { testRefusedPartitionsAreFetchedAgain(t, rand.New(rand.NewPCG(seed, 1))) })
}

func testRefusedPartitionsAreFetchedAgain(t *testing.T, rng *rand.Rand) {
	c := newCluster(t, 3, Config{})
	c.latency = time.Millisecond
	const partitions = 10
	var assignments [][]int32
	for range partitions {
		assignments = append(assignments, []int32{1, 2, 3})
	}
	c.createTopic("t", 1, assignments...)
	for round := range 50 {
		late := c.brokers[id.BrokerID(1+rng.IntN(3))]
		late.holdMetadata(true)
		for range 10 {
			c.elect("t", rng.Int32N(partitions), id.BrokerID(1+rng.IntN(3)))
			time.Sleep(time.Duration(rng.IntN(20)) * time.Millisecond)
		}
		late.holdMetadata(false)
		for p := range int32(partitions) {
			if res := c.leader("t", p).produce("t", p, -1, 2*time.Second, batchOf(t, "a")); res.Err != nil {
				t.Fatalf("round %d, partition %d: %v", round, p, res.Err)
			}
		}
	}
}
