package remote

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

const (
	blockRecords  = 4
	segmentBlocks = 2
	blockBuffer   = 16 << 10
	latency       = 50 * time.Millisecond
)

type fixture struct {
	*Reader
	t      *testing.T
	bucket *storetest.Memory
	rng    *rand.Rand
	output testtool.Log
}

// run calls test in simulated time, with a store whose downloads take latency.
func run(t *testing.T, cfg Config, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, bucket: storetest.New(), rng: rand.New(rand.NewPCG(1, 2))}
		cfg.Log = slog.New(slog.NewTextHandler(&f.output, nil))
		f.Reader = New(f.bucket, cfg)
		defer f.Close()
		f.delay(latency)
		test(t, f)
	})
}

func (f *fixture) delay(d time.Duration) {
	f.bucket.Before(func(ctx context.Context, op store.Op, _ string) error {
		if op == store.OpGet {
			clock.Sleep(ctx, d)
		}
		return ctx.Err()
	})
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) gets() int { return f.bucket.Requests(store.OpGet) }

// uploaded is a partition in the store, and its contents.
type uploaded struct {
	tier.RemoteLog
	segments []format.Segment
	blocks   [][]byte
	records  []tier.RemoteRecord
}

// upload stores a partition with unordered timestamps, in which each segment has its own leader
// epoch and each block an aborted transaction.
func (f *fixture) upload(segments int) *uploaded {
	u, codecs, value := &uploaded{}, record.NewCodecs(0), make([]byte, blockBuffer/(blockRecords+1))
	var m format.Manifest
	for epoch := range id.LeaderEpoch(segments) {
		object, segment, header := format.Object{Key: format.Round{}.NewKey(format.SegmentKind)}, format.Segment{}, record.PlainHeader()
		header.LeaderEpoch, m.Epochs = epoch, append(m.Epochs, format.Epoch{Epoch: epoch, Start: u.End})
		for range segmentBlocks {
			base := u.End
			var records []record.Record
			for ; u.End < base+blockRecords; u.End++ {
				ts := f.rng.Int64N(1000)
				records = append(records, record.Record{Offset: u.End, Timestamp: ts, Value: value})
				u.records = append(u.records, tier.RemoteRecord{Offset: u.End, Timestamp: ts, LeaderEpoch: epoch})
			}
			data, err := codecs.Build(nil, header, records)
			f.must(err)
			b, err := object.Add(base, tier.Batches{Data: data, End: u.End, Aborted: []tier.RemoteAbort{{First: base}}})
			f.must(err)
			segment, u.blocks = segment.With(b), append(u.blocks, data)
		}
		f.must(f.bucket.Put(f.t.Context(), object.Key, object.Data))
		u.segments = append(u.segments, segment)
	}
	m.Segments, m.End = u.segments, u.End
	ref, err := format.WriteManifest(f.t.Context(), f.bucket, format.Round{}, m, 0)
	f.must(err)
	u.Manifest = ref.Key
	return u
}

// await repeats Block as a fetch does.
func (f *fixture) await(u *uploaded, offset id.Offset) (*tier.RemoteBlock, error) {
	for wake := make(chan struct{}, 1); ; {
		if b, err := f.Block(u.RemoteLog, offset, wake); !errors.Is(err, tier.ErrPending) {
			return b, err
		}
		select {
		case <-wake:
		case <-time.After(pollInterval):
		}
	}
}

// consume checks and releases the block at offset, and returns the next offset.
func (f *fixture) consume(u *uploaded, offset id.Offset, b *tier.RemoteBlock) id.Offset {
	f.t.Helper()
	defer b.Release()
	if !bytes.Equal(b.Batches, u.blocks[offset/blockRecords]) || !slices.Equal(b.Aborted, []tier.RemoteAbort{{First: offset}}) {
		f.t.Fatalf("wrong block at offset %d", offset)
	}
	b.Consumed()
	return b.End
}

