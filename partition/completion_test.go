package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
)

// countingResumer counts how a request is continued.
type countingResumer struct{ resumed, woken atomic.Int32 }

func (r *countingResumer) Resume() { r.resumed.Add(1) }
func (r *countingResumer) Wake()   { r.woken.Add(1) }

// serveFetches replaces b's handler of replica fetches. edit may change each request, and replied sees each reply
// on the goroutine that sends it.
func (b *broker) serveFetches(edit func(*peerwire.Request) error, replied func(*peerwire.Response)) {
	b.replicaFetch.Store(new(replicaFetchFunc(func(ctx context.Context, from id.BrokerID, payload []byte) (reply []byte, err error) {
		req, err := peerwire.DecodeRequest(payload)
		if err == nil {
			err = edit(req)
		}
		if err != nil {
			return nil, err
		}
		done := make(chan struct{})
		epoch := id.BrokerEpoch(b.c.brokers[from].epoch.Load())
		b.m.StartReplicaFetch(ctx, from, epoch, payload, func(parts net.Buffers, _ *memory.Arena, failure error) {
			defer close(done)
			if err = failure; err != nil {
				return
			}
			res, failure := peerwire.DecodeResponse(bytes.Join(parts, nil))
			must(b.c.t, failure)
			replied(res)
			encoded := res.EncodeCompact()
			if !req.Compact {
				encoded = net.Buffers{res.Message().AppendTo(peerwire.Header())}
			}
			reply = bytes.Join(encoded, nil)
		})
		<-done
		return reply, err
	})))
	time.Sleep(2 * time.Second) // the fetches that were parked have ended
}

func TestAppenderSendsToFollowersAndAcknowledgerResumesTheProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2, 3}, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		for p := range int32(2) {
			mustProduce(t, leader, "t", p, "first")
		}
		var complete atomic.Int32 // responses with the records of both partitions
		acknowledge := make(chan struct{})
		var holdsFetches atomic.Bool
		leader.serveFetches(func(req *peerwire.Request) error {
			if holdsFetches.Load() {
				<-acknowledge
			}
			return nil
		}, func(res *peerwire.Response) {
			if len(res.Partitions) == 2 && len(res.Partitions[0].Records) > 0 && len(res.Partitions[1].Records) > 0 {
				complete.Add(1)
			}
		})
		synctest.Wait()
		holdsFetches.Store(true)

		pending := leader.m.BeginAppend([]AppendItem{
			{Topic: "t", Partition: 0, Version: 9, Records: batchOf(t, "a")},
			{Topic: "t", Partition: 1, Version: 9, Records: batchOf(t, "b")},
		}, -1)
		if got := complete.Load(); got != 2 {
			t.Errorf("the append has sent both partitions to %d followers, want 2", got)
		}
		var producer countingResumer
		if !pending.WhenSettled(&producer) {
			t.Error("the write does not wait")
		}
		close(acknowledge)
		synctest.Wait()
		if resumed, woken := producer.resumed.Load(), producer.woken.Load(); resumed != 1 || woken != 0 || !pending.Settled() {
			t.Errorf("the producer was resumed %d times and woken %d times, want 1 and 0", resumed, woken)
		}
		if pending.WhenSettled(&producer) {
			t.Error("a settled write promises a wakeup")
		}
	})
}

// The hung request has woken the follower's fetch with its first item, and never resumes it.
func TestRequestThatHangsInItsSecondAppendDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		for i, topic := range []string{"other", "slow"} {
			c.createTopic(topic, byte(i+1), []int32{1, 2})
			c.promptly("at first", topic)
		}
		leader := c.brokers[1]
		defer leader.hang(vfs.OpWriteAt, "slow-0/")()
		go leader.m.BeginAppend([]AppendItem{
			{Topic: "other", Version: 9, Records: batchOf(t, "a")},
			{Topic: "slow", Version: 9, Records: batchOf(t, strings.Repeat("x", 300<<10))},
		}, 0)
		synctest.Wait()
		began := time.Now()
		mustProduce(t, leader, "other", 0, "b")
		if took := time.Since(began); took > 0 {
			t.Errorf("a write beside the hung request took %v", took)
		}
	})
}

