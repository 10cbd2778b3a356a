package partition

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// coldLog is a cluster with the tiered partition t-0, and the tier.Remote that holds its records.
type coldLog struct {
	*cluster
	end     id.Offset // of the log
	blocks  []tier.RemoteBlock
	failure atomic.Pointer[error]
	held    atomic.Int32 // unreleased blocks
}

// newColdLog writes transactions of one producer in three leader epochs.
func newColdLog(t *testing.T) *coldLog {
	c := &coldLog{}
	c.cluster = newClusterAt(t, state.MaxLevel, 2, Config{}, func(in *cluster) { in.remote = c })
	c.createTopic("t", 1, []int32{1, 2})
	c.setConfig("t", "retention.ms", "-1")
	c.setConfig("t", "segment.ms", "9000000000000") // markers are decades newer than the records
	c.setConfig("t", "remote.storage.enable", "true")
	synctest.Wait() // replicas apply settings asynchronously, and the first marker would roll the segment
	w := c.writer("w")
	for i := range 6 {
		if i == 2 || i == 4 {
			c.elect("t", 0, 3-c.leader("t", 0).id)
		}
		w.add("t", 0)
		must(t, w.write(c.leader("t", 0), "t", 0, "a", "b"))
		must(t, w.write(c.leader("t", 0), "t", 0, make([]string, 1+i)...)) // one more timestamp each time
		w.end(i%2 == 1)
		eventually(t, "the markers", w.completed)
	}
	mustProduce(t, c.leader("t", 0), "t", 0, "last")
	c.end = c.leader("t", 0).fetch("t", 0, 0).HighWatermark
	return c
}

// evict uploads all but the last record, in blocks of at most blockBytes or one batch, and raises
// the local log start offset.
func (c *coldLog) evict(blockBytes int, localStart id.Offset) {
	r := c.leader("t", 0).m.replicas.Find(id.TopicPartition{Topic: "t"})
	l, end := r.Status().Log, c.end-1
	for at := id.Offset(0); at < end; {
		e, err := l.ReadExcerpt(log.Fetch{Offset: at, UpTo: end, MaxBytes: blockBytes, MinOneBatch: true})
		must(c.t, err)
		at = log.LastOffset(e.Batches) + 1
		b := tier.RemoteBlock{Batches: slices.Clone(e.Batches), End: at, Consumed: func() {}, Release: func() { c.held.Add(-1) }}
		for _, a := range e.Aborted {
			b.Aborted = append(b.Aborted, tier.RemoteAbort(a))
		}
		c.blocks = append(c.blocks, b)
	}
	row := &statepb.Tier{End: int64(end), Bytes: l.Size(), LastEpoch: int32(l.EpochAt(end - 1)), Manifest: "m", MaxTimestamp: c.maxTimestamp(tier.RemoteLog{End: end})}
	c.do(&statepb.Command{Body: &statepb.Command_CommitTiers{CommitTiers: &statepb.CommitTiers{Partitions: []*statepb.TierCommit{
		{TopicId: r.TopicID[:], LeaderEpoch: int32(c.partitionState("t", 0).LeaderEpoch), Tier: row}}}}})
	must(c.t, r.Retention.RaiseLogStart(localStart, "evicted"))
	eventually(c.t, "the eviction", func() bool { return l.LogStart() == localStart })
}

func (c *coldLog) err() error {
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *coldLog) Block(_ tier.RemoteLog, offset id.Offset, _ chan<- struct{}) (*tier.RemoteBlock, error) {
	if err := c.err(); err != nil {
		return nil, err
	}
	c.held.Add(1)
	return &c.blocks[slices.IndexFunc(c.blocks, func(b tier.RemoteBlock) bool { return b.End > offset })], nil
}

// Segments has one segment per block, whose modification time is its end offset.
func (c *coldLog) Segments(_ context.Context, l tier.RemoteLog) iter.Seq2[tier.RemoteSegment, error] {
	return func(yield func(tier.RemoteSegment, error) bool) {
		for _, b := range c.blocks {
			if base := record.Batch(b.Batches).BaseOffset(); base < l.End && !yield(tier.RemoteSegment{Base: base, End: b.End, ModTime: int64(b.End)}, c.err()) {
				return
			}
		}
	}
}

func splitBatches(t testing.TB, data []byte) (out []record.Batch) {
	for len(data) > 0 {
		b, rest, err := record.Next(data)
		must(t, err)
		out, data = append(out, b), rest
	}
	return out
}

