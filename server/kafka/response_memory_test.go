package kafka

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// fill writes n batches of about a megabyte to the topic t.
func (f *fixture) fill(t testing.TB, n int) {
	t.Helper()
	f.meta.mustApply(t, createT())
	c := f.dial(t)
	defer c.c.Close()
	for range n {
		if got := produceResult(c, produceOne(8, -1, "t", 0, batch(t, strings.Repeat("x", 1<<20-200)))); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
	}
}

func fetchAll() *kmsg.FetchRequest {
	req := fetchOne(12, "t", 0, 0, 0)
	req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 1<<30, 1<<30
	return req
}

func (f *fixture) unsentIsFree() bool {
	return f.unsent.Used() == 0 && f.unsent.Waiting() == 0
}

// Clients that never read share one bounded response pool and are eventually disconnected. Other
// clients are still served.
func TestClientsThatNeverRead(t *testing.T) { synctest.Test(t, clientsThatNeverRead) }

func clientsThatNeverRead(t *testing.T) {
	const bound = 32 << 20
	f := startInMemory(t, func(c *Config) {
		c.RequestMaxBytes, c.UnsentMaxBytes, c.WriteTimeout = 4<<20, bound, time.Second
	})
	f.fill(t, 40)
	before := liveHeap()
	for range 40 {
		f.dial(t).send(fetchAll())
	}
	minFree, maxHeap := int64(bound), int64(0)
	sample := func() {
		minFree = min(minFree, f.unsent.Size()-f.unsent.Used())
		maxHeap = max(maxHeap, int64(liveHeap())-int64(before))
	}
	synctest.Wait()
	if sample(); minFree >= bound*3/4 {
		t.Fatalf("the unread responses leave %d of %d bytes free", minFree, bound)
	}
	reader := f.dial(t)
	for range 20 {
		if got := roundTrip[*kmsg.FetchResponse](reader, fetchAll()); len(got.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Fatal("a reading client received no records")
		}
		sample()
	}
	// The heap bound allows for read and encode buffers that coexist briefly, and for spare
	// capacity.
	if minFree < -1<<20 || maxHeap > 5*bound {
		t.Errorf("40 clients that never read hold %d MiB, of the bound of %d MiB %d bytes are left", maxHeap>>20, bound>>20, minFree)
	}
	waitFor(t, f.unsentIsFree)
	if got := strings.Join(f.logs.take(), "\n"); !strings.Contains(got, "has not read its responses") || !strings.Contains(got, "client=cli") {
		t.Errorf("the log lacks the disconnected client or the reason: %q", got)
	}
}

// When others wait for response memory, stalled and slow readers are disconnected well before
// StallTimeout.
func TestSlowReadersAreEvictedUnderPressure(t *testing.T) {
	for _, rate := range []int{0, 400 << 10} {
		t.Run(fmt.Sprint(rate, " bytes a second"), func(t *testing.T) {
			f := start(t, func(c *Config) {
				c.RequestMaxBytes, c.UnsentMaxBytes, c.SendBuffer, c.WriteTimeout = 4<<20, 256<<20, 16<<10, time.Hour
			})
			f.fill(t, 40)
			c := f.dial(t)
			if c.send(fetchAll()); rate > 0 {
				go func() {
					for err := error(nil); err == nil; time.Sleep(time.Second / 20) { // simulates a slow client
						_, err = io.CopyN(io.Discard, c.in, int64(rate/20))
					}
				}()
			}
			waitFor(t, func() bool { return !f.unsentIsFree() })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := f.unsent.Acquire(ctx, "", f.unsent.Size()); err != nil {
				t.Fatalf("a slow client keeps the memory from others: %v", err)
			}
			f.unsent.Release(f.unsent.Size())
		})
	}
}

// Non-blocking reservations leave a quarter of the pool free for batches that cannot be split.
func TestPartialReservationsLeaveAReserve(t *testing.T) {
	b := memory.NewSemaphore(128 << 20)
	for range 1000 {
		b.AcquireUpTo(1 << 30)
	}
	if want := b.Size() / 4; b.Size()-b.Used() < want {
		t.Errorf("%d bytes are left of %d, want %d", b.Size()-b.Used(), b.Size(), want)
	}
}