func TestRequestThatHangsOnAnotherDiskCommitsItsEarlierRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2, Dirs: []Dir{{Path: "a"}, {Path: "b"}}})
		for i, topic := range []string{"other", "slow"} {
			c.createTopic(topic, byte(i+1), []int32{1, 2})
			c.promptly("at first", topic)
		}
		leader := c.brokers[1]
		defer leader.hang(vfs.OpWriteAt, "slow-0/")()
		go leader.m.BeginAppend([]AppendItem{
			{Topic: "other", Version: 9, Records: batchOf(t, "a")},
			{Topic: "slow", Version: 9, Records: batchOf(t, strings.Repeat("x", 300<<10))},
		}, 0)
		synctest.Wait()
		if got := leader.fetch("other", 0, 0).HighWatermark; got != 2 {
			t.Errorf("the high watermark on the healthy disk is %d, want 2", got)
		}
	})
}

func TestAppenderNeverReadsTheDiskForAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		c.promptly("at first", "t")
		synctest.Wait()
		defer c.brokers[1].hang(vfs.OpReadAt, "t-0/")()
		began := time.Now()
		must(t, c.brokers[1].produce("t", 0, 0, 0, batchOf(t, strings.Repeat("x", 300<<10))).Err) // too large for the cache
		if took := time.Since(began); took > 0 {
			t.Errorf("the append took %v", took)
		}
	})
}

func TestCallerSyncsOnlyWhatItsProducerAloneWaitsFor(t *testing.T) {
	small, large := "v", strings.Repeat("x", 300<<10)
	for name, tc := range map[string]struct {
		acks              int16
		items             int
		value             string
		declines, crowded bool
		unsynced, want    bool
	}{
		"a lone write":       {acks: -1, items: 1, value: small, want: true},
		"no offer":           {acks: -1, items: 1, value: small, declines: true},
		"acks=1":             {acks: 1, items: 1, value: small},
		"two items":          {acks: -1, items: 2, value: small},
		"not journaled":      {acks: -1, items: 1, value: large},
		"a shared journal":   {acks: -1, items: 1, value: small, crowded: true},
		"flush.on.ack=false": {acks: -1, items: 1, value: small, unsynced: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{MinISR: 1, UnsyncedAcks: tc.unsynced})
				c.createTopic("t", 1, []int32{1})
				leader := c.leader("t", 0)
				for range 100 {
					mustProduce(t, leader, "t", 0, small)
					time.Sleep(10 * time.Millisecond)
				}
				item := func() AppendItem {
					return AppendItem{Topic: "t", Version: 9, Records: batchOf(t, tc.value), CallerSyncs: !tc.declines}
				}
				if tc.crowded {
					defer leader.m.BeginAppend([]AppendItem{item()}, -1).Sync()
				}
				pending := leader.m.BeginAppend([]AppendItem{item(), item()}[:tc.items], tc.acks)
				synctest.Wait()
				if left, settled := pending.LeavesSync(), pending.Settled(); left != tc.want || settled == tc.want {
					t.Errorf("the sync was left to the caller: %t; the write is settled: %t", left, settled)
				}
				pending.Sync()
				if !pending.Settled() {
					t.Error("the write is not settled after its sync")
				}
			})
		})
	}
}

func TestCompactFetchesAreNegotiatedForEachSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		var isOld atomic.Bool // the leader behaves as a release without the compact form
		var compact atomic.Int32
		c.leader("t", 0).serveFetches(func(req *peerwire.Request) error {
			if !req.Compact {
				return nil
			}
			compact.Add(1)
			if isOld.Load() {
				return errors.New("malformed message")
			}
			return nil
		}, func(res *peerwire.Response) { res.AcceptsCompact = !isOld.Load() })
		var got []string
		for _, old := range []bool{false, true} {
			synctest.Wait()
			isOld.Store(old)
			compact.Store(0)
			for range 5 {
				c.promptly("a write", "t")
				synctest.Wait()
			}
			got = append(got, fmt.Sprint(min(compact.Load(), 5)))
		}
		if want := []string{"5", "1"}; !slices.Equal(got, want) {
			t.Errorf("compact fetches before and after the leader's rollback: %v, want %v", got, want)
		}
	})
}
