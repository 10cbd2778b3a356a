package partition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// tailer is a consumer with a session. It keeps the latest result of each partition.
type tailer struct {
	b       *broker
	request FetchRequest
	session FetchSession
	items   []FetchItem // by partition
	results []FetchResult
}

func newTailer(b *broker, request FetchRequest, items []FetchItem) *tailer {
	return &tailer{b: b, request: request, items: slices.Clone(items), results: make([]FetchResult, len(items))}
}

// fetch makes one request, and returns the partitions of its response.
func (c *tailer) fetch(t *testing.T) (partitions []int32) {
	req := c.request
	req.Session = &c.session
	for p, item := range c.items {
		if !req.Incremental || !c.results[p].Idle {
			req.Items = append(req.Items, item)
		}
	}
	for i, res := range c.b.m.Fetch(t.Context(), &req) {
		p := req.Items[i].Partition
		c.results[p], partitions = res, append(partitions, p)
		if res.size() > 0 {
			c.items[p].Offset = res.nextOffset(&req)
		}
	}
	return partitions
}

func TestIdlePartitionsAreNotRead(t *testing.T) {
	const partitions = 400
	for name, req := range map[string]FetchRequest{
		"incremental": {Version: 12, Incremental: true},
		"listed":      {Version: 12},
		"old":         {Version: 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, items := wideTopic(t, partitions, 1<<20)
				req.MinBytes, req.MaxWait = 1, time.Millisecond
				c := newTailer(b, req, items)
				clockReads := func() int64 { return b.c.clock.reads.Load() - b.leaseChecks.Load() } // the test's lease reads the clock too
				before := clockReads()
				c.fetch(t)
				if clockReads()-before > partitions/10 {
					t.Errorf("the first fetch read the clock %d times", clockReads()-before)
				}
				mustProduce(t, b, "t", 7, "x")
				checks := b.leaseChecks.Load() // each read of a partition makes one
				got := c.fetch(t)
				if n := b.leaseChecks.Load() - checks; n > partitions/10 || c.items[7].Offset != 1 || req.Incremental && len(got) != 1 {
					t.Errorf("%d lease checks, offset %d, %d results", n, c.items[7].Offset, len(got))
				}
				if n := testing.AllocsPerRun(5, func() { c.fetch(t) }); n > partitions/4 {
					t.Errorf("a fetch allocates %v times", n)
				}
			})
		})
	}
}

// Records of partitions that a waiting fetch does not list count towards its MinBytes.
func TestIdlePartitionsJoinAWaitingFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, items := wideTopic(t, 5, 1<<20)
		c := newTailer(b, FetchRequest{Version: 12, Incremental: true}, items)
		c.fetch(t)
		c.request.MinBytes, c.request.MaxWait = 3*len(batchOf(t, "x")), time.Hour
		done := make(chan []int32, 1)
		go func() { done <- c.fetch(t) }()
		for _, p := range []int32{3, 1, 3} {
			synctest.Wait()
			if len(done) > 0 {
				t.Fatalf("responded below MinBytes: %v", <-done)
			}
			mustProduce(t, b, "t", p, "x")
		}
		synctest.Wait()
		if len(done) == 0 || !slices.Equal(<-done, []int32{3, 1}) || c.items[3].Offset != 2 || c.items[1].Offset != 1 {
			t.Errorf("offsets after the third append: %+v", c.items)
		}
	})
}

func TestSessionsReleaseTheirSubscriptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, items := wideTopic(t, 4, 1<<20)
		synctest.Wait() // the end of a replica's first update is a change too, which ends a subscription
		want := func(when string, want ...int) {
			t.Helper()
			var got []int
			for i := range items {
				got = append(got, b.m.replicas.Find(items[i].topicPartition()).Status().Waiters)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: %v subscriptions, want %v", when, got, want)
			}
		}
		var s FetchSession
		b.m.Fetch(t.Context(), &FetchRequest{Version: 12, Session: &s, Items: append(slices.Clone(items), items[0])})
		want("after a fetch that names one partition twice", 1, 1, 1, 1)
		b.m.Fetch(t.Context(), &FetchRequest{Version: 12, Session: &s, Items: items[:3]})
		want("after a fetch that omits the last", 1, 1, 1, 0)
		s.Remove("t", id.TopicID{}, 0)
		want("after Remove", 0, 1, 1, 0)
		mustProduce(t, b, "t", 1, "x")
		want("after an append, which must cost an abandoned session nothing more", 0, 0, 1, 0)
		s.Clear()
		want("after Clear", 0, 0, 0, 0)
	})
}

