package restore

import (
	"context"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

func TestOutageSkipsNoRecords(t *testing.T) {
	for name, unavailable := range map[string]func(c *format.Chain, earlier format.PointInfo) string{
		"manifest": func(c *format.Chain, _ format.PointInfo) string { return c.Manifest.Key },
		"block": func(c *format.Chain, _ format.PointInfo) string {
			c.Tail[2].Key = "last"
			return "last"
		},
		"substitute for a lost manifest": func(c *format.Chain, earlier format.PointInfo) string {
			c.Manifest.Key = "gone"
			return earlier.Key()
		},
	} {
		f := newFixture(t)
		topic := f.topic("t", 1, format.Chain{Since: 1})
		failing := unavailable(&topic.Partitions[0], f.point(format.PointInfo{}, topic))
		f.point(format.PointInfo{}, topic)
		must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
		f.objects.Before(func(_ context.Context, _ store.Op, key string) error {
			if key == failing {
				return store.ErrUnavailable
			}
			return nil
		})
		to := &sink{}
		err := NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, to)
		if !errors.Is(err, store.ErrUnavailable) || len(to.gaps) > 0 {
			t.Errorf("%s: got the error %v, and skipped %+v", name, err, to.gaps)
		}
	}
}