func (f *fixture) read(u *uploaded, from, to id.Offset) {
	f.t.Helper()
	for from < to {
		b, err := f.await(u, from)
		f.must(err)
		from = f.consume(u, from, b)
	}
}

func TestSequentialReadIsPipelined(t *testing.T) {
	run(t, Config{CacheBytes: 64 * blockBuffer}, func(t *testing.T, f *fixture) {
		u, begun := f.upload(format.PageSegments+20), time.Now()
		f.read(u, 0, 1)
		if trips := time.Since(begun) / latency; trips != 3 {
			t.Errorf("the first block took %d round trips, want manifest, page and block", trips)
		}
		f.read(u, blockRecords, u.End)
		if trips := int(time.Since(begun) / latency); trips > len(u.blocks)/10 {
			t.Errorf("%d blocks took %d round trips", len(u.blocks), trips)
		}
		if want := len(u.blocks) + 2; f.gets() != want { // aborted transactions cost no request
			t.Errorf("%d requests, want %d", f.gets(), want)
		}
	})
}

func TestManyPartitionsShareASmallCache(t *testing.T) {
	const partitions = 200
	run(t, Config{CacheBytes: 16 << 20}, func(t *testing.T, f *fixture) {
		f.blocks.capacity = 32 * blockBuffer // real blocks are far larger than their index
		var logs []*uploaded
		for range partitions {
			logs = append(logs, f.upload(2))
		}
		positions, wake, begun := make([]id.Offset, partitions), make(chan struct{}, 1), time.Now()
		for ; slices.Min(positions) < logs[0].End; time.Sleep(latency) {
			for i, u := range logs {
				if positions[i] == u.End {
					continue
				}
				if b, err := f.Block(u.RemoteLog, positions[i], wake); !errors.Is(err, tier.ErrPending) {
					f.must(err)
					positions[i] = f.consume(u, positions[i], b)
				}
			}
			if used := f.blocks.used(); used > f.blocks.capacity+minEntryBytes || time.Since(begun) > partitions*latency {
				t.Fatalf("%d bytes cached after %v, at offsets %v", used, time.Since(begun), positions)
			}
		}
		if least := partitions * (1 + 2*segmentBlocks); f.gets() > least+least/10 {
			t.Errorf("%d requests for %d manifests and blocks", f.gets(), least)
		}
	})
}

func TestDownloadsOutliveTheirCaller(t *testing.T) {
	run(t, Config{CacheBytes: 1 << 20}, func(t *testing.T, f *fixture) {
		u := f.upload(1)
		f.delay(time.Minute)
		for attempt := 1; ; attempt++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, found, err := f.OffsetForTime(ctx, u.RemoteLog, 0)
			if cancel(); found {
				break
			} else if attempt > 130 {
				t.Fatal(err)
			}
		}
		if f.gets() != 2 {
			t.Errorf("%d requests, want 2", f.gets())
		}
	})
}

// The cache is smaller than one block, and its first block is never consumed.
func TestEvictedBlockStaysValidUntilReleased(t *testing.T) {
	run(t, Config{CacheBytes: 1}, func(_ *testing.T, f *fixture) {
		u := f.upload(10)
		held, err := f.await(u, 0)
		f.must(err)
		f.read(u, blockRecords, u.End)
		f.consume(u, 0, held)
	})
}

func TestFailedDownloadsAreLoggedAndRetried(t *testing.T) {
	run(t, Config{CacheBytes: 1 << 20}, func(t *testing.T, f *fixture) {
		u := f.upload(2)
		f.bucket.Before(storetest.Fail(store.ErrUnavailable))
		for range 100 {
			if _, err := f.await(u, 0); !errors.Is(err, store.ErrUnavailable) || f.gets() != 1 {
				t.Fatalf("%v after %d requests", err, f.gets())
			}
		}
		f.delay(latency)
		time.Sleep(retryAfter)
		last := u.segments[1].Blocks[1]
		data, err := f.bucket.Get(t.Context(), last.Key)
		f.must(err)
		data[last.Position+100]++
		f.must(f.bucket.Put(t.Context(), last.Key, data))
		f.read(u, 0, last.Base)
		if _, err := f.await(u, last.Base); !errors.Is(err, store.ErrCorrupt) {
			t.Errorf("read of a corrupt block: %v", err)
		}
		if text := f.output.String(); !strings.Contains(text, last.Key) || !strings.Contains(text, "backup verify") {
			t.Errorf("the log lacks the object or the remedy:\n%s", text)
		}
	})
}

