package partition

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// bubbleWithZstd is synctest.Test for tests that decompress zstd. A pooled decoder has a channel, which only its own bubble may use.
func bubbleWithZstd(t *testing.T, fn func(*testing.T)) {
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	synctest.Test(t, fn)
}

func TestOldFetchIsFair(t *testing.T) {
	const budget = 10_000
	each := func(n int) []int { return slices.Repeat([]int{n}, 6) }
	for name, tc := range map[string]struct {
		codec         record.Codec
		sizes, stored []int // message size and count, by partition
		fetches       int
		reconnects    bool
		want          []int // minimum number of messages received
	}{
		"every response has every partition":  {sizes: each(500), stored: each(20), fetches: 1, want: each(2)},
		"large messages alternate":            {sizes: each(4000), stored: each(8), fetches: 3, want: each(1)},
		"messages above the budget":           {sizes: each(15_000), stored: each(8), fetches: 6, want: each(1)},
		"messages that grow when converted":   {codec: record.Zstd, sizes: each(6000), stored: each(8), fetches: 6, want: each(1)},
		"small messages do not displace":      {sizes: []int{9000, 9000, 100, 9000, 100, 100}, stored: each(60), fetches: 6, want: each(1)},
		"idle partitions leave their share":   {sizes: each(500), stored: []int{1, 0, 30, 1, 0, 1}, fetches: 1, want: []int{1, 0, 12, 1, 0, 1}},
		"a new connection for every response": {sizes: each(4000), stored: each(2), fetches: 100, reconnects: true, want: each(1)},
	} {
		t.Run(name, func(t *testing.T) {
			bubbleWithZstd(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{})
				c.createTopic("t", 1, slices.Repeat([][]int32{{1}}, len(tc.sizes))...)
				header := record.PlainHeader()
				header.Codec = tc.codec
				var items []FetchItem
				for p, size := range tc.sizes {
					b := c.leader("t", int32(p))
					for range tc.stored[p] {
						must(t, b.produce("t", int32(p), -1, time.Second, batchWith(t, header, string(make([]byte, size)))).Err)
					}
					items = append(items, FetchItem{Topic: "t", Partition: int32(p), LeaderEpoch: -1, MaxBytes: 20_000})
				}
				for version := range int16(3) {
					req := FetchRequest{Version: version, Items: slices.Clone(items), Cursor: new(id.TopicPartition)}
					got := each(0)
					for range tc.fetches {
						req.Memory = (&scarceMemory{t: t, some: budget})
						if tc.reconnects {
							req.Items, req.Cursor = slices.Clone(items), new(id.TopicPartition)
						}
						for p, res := range c.leader("t", 0).m.Fetch(t.Context(), &req) {
							must(t, res.Err)
							from := req.Items[p].Offset
							must(t, record.NewCodecs(0).MessageSet(res.Records, func(*record.Record) error { req.Items[p].Offset++; got[p]++; return nil }))
							if len(res.Records) > 0 && req.Items[p].Offset == from {
								t.Errorf("v%d: partition %d has only part of a message, which stops an old consumer", version, p)
							}
						}
					}
					for p, want := range tc.want {
						if got[p] < want {
							t.Fatalf("v%d: messages by partition: %v, want at least %v", version, got, tc.want)
						}
					}
				}
			})
		})
	}
}

// kafka-python 2.0.2 and aiokafka 0.12 write zstd and read it with Fetch v4.
func TestZstdIsServedAsStoredFromFetchV4(t *testing.T) {
	bubbleWithZstd(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b, header := c.leader("t", 0), record.PlainHeader()
		header.Codec = record.Zstd
		must(t, b.produce("t", 0, -1, time.Second, batchWith(t, header, "z")).Err)
		for version := int16(4); version <= 10; version++ {
			res := b.m.Fetch(t.Context(), &FetchRequest{Version: version, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
			if batch, _, err := record.Next(res.Records); res.Err != nil || err != nil || batch.Codec() != record.Zstd {
				t.Errorf("v%d: %d bytes, %v, %v", version, len(res.Records), res.Err, err)
			}
		}
		c.setConfig("t", "compression.type", "zstd")
		synctest.Wait()
		for version, want := range map[int16]int16{0: 0, 3: 0, 4: 76, 9: 76, 10: 0} {
			res := b.m.Fetch(t.Context(), &FetchRequest{Version: version, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
			if Code(res.Err) != want || (want == 0) != (len(res.Records) > 0) {
				t.Errorf("v%d with compression.type=zstd: %d bytes, %v", version, len(res.Records), res.Err)
			}
		}
	})
}
