package restore

import (
	"context"
	"path"

	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// warnIfPointsAreHidden looks for traces of points that a listing lacks. A head would name them, but
// version 0.3.0 wrote none, and it may be lost.
func (s *Service) warnIfPointsAreHidden(ctx context.Context, c *choice) error {
	if head, err := format.ReadHead(ctx, s.Store); err != nil || head.Generation > 0 {
		return err
	}
	points, err := format.ListPoints(ctx, s.Store)
	if err != nil || len(points) == 0 {
		return err
	}
	newest, later := points[len(points)-1], ""
	err = s.Store.List(ctx, format.ObjectPrefix, func(o store.Object) error {
		if round, ours := format.RoundOf(o.Key); ours && path.Ext(o.Key) == "."+string(format.SnapshotKind) && round.Compare(newest.Round) > 0 {
			later = o.Key
		}
		return nil
	})
	if later != "" {
		c.warn("%s is newer than the last listed recovery point, %s, so later points may be lost or hidden: "+
			"finish copying the bucket or, if it is versioned, remove its noncurrent versions and delete markers", later, newest.Name())
	}
	return err
}
