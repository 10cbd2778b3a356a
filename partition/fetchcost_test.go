package partition

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// wideTopic creates topic "t" on a single broker, and returns fetch items for all its partitions.
func wideTopic(t *testing.T, partitions, maxBytes int) (b *broker, items []FetchItem) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, slices.Repeat([][]int32{{1}}, partitions)...)
	for p := range int32(partitions) {
		b = c.leader("t", p)
		items = append(items, FetchItem{Topic: "t", Partition: p, LeaderEpoch: -1, MaxBytes: maxBytes})
	}
	return b, items
}

// Each visit of a partition checks the lease, so the checks bound the visits.
func TestWaitingFetchVisitsOnlyChangedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, appends = 100, 20
		b, items := wideTopic(t, partitions, 1<<20)
		checksPerAppend := func() int64 {
			synctest.Wait()
			before := b.leaseChecks.Load()
			for p := range int32(appends) {
				mustProduce(t, b, "t", p, "x")
				synctest.Wait()
			}
			return (b.leaseChecks.Load() - before) / appends
		}
		alone, done := checksPerAppend(), make(chan []FetchResult, 1)
		minBytes := (2*appends + 1) * len(batchOf(t, "x"))
		go func() {
			done <- b.m.Fetch(t.Context(), &FetchRequest{Version: 12, MinBytes: minBytes, MaxWait: time.Minute, Items: items})
		}()
		if extra := checksPerAppend() - alone; extra > partitions/5 {
			t.Errorf("a waiting fetch adds %d lease checks to each append", extra)
		}
		mustProduce(t, b, "t", partitions-1, "x")
		synctest.Wait()
		if len(done) == 0 || inMemory(<-done) != minBytes {
			t.Error("the fetch did not end with the append that reached MinBytes")
		}
	})
}

func TestFullResponseLeavesOtherPartitionsUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, items := wideTopic(t, 40, 1<<20)
		narrow := slices.Clone(items)
		for i := range items {
			narrow[i].MaxBytes = 100
			for range 10 { // more than the cache of recent batches holds
				mustProduce(t, b, "t", int32(i), strings.Repeat("x", 3000))
			}
		}
		var reads atomic.Int64
		b.fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt {
				reads.Add(1)
			}
			return nil
		}))
		for name, req := range map[string]FetchRequest{
			"response limit":  {Items: items, MaxBytes: 40_000},
			"partition limit": {Items: narrow},
			"record limit":    {Items: items, MaxRecords: 15},
		} {
			req.Version = 12
			reads.Store(0)
			out := b.m.Fetch(t.Context(), &req)
			if n := reads.Load(); n == 0 || n > 12 || len(out[0].Records) == 0 || out[39].HighWatermark != 10 {
				t.Errorf("%s: %d reads for %d bytes; the last high watermark is %d", name, n, inMemory(out), out[39].HighWatermark)
			}
		}
	})
}

func TestMaxRecordsEndsTheWaitForMinBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, items := wideTopic(t, 3, 1<<20)
		done := make(chan []FetchResult, 1)
		go func() {
			done <- b.m.Fetch(t.Context(), &FetchRequest{Version: 12, MinBytes: 1 << 20, MaxRecords: 3, MaxWait: time.Minute, Items: items})
		}()
		for p := range int32(3) {
			mustProduce(t, b, "t", p, "x")
			synctest.Wait()
			if (len(done) == 1) != (p == 2) {
				t.Errorf("%d responses after %d records", len(done), p+1)
			}
		}
	})
}

func TestFetchReadsLittleMoreThanItReturns(t *testing.T) {
	for name, size := range map[string]int{"open transaction": 1000, "large batches": 600_000} {
		synctest.Test(t, func(t *testing.T) {
			b, items := wideTopic(t, 1, 1<<20)
			mustProduce(t, b, "t", 0, strings.Repeat("x", size))
			if name == "open transaction" {
				w := b.c.writer("w")
				w.add("t", 0)
				if err := w.write(b, "t", 0, "undecided"); err != nil {
					t.Fatal(err)
				}
			}
			mustProduce(t, b, "t", 0, strings.Repeat("x", 600_000))
			buffers := &countingMemory{}
			out := b.m.Fetch(t.Context(), &FetchRequest{Version: 12, Isolation: ReadCommitted, Memory: buffers, Items: items})
			if got := inMemory(out); got < size || buffers.bytes > got {
				t.Errorf("%s: read %d bytes to return %d", name, buffers.bytes, got)
			}
		})
	}
}
