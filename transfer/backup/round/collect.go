package round

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/gc"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// This file schedules garbage collections. Each first expires old points within Exclusive, and then sweeps: it deletes
// the objects that neither the remaining points nor the roots reference. The roots are the points and manifests
// that the metadata or the next round needs (package gc).

// errSuspended ends a collection or a check for a cause that rounds and checks report themselves.
var errSuspended = errors.New("the cluster does not own an intact backup")

func (l *Leader) collectionPeriod() time.Duration {
	return min(max(l.cfg.DeleteDelay, min(l.cfg.Interval, time.Second)), time.Hour)
}

func (l *Leader) runCollections(ctx context.Context) {
	period := l.collectionPeriod()
	for pause := min(period, maxPause); clock.Sleep(ctx, pause); {
		err := l.collect(ctx)
		pause = period
		mayEndSoon := store.Transient(err) || format.IsLost(err) || errors.Is(err, format.ErrShortListing)
		if mayEndSoon {
			pause = min(period, 5*maxPause)
		}
		if err != nil {
			err = fmt.Errorf("expired objects are not being deleted: %w", err)
		}
		_ = l.Exclusive(ctx, func() error { // if this fails, the next round publishes the error
			l.gcErr = err
			return l.publish(ctx)
		})
	}
}

// mayDelete returns errSuspended unless the cluster owns the prefix, and has no reason to doubt the
// store. Until a repair ends, older points may be the only intact ones.
func (l *Leader) mayDelete(ctx context.Context) error {
	if err := l.ownActive(ctx); err != nil {
		return err
	}
	switch {
	case l.cfg.View().Backup().Unchecked:
		return errSuspended
	case l.head.Generation == 0 && l.previous != nil:
		return errSuspended // without a head, only the listing says that l.previous is the newest point
	case l.damage.repairable:
		return errSuspended
	case errors.Is(l.checkErr, format.ErrShortListing):
		return errSuspended
	}
	return nil
}

// collectionOwner implements gc.Owner.
type collectionOwner struct{ *Leader }

// Retain runs within the Exclusive in which collect calls Expire. Confirm runs during the sweep, and calls its own.
func (o collectionOwner) Retain(ctx context.Context, points []format.PointInfo) error {
	o.points = points
	return o.saveHead(ctx)
}

func (o collectionOwner) Confirm(ctx context.Context) error {
	return o.Exclusive(ctx, func() error { return o.mayDelete(ctx) })
}

// collect runs one garbage collection if it is due. Rounds continue during the sweep.
func (l *Leader) collect(ctx context.Context) error {
	// The sweep spares the objects of rounds from horizon on. It stays zero if no collection is due.
	var horizon format.Round
	err := l.Exclusive(ctx, func() (err error) {
		if l.cfg.View().BackupMode() != statepb.BackupMode_BACKUP_ACTIVE || !l.collector.Due(l.roots()) {
			return nil
		}
		if err := l.mayDelete(ctx); err != nil {
			return err
		}
		horizon, err = l.barrier(ctx) // settles proposals with an unknown outcome
		if err != nil {
			return err
		}
		return l.collector.Expire(ctx, l.roots())
	})
	if err == nil && horizon != (format.Round{}) {
		err = l.collector.Sweep(ctx, horizon)
	}
	if errors.Is(err, errSuspended) {
		return nil
	}
	return err
}

func (l *Leader) roots() gc.Roots {
	v := l.cfg.View()
	roots := gc.Roots{Pinned: v.PinnedPoints(), Manifests: rowManifests(v), Known: l.points, Written: l.written}
	if l.previous != nil {
		roots.Continued = l.previous.Key()
		roots.Pinned = append(roots.Pinned, roots.Continued)
	}
	return roots
}

// rowManifests returns the manifests of non-empty tier rows, with the lowest start offset of each.
// A restored topic may share one with its origin.
func rowManifests(v *state.View) map[string]id.Offset {
	manifests := map[string]id.Offset{}
	for _, row := range v.Tiers {
		if row.Start >= row.End {
			continue
		}
		lowest, shared := manifests[row.Manifest]
		if !shared || row.Start < lowest {
			manifests[row.Manifest] = row.Start
		}
	}
	return manifests
}
