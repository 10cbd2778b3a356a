package restore

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

func TestDownloadSkipsUnreadableBlocks(t *testing.T) {
	for name, c := range map[string]struct {
		lose             func(*format.Chain)
		minGap, from, to id.Offset
		outcomesKnown    bool
	}{
		"corrupt block":     {func(c *format.Chain) { c.Tail[0].CRC++ }, 0, 7, 8, true},
		"missing end":       {func(c *format.Chain) { c.Tail[1].Key, c.Tail[2].Key = "gone", "gone" }, 5, 8, 10, true},
		"missing manifest":  {func(c *format.Chain) { c.Manifest.Key = "gone" }, 0, 1, 7, false},
		"space for markers": {func(c *format.Chain) { c.Tail[0].CRC++ }, 2, 7, 9, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			topic := f.topic("t", 1, format.Chain{Start: 1})
			c.lose(&topic.Partitions[0])
			point := f.point(format.PointInfo{}, topic)
			must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
			must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true, DryRun: true}))
			d, to := NewDownloader(f.Store, f.View), &sink{minGap: c.minGap}
			wantError(t, d.Download(t.Context(), topic.ID, 0, &sink{}), "--skip-corrupt")

			must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
			f.check(d.Download(t.Context(), topic.ID, 0, to))
			want := slices.DeleteFunc([]id.Offset{1, 2, 3, 4, 5, 6, 7, 8, 9}, func(o id.Offset) bool { return c.from <= o && o < c.to })
			if g := to.gaps; !slices.Equal(to.offsets, want) || len(g) != 1 || g[0].From != c.from || g[0].To != c.to || g[0].AbortedComplete != c.outcomesKnown {
				t.Errorf("appended %v and skipped %+v", to.offsets, to.gaps)
			}

			f.check(f.Store.Delete(t.Context(), point.Key())) // as if the directory were unmounted
			wantError(t, d.Download(t.Context(), topic.ID, 0, &sink{}), "no records are skipped")
		})
	}
}

func TestEarlierManifestOfTheSameChainReplacesALostOne(t *testing.T) {
	for since, firstSkipped := range map[int64]id.Offset{1: 7, 2: 0} {
		f := newFixture(t)
		topic := f.topic("t", 1, format.Chain{Since: 1})
		f.point(format.PointInfo{}, topic)
		c := &topic.Partitions[0]
		c.Since, c.Manifest.Key, c.Manifest.End, c.Tail = since, "gone", 9, c.Tail[2:]
		f.point(format.PointInfo{}, topic)
		must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
		to := &sink{}
		f.check(NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, to))
		if g := to.gaps; len(g) != 1 || g[0].From != firstSkipped || g[0].To != 9 || len(to.offsets) != int(firstSkipped)+1 {
			t.Errorf("chain begun at %d: appended %v and skipped %+v", since, to.offsets, to.gaps)
		}
	}
}
