package verify

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// backup is a point with an empty partition 0, and a partition 1 with a page, one more segment
// and a tail. Each segment object and the pack have two blocks of one offset each.
type backup struct {
	*storetest.Memory
	t     *testing.T
	point format.Point
	chain *format.Chain
	keys  map[format.Kind]string // the last object of each kind
}

func newBackup(t *testing.T) *backup {
	b := &backup{Memory: storetest.New(), t: t, keys: map[format.Kind]string{}}
	b.point.Topics = []format.Topic{{Name: "orders", Partitions: make([]format.Chain, 2)}}
	b.chain = &b.point.Topics[0].Partitions[1]
	var m format.Manifest
	for range format.PageSegments + 1 {
		m.Segments = append(m.Segments, b.upload(format.SegmentKind))
	}
	m.End = b.chain.End
	b.chain.Tail = b.upload(format.PackKind).Blocks
	var err error
	b.chain.Manifest, err = format.WriteManifest(t.Context(), b, b.point.Round, m, 0)
	b.must(err)
	written, err := format.ReadManifest(t.Context(), b, b.chain.Manifest.Key)
	b.must(err)
	b.point.Snapshot, err = format.WriteSnapshot(t.Context(), b, b.point.Round, func(io.Writer) error { return nil })
	b.must(err)
	b.keys[format.ManifestKind], b.keys[format.PageKind], b.keys[format.SnapshotKind] = b.chain.Manifest.Key, written.Pages[0].Key, b.point.Snapshot
	b.save()
	return b
}

func (b *backup) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *backup) upload(kind format.Kind) (s format.Segment) {
	o := format.Object{Key: b.point.Round.NewKey(kind)}
	for range 2 {
		batch, err := record.AppendMarker(nil, record.Marker{})
		b.must(err)
		block, err := o.Add(b.chain.End, tier.Batches{Data: batch, End: b.chain.End + 1})
		b.must(err)
		s, b.chain.End = s.With(block), block.End
	}
	b.must(b.Put(b.t.Context(), o.Key, o.Data))
	b.keys[kind] = o.Key
	return s
}

func (b *backup) save() { b.must(format.WritePoint(b.t.Context(), b, &b.point)) }

func (b *backup) step(cursor string) *backupapi.Verification {
	b.t.Helper()
	r, err := Step(b.t.Context(), b, backupapi.Request{Cursor: cursor})
	b.must(err)
	return r.Verification
}

func (b *backup) wantProblems(want ...backupapi.Problem) {
	b.t.Helper()
	if v := b.step(""); !slices.Equal(v.Problems, want) || v.Cursor != "" {
		b.t.Errorf("got %+v, want the problems %+v", v, want)
	}
}

func (b *backup) slowDown() {
	b.Before(func(context.Context, store.Op, string) error {
		time.Sleep(time.Second)
		return nil
	})
}

func withBackup(t *testing.T, test func(*testing.T, *backup)) {
	synctest.Test(t, func(t *testing.T) { test(t, newBackup(t)) })
}

func TestLostObjectsAreNamed(t *testing.T) {
	for kind, offsets := range map[format.Kind]struct{ corrupt, missing string }{
		format.ManifestKind: {"0 to 257", "0 to 257"},
		format.PageKind:     {"0 to 255", "0 to 255"},
		format.SegmentKind:  {"257 to 257", "256 to 257"},
		format.PackKind:     {"259 to 259", "258 to 259"},
	} {
		withBackup(t, func(t *testing.T, b *backup) {
			key := b.keys[kind]
			b.Corrupt(key)
			b.wantProblems(backupapi.Problem{Kind: backupapi.Corrupt, Key: key, Topic: "orders", Partition: 1, Detail: "offsets " + offsets.corrupt})
			b.must(b.Delete(t.Context(), key))
			b.wantProblems(backupapi.Problem{Kind: backupapi.Missing, Key: key, Topic: "orders", Partition: 1, Detail: "offsets " + offsets.missing})
		})
	}
}

func TestCorruptMetadataIsNamed(t *testing.T) {
	withBackup(t, func(_ *testing.T, b *backup) {
		for _, key := range []string{b.point.Snapshot, b.point.Key()} {
			b.Corrupt(key)
			b.wantProblems(backupapi.Problem{Kind: backupapi.Corrupt, Key: key})
		}
	})
}

func TestGapsAreReported(t *testing.T) {
	withBackup(t, func(_ *testing.T, b *backup) {
		b.chain.Tail, b.chain.End = b.chain.Tail[1:], 270
		b.save()
		b.wantProblems(backupapi.Problem{Kind: backupapi.Gap, Topic: "orders", Partition: 1, Detail: "offsets 258 to 258"},
			backupapi.Problem{Kind: backupapi.Gap, Topic: "orders", Partition: 1, Detail: "offsets 260 to 269"})
	})
}

func TestExpiredSegmentsNeedOnlyTheirManifest(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		for i, kind := range []format.Kind{format.PageKind, format.SegmentKind} {
			b.chain.Start = id.Offset(256 + 2*i)
			b.save()
			b.must(b.Delete(t.Context(), b.keys[kind]))
			b.wantProblems()
		}
		b.Corrupt(b.chain.Manifest.Key)
		b.wantProblems(backupapi.Problem{Kind: backupapi.Corrupt, Key: b.chain.Manifest.Key, Topic: "orders", Partition: 1})
	})
}

func TestStepsCoverOnePointExactlyOnce(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		b.slowDown()
		total, steps := b.step(""), 1
		b.point.Round.Number, b.point.Topics = 2, nil
		b.save()
		for ; total.Cursor != ""; steps++ {
			v := b.step(total.Cursor)
			total.Bytes, total.Partitions = total.Bytes+v.Bytes, total.Partitions+v.Partitions
			total.Cursor, total.Problems = v.Cursor, append(total.Problems, v.Problems...)
		}
		if steps < 3 || total.Bytes != b.chain.Bytes() || total.Partitions != 2 || total.TotalPartitions != 2 || total.Problems != nil {
			t.Errorf("%d steps found %+v, want several steps and %d bytes", steps, total, b.chain.Bytes())
		}
	})
}

func TestOutageIsNotReportedAsLoss(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		for _, failing := range b.keys {
			b.Before(func(_ context.Context, _ store.Op, key string) error {
				if key == failing {
					return &store.Error{Class: store.ErrUnavailable}
				}
				return nil
			})
			if _, err := Step(t.Context(), b, backupapi.Request{}); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("outage at %s: %v", failing, err)
			}
		}
	})
}

func TestUnusableCursors(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		for _, cursor := range []string{"x", "0:0:x", "-1:0:" + b.point.Name(), "2:0:" + b.point.Name()} {
			if _, err := Step(t.Context(), b, backupapi.Request{Cursor: cursor}); !errors.Is(err, errCursor) {
				t.Errorf("cursor %q: %v", cursor, err)
			}
		}
		b.slowDown()
		cursor := b.step("").Cursor
		b.must(b.Delete(t.Context(), b.point.Key()))
		if _, err := Step(t.Context(), b, backupapi.Request{Cursor: cursor}); err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("cursor of a deleted point: %v", err)
		}
	})
}
