package round

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/archive/internal/gc"
	"github.com/barnabas-mq/barnabas/archive/internal/store"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func (l *Leader) runCollections(ctx context.Context) {
	period := min(max(l.cfg.DeleteDelay, min(l.cfg.Interval, time.Second)), time.Hour)
	for pause := min(period, maxPause); clock.Sleep(ctx, pause); {
		err := l.collect(ctx)
		if pause = period; store.Transient(err) {
			pause = min(period, 5*maxPause)
		}
		if err != nil {
			err = fmt.Errorf("expired objects are not being deleted: %w", err)
		}
		if l.Exclusive(ctx, func() error { l.gcErr = err; return nil }) != nil {
			return
		}
	}
}

// collect runs one garbage collection if it is due. Rounds continue during the sweep.
func (l *Leader) collect(ctx context.Context) error {
	var horizon format.Round
	err := l.Exclusive(ctx, func() (err error) {
		if l.cfg.View().BackupMode() != statepb.BackupMode_BACKUP_ACTIVE || !l.collector.Due(l.roots()) {
			return nil
		}
		if l.own(ctx) != nil {
			return nil // rounds report the cause, and notice its end sooner
		}
		if horizon, err = l.barrier(ctx); err != nil { // settles proposals with an unknown outcome
			return err
		}
		return l.collector.Expire(ctx, l.roots())
	})
	if err != nil || horizon == (format.Round{}) {
		return err
	}
	return l.collector.Sweep(ctx, horizon)
}

func (l *Leader) roots() gc.Roots {
	v := l.cfg.View()
	roots := gc.Roots{Pinned: v.PinnedPoints(), Manifests: rowManifests(v), Written: l.written}
	if l.previous != nil {
		roots.Pinned = append(roots.Pinned, l.previous.Key())
	}
	return roots
}

// rowManifests returns the manifests of non-empty tier rows, with the lowest start offset of each.
// A restored topic may share one with its origin.
func rowManifests(v *state.View) map[string]id.Offset {
	manifests := map[string]id.Offset{}
	for _, row := range v.Tiers {
		if start, shared := manifests[row.Manifest]; row.Start < row.End && (!shared || row.Start < start) {
			manifests[row.Manifest] = row.Start
		}
	}
	return manifests
}
