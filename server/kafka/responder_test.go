package kafka

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition"
)

// deferredAppending is a write that the test settles.
type deferredAppending struct {
	Appending
	settled chan struct{}
	resumer partition.Resumer
	waited  atomic.Bool   // Wait has been called
	disk    chan struct{} // Sync returns when it is closed; nil if the sync is not the caller's
}

func (a *deferredAppending) Settled() bool {
	select {
	case <-a.settled:
		return true
	default:
		return false
	}
}

func (a *deferredAppending) WhenSettled(r partition.Resumer) bool {
	a.resumer = r
	return true
}

func (a *deferredAppending) LeavesSync() bool { return a.disk != nil }

func (a *deferredAppending) Sync() { <-a.disk }

func (a *deferredAppending) Wait(ctx context.Context, timeout time.Duration) []partition.AppendResult {
	a.waited.Store(true)
	select {
	case <-a.settled:
	case <-ctx.Done():
	case <-time.After(timeout):
		return []partition.AppendResult{{Err: partition.ErrRequestTimedOut}}
	}
	return a.Appending.Wait(ctx, timeout)
}

func (a *deferredAppending) settle() {
	close(a.settled)
	a.resumer.Resume()
}

// deferringBroker runs a test on a broker whose writes wait until the test settles them. produce sends one.
// A sync that the reader offers to make lasts until the test ends.
func deferringBroker(t *testing.T, test func(t *testing.T, c *client, produce func(*kmsg.ProduceRequest) *deferredAppending)) {
	synctest.Test(t, func(t *testing.T) {
		f := startInMemory(t, nil)
		c := f.dial(t)
		createTopic(c, 5, "t", 1, 1, nil)
		hungDisk := make(chan struct{})
		defer close(hungDisk)
		begun := make(chan *deferredAppending, 1)
		f.parts.wrap = func(inner Appending, items []partition.AppendItem) Appending {
			a := &deferredAppending{Appending: inner, settled: make(chan struct{})}
			if items[0].CallerSyncs {
				a.disk = hungDisk
			}
			begun <- a
			return a
		}
		test(t, c, func(req *kmsg.ProduceRequest) *deferredAppending {
			c.send(req)
			defer synctest.Wait()
			return <-begun
		})
	})
}

// receiveProduced returns the result of a request's only partition.
func receiveProduced(c *client, req *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	return c.receive(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// The pipe has no buffer and the client reads last, so a goroutine that waited for the socket would never return.
func TestAcknowledgerRespondsInOrderWithoutWaitingForTheClient(t *testing.T) {
	deferringBroker(t, func(t *testing.T, c *client, produce func(*kmsg.ProduceRequest) *deferredAppending) {
		began := time.Now()
		req := produceOne(7, -1, "t", 0, batch(t, "x"))
		first, second, third := produce(req), produce(req), produce(req)
		second.settle()
		synctest.Wait()
		if first.waited.Load() || second.waited.Load() {
			t.Error("a goroutine has taken up a request before the oldest was settled")
		}
		first.settle()
		if !first.waited.Load() || !second.waited.Load() || third.waited.Load() {
			t.Error("the acknowledgement has not answered exactly the settled requests")
		}
		synctest.Wait() // the writer waits for the client
		third.settle()
		for offset := range int64(3) {
			if got := receiveProduced(c, req); got.BaseOffset != offset {
				t.Errorf("response %d has offset %d", offset, got.BaseOffset)
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the responses took %v", took)
		}
	})
}

func TestRequestBehindADeferredOneGoesToTheWriter(t *testing.T) {
	deferringBroker(t, func(t *testing.T, c *client, produce func(*kmsg.ProduceRequest) *deferredAppending) {
		began := time.Now()
		req, fetch := produceOne(7, -1, "t", 0, batch(t, "x")), fetchOne(4, "t", 1, 1000, 1)
		write := produce(req)
		c.send(fetch)
		synctest.Wait()
		write.settle()
		receiveProduced(c, req)
		if took := time.Since(began); took > 0 {
			t.Errorf("the response waited %v for the long poll behind it", took)
		}
		c.receive(fetch)
	})
}

func TestDeferredRequestKeepsItsTimeout(t *testing.T) {
	deferringBroker(t, func(t *testing.T, c *client, produce func(*kmsg.ProduceRequest) *deferredAppending) {
		// The stub counts the timeout from Wait, so each result includes the time for which nobody waited.
		for timeout, want := range map[time.Duration]time.Duration{
			time.Millisecond: time.Millisecond,
			time.Second:      time.Second + handOverAfter,
		} {
			began := time.Now()
			req := produceOne(7, -1, "t", 0, batch(t, "x"))
			req.TimeoutMillis = int32(timeout.Milliseconds())
			produce(req)
			if got := receiveProduced(c, req); got.ErrorCode != kerr.RequestTimedOut.Code || time.Since(began) != want {
				t.Errorf("timeout of %v: code %d after %v", timeout, got.ErrorCode, time.Since(began))
			}
		}
	})
}

func TestReaderThatHangsInASyncIsReplaced(t *testing.T) {
	deferringBroker(t, func(t *testing.T, c *client, produce func(*kmsg.ProduceRequest) *deferredAppending) {
		began := time.Now()
		req := produceOne(7, -1, "t", 0, batch(t, "x"))
		var hung time.Duration
		for range loneRun + 3 {
			write := produce(req)
			if write.LeavesSync() {
				hung += handOverAfter
			}
			write.settle()
			receiveProduced(c, req)
			synctest.Wait()
		}
		if took := time.Since(began); hung == 0 || took > hung {
			t.Errorf("the requests took %v, and their syncs may take %v", took, hung)
		}
	})
}

func TestReaderSyncsOnlyForAClientThatDoesNotPipeline(t *testing.T) {
	var lone loneRequests
	var synced []int
	for i := 1; i <= 3*loneRun; i++ {
		if lone.next(i != 2*loneRun+3) {
			synced = append(synced, i)
		}
	}
	var want []int
	for i := loneRun + 1; i < 2*loneRun+3; i++ {
		if i != 2*loneRun {
			want = append(want, i)
		}
	}
	if !slices.Equal(synced, want) {
		t.Errorf("the reader synced requests %v, want %v", synced, want)
	}
}