// A Metadata request for all topics waits for response memory. One for a single topic does not.
func TestLargeResponseWaitsForMemory(t *testing.T) {
	f := start(t, nil)
	for n := range 300 {
		create := createT()
		topic := create.GetCreateTopic()
		topic.Name, topic.TopicId, topic.Assignments = fmt.Sprint("t", n), fmt.Appendf(nil, "%016d", n), slices.Repeat(topic.Assignments, 30)
		f.meta.mustApply(t, create)
	}
	all := kmsg.NewPtrMetadataRequest()
	all.Version = 12
	one := kmsg.NewPtrMetadataRequest()
	one.Version, one.Topics = 12, []kmsg.MetadataRequestTopic{{Topic: new("t0")}}
	roundTrip[*kmsg.MetadataResponse](f.dial(t), all) // primes the response size estimate
	held := f.unsent.Size() - transport.SmallFrame
	f.unsent.Force(held)
	answered := make(chan int)
	waits := f.dial(t)
	go func() { answered <- len(roundTrip[*kmsg.MetadataResponse](waits, all).Topics) }()
	waitFor(t, func() bool {
		return f.unsent.Waiting() == 1 && f.QueuedRequests() == 1
	})
	if got := roundTrip[*kmsg.MetadataResponse](f.dial(t), one); len(got.Topics) != 1 {
		t.Errorf("%+v", got)
	}
	f.unsent.Release(held)
	if n := <-answered; n != 300 {
		t.Errorf("%d topics", n)
	}
	waitFor(t, f.unsentIsFree)
}

// Responses that each need the entire pool are served one at a time, without deadlock.
func TestLargeBatchesDoNotDeadlock(t *testing.T) {
	b := memory.NewSemaphore(1 << 20)
	done := make(chan bool)
	for range 20 {
		go func() {
			l := transport.Loan{Pool: b}
			l.Some(1 << 20)
			ok := l.Whole(t.Context(), 2<<20) // capped at the pool size
			l.Keep(2 << 20)
			l.Drop()
			done <- ok
		}()
	}
	for range 20 {
		select {
		case ok := <-done:
			if !ok {
				t.Error("refused")
			}
		case <-time.After(time.Minute):
			t.Fatal("deadlock")
		}
	}
	if b.Used() != 0 {
		t.Errorf("only %d of %d bytes were released", b.Size()-b.Used(), b.Size())
	}
}

// A small memory limit does not lower the largest request or batch.
func TestRequestsLargerThanTheirPools(t *testing.T) {
	f := start(t, func(c *Config) { c.QueuedMaxBytes, c.UnsentMaxBytes = 2*transport.SmallFrame, 2*transport.SmallFrame })
	f.fill(t, 3)
	if got := roundTrip[*kmsg.FetchResponse](f.dial(t), fetchAll()); len(got.Topics[0].Partitions[0].RecordBatches) < 1<<20-200 {
		t.Error("the batch was not returned")
	}
	waitFor(t, func() bool { return f.unsentIsFree() && f.budget.Used() == 0 })
}

// A client that keeps reading is not disconnected, even if the response outlasts StallTimeout.
func TestSlowReaderStaysConnected(t *testing.T) { synctest.Test(t, slowReaderStaysConnected) }

func slowReaderStaysConnected(t *testing.T) {
	f := startInMemory(t, func(c *Config) { c.WriteTimeout = 2 * time.Second })
	f.fill(t, 5)
	c := f.dial(t)
	c.send(fetchAll())
	begun, read := time.Now(), 0
	for buf := make([]byte, 128<<10); read < 4<<20; {
		n, err := io.ReadFull(c.in, buf)
		if read += n; err != nil {
			t.Fatalf("disconnected after %d bytes and %v: %v", read, time.Since(begun), err)
		}
		time.Sleep(80 * time.Millisecond) // simulates a slow client
	}
	if time.Since(begun) < 2*time.Second {
		t.Error("the read did not outlast StallTimeout")
	}
}