// Whatever happens to an idle partition, a consumer with a session learns the same as one without.
func TestSessionsAgreeWithFullFetches(t *testing.T) {
	seed := testtool.Seed(t)
	for run := range uint64(4) {
		synctest.Test(t, func(t *testing.T) { testSessionsAgree(t, rand.New(rand.NewPCG(seed, run))) })
	}
}

func testSessionsAgree(t *testing.T, rng *rand.Rand) {
	c := newCluster(t, 3, Config{ReadNearby: true, ReplicaLagMax: time.Second})
	topics := byte(1)
	create := func() { c.createTopic("t", topics, []int32{1, 2, 3}, []int32{2, 3, 1}) }
	create()
	items := []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}, {Topic: "t", Partition: 1, LeaderEpoch: -1, MaxBytes: 1 << 20}}
	var tailers []*tailer
	for n := range id.BrokerID(3) {
		for _, req := range []FetchRequest{{Version: 0}, {Version: 9, Incremental: true}, {Version: 12, Incremental: true, Rack: fmt.Sprint("rack-", n+1), Listener: "L"}} {
			tailers = append(tailers, newTailer(c.brokers[n+1], req, items))
		}
	}
	describe := func(r FetchResult) string {
		return fmt.Sprint(r.Err, r.HighWatermark, r.LastStable, r.LogStart, r.size())
	}
	check := func(event string) {
		t.Helper()
		time.Sleep(4 * time.Second)
		for _, tl := range tailers {
			tl.fetch(t)
			tl.fetch(t) // after the records, if there were any
			full := tl.request
			full.Items = tl.items
			for p, want := range tl.b.m.Fetch(t.Context(), &full) {
				if got := tl.results[p]; describe(got) != describe(want) {
					t.Fatalf("after %s, v%d at broker %d has for t-%d: %s\nwant: %s", event, full.Version, tl.b.id, p, describe(got), describe(want))
				}
				if want.Err != nil {
					tl.items[p].Offset = c.logStartOf(int32(p))
				}
			}
		}
	}
	for range 30 {
		p, b := rng.Int32N(2), c.brokers[1+id.BrokerID(rng.IntN(3))]
		switch leader := c.leader("t", p); rng.IntN(9) {
		case 0, 1:
			mustProduce(t, leader, "t", p, "x")
			check("an append")
		case 2:
			leader.m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Partition: p, Offset: -1}}, time.Second)
			check("DeleteRecords")
		case 3:
			c.elect("t", p, b.id)
			check("an election")
		case 4:
			c.setConfig("t", "message.downconversion.enable", "false")
			check("a configuration that excludes old clients")
			c.setConfig("t", "message.downconversion.enable", "true")
			check("the default configuration")
		case 5:
			b.holdMetadata(true)
			c.elect("t", p, b.id%3+1)
			check("the loss of a lease")
			b.holdMetadata(false)
			check("the return of a lease")
		case 6:
			b.unreachable.Store(leader.id, struct{}{})
			check("a follower left the ISR")
			b.unreachable.Clear()
			check("a follower returned")
		case 7:
			c.deleteTopic("t")
			check("the deletion of the topic")
			topics++
			create()
			check("its creation")
		case 8:
			check("nothing")
		}
	}
}

// logStartOf returns the log start offset of a partition of "t" at its leader, or 0 if it has none.
func (c *cluster) logStartOf(p int32) id.Offset {
	if row := c.partitionState("t", p); row != nil && row.Leader != id.NoBroker {
		if r := c.brokers[row.Leader].m.replicas.Find(id.TopicPartition{Topic: "t", Partition: p}); r != nil && r.Status().Log != nil {
			return r.Status().Log.LogStart()
		}
	}
	return 0
}

// The lease must be checked after the read, during which a process may be paused.
func TestLeaseThatExpiresDuringAFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := idleCluster(t, Config{})
		b.holdMetadata(true)
		pause := pausingMemory{pause: func() { b.c.clock.jump.Add(int64(time.Minute)) }}
		res := b.m.Fetch(t.Context(), &FetchRequest{Version: 12, Memory: pause, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
		if res.Err == nil || res.size() > 0 {
			t.Errorf("%+v", res)
		}
	})
}

// pausingMemory calls pause when a fetch is about to read.
type pausingMemory struct {
	unlimitedMemory
	pause func()
}

func (m pausingMemory) Some(n int) int { m.pause(); return n }