func TestQuotaLimitsDownloads(t *testing.T) {
	const rate = 2 * blockBuffer
	run(t, Config{CacheBytes: 1 << 20, BytesPerSecond: rate}, func(t *testing.T, f *fixture) {
		u, begun := f.upload(20), time.Now()
		f.read(u, 0, u.End)
		want := time.Duration(len(slices.Concat(u.blocks...))) * time.Second / rate
		if took := time.Since(begun); took < want-quotaBurst || took > want {
			t.Errorf("took %v of simulated time, want %v less the burst", took, want)
		}
	})
}

func TestLookupsMatchAScan(t *testing.T) {
	run(t, Config{CacheBytes: 1 << 20}, func(t *testing.T, f *fixture) {
		u := f.upload(format.PageSegments + 20)
		for range 300 {
			l, ts, before := u.RemoteLog, f.rng.Int64N(1050), f.gets()
			l.Start = id.Offset(f.rng.Int64N(int64(u.End)))
			l.End = min(l.Start+1+id.Offset(f.rng.IntN(1<<f.rng.IntN(12))), u.End)
			records := u.records[l.Start:l.End]

			got, found, err := f.OffsetForTime(t.Context(), l, ts)
			i := slices.IndexFunc(records, func(r tier.RemoteRecord) bool { return r.Timestamp >= ts })
			if err != nil || found != (i >= 0) || found && got != records[i] {
				t.Fatalf("timestamp %d in %v: %v, %t, %v; want record %d", ts, l, got, found, err, i)
			}
			got, _, err = f.OffsetOfMaxTimestamp(t.Context(), l)
			if want := slices.MaxFunc(records, func(a, b tier.RemoteRecord) int { return int(a.Timestamp - b.Timestamp) }); err != nil || got != want {
				t.Fatalf("largest timestamp in %v: %v, %v; want %v", l, got, err, want)
			}

			epochs, err := f.Epochs(t.Context(), l)
			f.must(err)
			var starts []tier.RemoteEpoch
			for s, err := range f.Segments(t.Context(), l) {
				f.must(err)
				starts = append(starts, tier.RemoteEpoch{Epoch: u.records[s.Base].LeaderEpoch, Start: s.Base})
			}
			if !slices.Equal(epochs, starts) || epochs[0].Epoch != records[0].LeaderEpoch || epochs[len(epochs)-1].Epoch != records[len(records)-1].LeaderEpoch {
				t.Fatalf("%v has epochs %v and segments %v", l, epochs, starts)
			}
			if n := f.gets() - before; n > 7 {
				t.Fatalf("the lookups in %v made %d requests", l, n)
			}
		}
	})
}

func TestOffsetsMissingFromTheManifestAreNotSkipped(t *testing.T) {
	run(t, Config{CacheBytes: 1 << 20}, func(t *testing.T, f *fixture) {
		u := f.upload(4)
		ref, err := format.WriteManifest(t.Context(), f.bucket, format.Round{}, format.Manifest{Segments: []format.Segment{u.segments[0], u.segments[2]}}, 0)
		f.must(err)
		u.Manifest = ref.Key
		for i, s := range u.segments {
			if _, err := f.await(u, s.Base); format.IsLost(err) != (i%2 == 1) {
				t.Errorf("offset %d: %v", s.Base, err)
			}
		}
	})
}