func (c *coldLog) records(l tier.RemoteLog) (out []tier.RemoteRecord) {
	for _, block := range c.blocks {
		for _, b := range splitBatches(c.t, block.Batches) {
			for at := b.BaseOffset(); at <= b.LastOffset(); at++ { // timestamps rise by one, as in batchWith
				out = append(out, tier.RemoteRecord{Offset: at, Timestamp: b.BaseTimestamp() + int64(at-b.BaseOffset()), LeaderEpoch: b.LeaderEpoch()})
			}
		}
	}
	return out[l.Start:l.End]
}

func (c *coldLog) OffsetForTime(_ context.Context, l tier.RemoteLog, ts int64) (tier.RemoteRecord, bool, error) {
	for _, r := range c.records(l) {
		if r.Timestamp >= ts && c.err() == nil {
			return r, true, nil
		}
	}
	return tier.RemoteRecord{}, false, c.err()
}

func (c *coldLog) OffsetOfMaxTimestamp(ctx context.Context, l tier.RemoteLog) (tier.RemoteRecord, bool, error) {
	return c.OffsetForTime(ctx, l, c.maxTimestamp(l))
}

func (c *coldLog) maxTimestamp(l tier.RemoteLog) (ts int64) {
	for _, r := range c.records(l) {
		ts = max(ts, r.Timestamp)
	}
	return ts
}

func (c *coldLog) Epochs(_ context.Context, l tier.RemoteLog) (out []tier.RemoteEpoch, _ error) {
	if err := c.err(); err != nil {
		return nil, err
	}
	for _, r := range c.records(l) {
		if len(out) == 0 || out[len(out)-1].Epoch != r.LeaderEpoch {
			out = append(out, tier.RemoteEpoch{Epoch: r.LeaderEpoch, Start: r.Offset})
		}
	}
	return out, nil
}

func coldRequest(version int16, from id.Offset, maxBytes int) *FetchRequest {
	req := &FetchRequest{Version: version, Items: []FetchItem{{Topic: "t", Offset: from, LeaderEpoch: -1, MaxBytes: maxBytes}}}
	if version >= 4 {
		req.Isolation = ReadCommitted
	}
	return req
}

// consume returns the offsets that a consumer delivers. Every response must let it advance.
func (c *coldLog) consume(version int16, from id.Offset, maxBytes int) (got []id.Offset) {
	for from < c.end {
		res := c.leader("t", 0).m.Fetch(c.t.Context(), coldRequest(version, from, maxBytes))[0]
		if res.Err != nil || len(res.Records) == 0 || res.LogStart != 0 {
			c.t.Fatalf("v%d at offset %d: %+v", version, from, res)
		}
		if version < 4 {
			must(c.t, record.NewCodecs(0).MessageSet(res.Records, func(r *record.Record) error { got = append(got, r.Offset); return nil }))
			from = record.LastMessage(res.Records) + 1
			continue
		}
		aborting := false
		for _, b := range splitBatches(c.t, res.Records) {
			for len(res.Aborted) > 0 && res.Aborted[0].First <= b.LastOffset() {
				aborting, res.Aborted = true, res.Aborted[1:]
			}
			if m, ok := b.Marker(); ok {
				aborting = aborting && m.Commit
			} else if !aborting || !b.IsTransactional() {
				got = append(got, b.LastOffset())
			}
			from = b.LastOffset() + 1
		}
	}
	return got
}

// observe lists everything that clients can learn about the partition, except its tiers.
func (c *coldLog) observe() (lines []string) {
	m := c.leader("t", 0).m
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for _, version := range []int16{0, 3, 12} {
		for from := range c.end {
			add("Fetch v%d from %d: %v and %v", version, from, c.consume(version, from, 100), c.consume(version, from, 1<<20))
		}
	}
	for _, ts := range []int64{TimestampEarliest, TimestampLatest, TimestampMax, 0, 1001, 1004, 1 << 60} {
		add("timestamp %d: %s", ts, fmt.Sprint(m.ListOffset("t", 0, ts, -1, ReadCommitted)))
	}
	for epoch := range id.LeaderEpoch(4) {
		add("epoch %d: %s", epoch, fmt.Sprint(m.EndOffsetForEpoch("t", 0, -1, epoch)))
	}
	return append(lines, fmt.Sprint(m.ListOffsetsV0("t", 0, TimestampEarliest, 9)), fmt.Sprint(m.Marks("t", 0)))
}

func TestEvictionIsInvisibleToClients(t *testing.T) {
	for _, blockBytes := range []int{1, 400} {
		for _, localStart := range []id.Offset{11, 39} { // inside an aborted transaction, and after all
			synctest.Test(t, func(t *testing.T) {
				c := newColdLog(t)
				want := c.observe()
				c.evict(blockBytes, localStart)
				for i, got := range c.observe() {
					if got != want[i] {
						t.Fatalf("blocks of %d bytes below %d:\n got %s\nwant %s", blockBytes, localStart, got, want[i])
					}
				}
				if n := c.held.Load(); n != 0 {
					t.Errorf("%d blocks were not released", n)
				}
			})
		}
	}
}

func TestTieredOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newColdLog(t)
		c.evict(1, 4)
		m := c.leader("t", 0).m
		for ts, want := range map[int64][]id.Offset{1: nil, 3: {2, 0}, TimestampLatest: {c.end, 4, 3, 2, 0}} {
			if got, err := m.ListOffsetsV0("t", 0, ts, 9); err != nil || !slices.Equal(got, want) {
				t.Errorf("v0 before %d: %v, %v; want %v", ts, got, err, want)
			}
		}
		if n := m.backlog(&FetchItem{Topic: "t", MaxBytes: 100}); n != 100 {
			t.Errorf("the backlog of an old consumer is %d bytes", n)
		}
		c.failure.Store(new(errors.New("outage")))
		for ts, want := range map[int64]id.Offset{TimestampEarliest: 0, TimestampEarliestLocal: 4, TimestampLatestTiered: c.end - 2, TimestampEarliestPending: c.end - 1} {
			if got, err := m.ListOffset("t", 0, ts, -1, ReadUncommitted); err != nil || got.Offset != want {
				t.Errorf("timestamp %d during an outage: %v, %v; want %d", ts, got, err, want)
			}
		}
		if got, err := m.ListOffset("t", 0, 0, -1, ReadUncommitted); Code(err) != ErrStorage.Code {
			t.Errorf("a lookup by time during an outage: %v, %v", got, err)
		}
	})
}

func TestColdFetchWaitsForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newColdLog(t)
		c.evict(400, 11)
		m := c.leader("t", 0).m
		for _, cause := range []error{tier.ErrPending, record.ErrCorrupt, context.DeadlineExceeded} {
			for _, version := range []int16{0, 3, 12} {
				c.failure.Store(&cause)
				req := coldRequest(version, 0, 1<<20)
				if res := m.Fetch(t.Context(), req)[0]; Code(res.Err) != ErrStorage.Code || req.Waited < remoteWait || req.Waited > remoteWait+remoteRetry {
					t.Errorf("v%d, %v: %v after %v", version, cause, res.Err, req.Waited)
				}

				req = coldRequest(version, 0, 1<<20)
				req.Items = append(req.Items, coldRequest(version, 11, 1<<20).Items...)
				res := m.Fetch(t.Context(), req)
				if len(res[1].Records) == 0 || req.Waited > 0 || (res[0].Err == nil) != (cause == tier.ErrPending) {
					t.Errorf("v%d, %v, beside local records: %+v after %v", version, cause, res, req.Waited)
				}

				time.AfterFunc(2*time.Second, func() { c.failure.Store(nil) })
				if res := m.Fetch(t.Context(), coldRequest(version, 0, 1<<20))[0]; len(res.Records) == 0 {
					t.Errorf("v%d, %v for 2 s: %+v", version, cause, res)
				}
			}
		}
	})
}

// Compaction before the topic was tiered can leave blocks without batches.
func TestColdFetchSkipsOffsetGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newColdLog(t)
		want := map[int16][]id.Offset{0: c.consume(0, 11, 1<<20), 12: c.consume(12, 11, 1<<20)}
		c.evict(1, 11)
		for i := range c.blocks {
			c.blocks[i].Batches = nil
		}
		for version := range want {
			if got := c.consume(version, 0, 1<<20); !slices.Equal(got, want[version]) {
				t.Errorf("v%d: %v, want %v", version, got, want[version])
			}
		}
	})
}

type borrowingMemory struct {
	unlimitedMemory
	releases []func()
}

func (m *borrowingMemory) Borrow(release func()) bool {
	m.releases = append(m.releases, release)
	return true
}

func TestResponseBorrowsOnlyMostOfABlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newColdLog(t)
		c.evict(400, 11)
		for borrowed, maxBytes := range []int{100, 400} {
			req, mem := coldRequest(12, 0, maxBytes), &borrowingMemory{}
			req.Memory = mem
			shared := &c.leader("t", 0).m.Fetch(t.Context(), req)[0].Records[0] == &c.blocks[0].Batches[0]
			if shared != (borrowed == 1) || len(mem.releases) != borrowed || int(c.held.Load()) != borrowed {
				t.Errorf("%d bytes: shared %t, %d borrowed, %d held", maxBytes, shared, len(mem.releases), c.held.Load())
			}
		}
	})
}
