package remote

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func TestFirstUntimed(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		batch := func(base id.Offset, timestamp int64) []byte {
			records := []record.Record{{Offset: base, Timestamp: timestamp}, {Offset: base + 1, Timestamp: timestamp}}
			b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), records)
			f.must(err)
			return b
		}
		const none = record.NoTimestamp
		object := format.Object{Key: format.Round{}.NewKey(format.SegmentKind)}
		var segment format.Segment
		for i, data := range [][]byte{
			append(batch(0, none), batch(2, 5)...),
			append(record.Emptied(nil, batch(4, none)), batch(6, 5)...),
			append(batch(8, 5), batch(10, none)...),
		} {
			b, err := object.Add(id.Offset(4*i), tier.Batches{Data: data, End: id.Offset(4*i + 4), ModTime: int64(100 * (i + 1))})
			f.must(err)
			segment = segment.With(b)
		}
		f.must(f.bucket.Put(t.Context(), object.Key, object.Data))
		ref, err := format.WriteManifest(t.Context(), f.bucket, format.Round{}, format.Manifest{Segments: []format.Segment{segment}, End: 12}, 0)
		f.must(err)

		for _, c := range []struct {
			start, end id.Offset
			ms         int64
			want       id.Offset
		}{{0, 12, 100, 0}, {1, 12, 100, 1}, {2, 12, 100, 10}, {0, 12, 101, 10}, {0, 10, 101, -1}, {0, 12, 301, -1}} {
			got, found, err := f.FirstUntimed(t.Context(), tier.RemoteLog{Manifest: ref.Key, Start: c.start, End: c.end}, c.ms)
			if !found {
				got = -1
			}
			if got != c.want || err != nil {
				t.Errorf("%+v: %d, %v", c, got, err)
			}
		}
	})
}

func TestFirstUntimedFailsWithItsDownloads(t *testing.T) {
	for n := range 2 { // the manifest, and the block
		run(t, roomy, func(t *testing.T, f *fixture) {
			batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: record.NoTimestamp}})
			f.must(err)
			l := f.withBatches(batch, record.NoTimestamp)
			hook, _ := storetest.FailNth(n)
			f.bucket.Before(hook)
			if _, _, err := f.FirstUntimed(t.Context(), l, 0); !errors.Is(err, store.ErrDenied) {
				t.Errorf("download %d: %v", n, err)
			}
		})
	}
}
