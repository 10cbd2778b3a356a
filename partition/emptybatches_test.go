package partition

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const largeValue = 30_000

// newShapedLog writes t-0 with one offset for each letter of shape: r is a small record, R a large one, e an empty
// batch, and m an emptied marker. A | starts a segment. An open transaction follows, so the shape ends at the last stable offset.
func newShapedLog(t *testing.T, shape string) *coldLog {
	c := &coldLog{}
	c.cluster = newClusterAt(t, state.MaxLevel, 2, Config{ReadNearby: true}, func(in *cluster) { in.remote = c })
	c.createTopic("t", 1, []int32{1, 2}, []int32{1, 2})
	c.setConfig("t", "retention.ms", "-1", "segment.ms", "9000000000000", "remote.storage.enable", "true")
	synctest.Wait()
	b := c.leader("t", 0)
	l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
	now := time.Now().UnixMilli()
	batches := map[rune][]byte{'r': batchOf(t, "r"), 'R': batchOf(t, strings.Repeat("R", largeValue))}
	batches['e'] = record.Emptied(nil, batches['r'])
	marker, err := record.AppendMarker(nil, record.Marker{ProducerID: 1 << 40, Commit: true, Timestamp: now})
	must(t, err)
	batches['m'] = record.Emptied(nil, marker)
	for _, letter := range shape {
		if letter == '|' {
			must(t, l.Roll(now))
			continue
		}
		batch := record.Batch(slices.Clone(batches[letter]))
		batch.Assign(l.LogEnd(), c.partitionState("t", 0).LeaderEpoch)
		_, err := l.AppendAsFollower(batch, now)
		must(t, err)
	}
	must(t, l.Roll(now))
	w := c.writer("open")
	w.add("t", 0)
	must(t, w.write(b, "t", 0, strings.Repeat("T", largeValue)))
	c.end = l.LogEnd()
	return c
}

// baseOffsets returns the first offset of each batch.
func baseOffsets(t *testing.T, res FetchResult) (offsets []id.Offset) {
	t.Helper()
	must(t, res.Err)
	for _, b := range splitBatches(t, res.Records) {
		offsets = append(offsets, b.BaseOffset())
	}
	return offsets
}

func TestFetchSkipsLeadingEmptyBatches(t *testing.T) {
	for _, tc := range []struct {
		name, shape string
		maxBytes    int
		want        []id.Offset // of a fetch at offset 1
	}{
		{"end of a segment", "re|rr", 1 << 20, []id.Offset{2, 3}},
		{"several segments", "ree|e|er", 1 << 20, []id.Offset{5}},
		{"within a segment", "reerer", 1 << 20, []id.Offset{3, 4, 5}},
		{"before a batch above the limit", "reR", 1000, []id.Offset{2}},
		{"limit below an empty batch", "ree|rr", 1, []id.Offset{3}},
		{"more than one scan", "r" + strings.Repeat("e", 600) + "r", 100, []id.Offset{601}},
		{"up to the last stable offset", "re|ee", 1 << 20, []id.Offset{3}},
		{"a marker that ends a segment", "rrm|r", 1 << 20, []id.Offset{1}},
		{"markers between records", "rmrmmremrm", 1 << 20, []id.Offset{2, 5, 6, 8}},
		{"only markers", "rm|mm", 1 << 20, []id.Offset{3}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newShapedLog(t, tc.shape)
				check := func(where string) {
					for _, version := range []int16{4, 11, 18} {
						res := c.leader("t", 0).m.Fetch(t.Context(), coldRequest(version, 1, tc.maxBytes))[0]
						if got := baseOffsets(t, res); !slices.Equal(got, tc.want) {
							t.Errorf("%s, v%d: batches at %v, want %v", where, version, got, tc.want)
						}
						for _, b := range splitBatches(t, res.Records) {
							if b.IsControl() || b.IsTransactional() || b.ProducerID() != record.NoProducer || b.Check() != nil {
								t.Errorf("%s, v%d: got the batch %x", where, version, []byte(b))
							}
						}
					}
				}
				check("local")
				c.evict(1<<20, 2)
				check("partly tiered")
				r := c.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"})
				must(t, r.Retention.RaiseLogStart(c.end-1, "evicted"))
				eventually(t, "the eviction", func() bool { return r.Status().Log.LogStart() == c.end-1 })
				check("tiered")
				if held := c.held.Load(); held != 0 {
					t.Errorf("%d blocks were not released", held)
				}
			})
		})
	}
}

func TestFollowerSkipsEmptyBatchesForConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShapedLog(t, "re|r")
		follower := c.brokers[2]
		eventually(t, "the high watermark at the follower", func() bool {
			req := coldRequest(12, 1, 1)
			req.AnyReplica = true
			res := follower.m.Fetch(t.Context(), req)[0]
			return res.Err == nil && slices.Equal(baseOffsets(t, res), []id.Offset{2})
		})
		l := follower.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
		stored, err := l.Read(log.Fetch{Offset: 1, UpTo: log.All, MinOneBatch: true})
		must(t, err)
		if len(stored) != record.HeaderSize {
			t.Errorf("the follower has %d bytes at offset 1, want the empty batch", len(stored))
		}
	})
}

func TestEveryBatchIncludesEmptyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShapedLog(t, "rem|r")
		req := coldRequest(12, 1, 1<<20)
		req.EveryBatch = true
		got := baseOffsets(t, c.leader("t", 0).m.Fetch(t.Context(), req)[0])
		if !slices.Equal(got, []id.Offset{1, 2}) {
			t.Errorf("batches at %v", got)
		}
	})
}

// The reservation is for the batch that is returned: not for an empty one, nor for one that the consumer may not see.
func TestFetchReservesMemoryPastEmptyBatches(t *testing.T) {
	for shape, wantWaits := range map[string]int{"re|R": 1, "reR": 1, "ree": 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newShapedLog(t, shape)
			for _, tiered := range []bool{false, true} {
				if tiered {
					c.evict(1, c.end-1)
				}
				req, memory := coldRequest(12, 1, 1<<20), &scarceMemory{t: t, some: 1000}
				req.Memory = memory
				got := baseOffsets(t, c.leader("t", 0).m.Fetch(t.Context(), req)[0])
				if !slices.Equal(got, []id.Offset{2}) || len(memory.waits) != wantWaits {
					t.Errorf("%s, tiered %t: batches at %v, after waiting for %v bytes", shape, tiered, got, memory.waits)
				}
			}
		})
	}
}

// Only a response's first batch may exceed the limits, whatever was skipped.
func TestEmptyBatchesDoNotLiftTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShapedLog(t, "ree|R")
		mustProduce(t, c.leader("t", 1), "t", 1, "first")
		req := coldRequest(12, 1, 1000)
		req.Items = slices.Insert(req.Items, 0, FetchItem{Topic: "t", Partition: 1, LeaderEpoch: -1, MaxBytes: 1000})
		got := baseOffsets(t, c.leader("t", 0).m.Fetch(t.Context(), req)[1])
		if !slices.Equal(got, []id.Offset{2}) {
			t.Errorf("batches at %v, want only the last empty one", got)
		}
	})
}

// slowBlocks is a store whose blocks from an offset on are still being downloaded.
type slowBlocks struct {
	*coldLog
	from id.Offset
}

func (s *slowBlocks) Block(l tier.RemoteLog, offset id.Offset, wake chan<- struct{}) (*tier.RemoteBlock, error) {
	if offset >= s.from {
		return nil, tier.ErrPending
	}
	return s.coldLog.Block(l, offset, wake)
}

// A fetch does not settle for an empty batch while the records after it are on their way.
func TestColdFetchWaitsPastEmptyBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShapedLog(t, "re|r")
		c.evict(1, c.end-1)
		m := c.leader("t", 0).m
		m.env.Remote = &slowBlocks{c, 2}
		begun := time.Now()
		res := m.Fetch(t.Context(), coldRequest(12, 1, 1<<20))[0]
		if !errors.Is(res.Err, ErrStorage) || len(res.Records) > 0 || time.Since(begun) < remoteWait {
			t.Errorf("after %v: %+v", time.Since(begun), res)
		}
	})
}
