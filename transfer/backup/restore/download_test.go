package restore

import (
	"context"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

type sink struct {
	resumeAt id.Offset
	base     tier.RestoreBase
	offsets  []id.Offset
	gaps     []tier.RestoreGap
	minGap   id.Offset
}

func (s *sink) Skip(_ context.Context, gap tier.RestoreGap) error {
	if gap.To-gap.From < s.minGap && !gap.Last {
		return tier.ErrGapTooSmall
	}
	s.gaps = append(s.gaps, gap)
	return nil
}

func (s *sink) Begin(base tier.RestoreBase) (id.Offset, error) {
	s.base = base
	return max(base.Start, s.resumeAt), nil
}

func (s *sink) Append(batches []byte, _ int64) error {
	b, _, err := record.Next(batches)
	if err == nil {
		s.offsets = append(s.offsets, b.LastOffset())
	}
	return err
}

func TestDownloadCopiesOnlyWhatTheReplicaNeeds(t *testing.T) {
	f := newFixture(t)
	f.point(format.PointInfo{}, f.topic("local", 1, format.Chain{Start: 1}), f.topic("tiered", 2, format.Chain{Tiered: true}),
		f.topic("expired", 3, format.Chain{Tiered: true, Start: 8}))
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
	must(f.Topic(t.Context(), backupapi.Request{Topic: "tiered", As: "unowned"}))
	d := NewDownloader(f.Store, f.View)
	for _, c := range []struct {
		topic           string
		resumeAt, first id.Offset
		documents       int // the point is read once
	}{{"local", 0, 1, 2}, {"local", 5, 5, 1}, {"tiered", 0, 7, 1}, {"expired", 0, 8, 0}, {"unowned", 0, 0, 1}} {
		topic, _ := f.View().Topic(c.topic)
		to, before := &sink{resumeAt: c.resumeAt}, f.objects.Requests(store.OpGet)
		f.check(d.Download(t.Context(), topic.ID, 0, to))
		want := []id.Offset{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}[c.first:]
		if gets := f.objects.Requests(store.OpGet) - before; !slices.Equal(to.offsets, want) || gets != len(want)+c.documents {
			t.Errorf("%+v: got %v with %d requests", c, to.offsets, gets)
		}
		row, remote := f.View().Tier(topic.ID, 0)
		if remote != (c.topic == "tiered") || remote && (row.End != 7 || to.base.EpochBefore != 4 || string(to.base.Producers) != "producers") {
			t.Errorf("%+v: tier %+v, base %+v", c, row, to.base)
		}
	}
}

func TestDownloadStopsAtACorruptObject(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{})
	f.point(format.PointInfo{}, topic)
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
	for _, key := range []string{topic.Partitions[0].Tail[0].Key, topic.Partitions[0].Manifest.Key} {
		f.objects.Corrupt(key)
		to := &sink{}
		err := NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, to)
		wantError(t, err, key)
		wantError(t, err, "--skip-corrupt")
		if slices.Contains(to.offsets, 9) {
			t.Errorf("appended %v despite %s", to.offsets, key)
		}
	}
}
