// Package gc deletes expired recovery points, and then the objects that nothing references.
//
// Expire must not overlap a round or the start of a restore, but Sweep may: those reference only
// new objects and objects that are reachable from the roots and the remaining points.
package gc

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/archive/internal/store"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/parallel"
)

const (
	concurrency = 8
	// idlePeriod is the longest time between sweeps. They find uploads that completed after
	// their round had given up.
	idlePeriod = 24 * time.Hour
)

// Roots are the references from outside the store.
type Roots struct {
	Pinned    []string             // keys of points that must not expire
	Manifests map[string]id.Offset // those of tier rows, with the lowest start offset
	// Written is the latest round that may have stored an object.
	Written format.Round
}

// Collector collects the garbage of one store. It is not safe for concurrent use. A new Collector
// restarts the delay of every object.
type Collector struct {
	Store     store.Store
	Retention time.Duration // of points
	Delay     time.Duration // from finding an object unreferenced to deleting it
	Log       *slog.Logger

	roots        Roots
	points       []format.PointInfo
	swept        time.Time            // zero unless a sweep has finished since Expire
	unreferenced map[string]time.Time // since when
}

// Due reports whether a collection could make progress. It makes no request.
func (c *Collector) Due(roots Roots) bool {
	_, expired := split(c.points, roots.Pinned, c.Retention, time.Now())
	return len(expired) > 0 || len(c.unreferenced) > 0 || time.Since(c.swept) >= idlePeriod ||
		roots.Written != c.roots.Written || !maps.Equal(roots.Manifests, c.roots.Manifests)
}

// Expire deletes the expired points, and prepares Sweep.
func (c *Collector) Expire(ctx context.Context, roots Roots) error {
	c.swept = time.Time{}
	points, err := format.ListPoints(ctx, c.Store)
	if err != nil {
		return err
	}
	kept, expired := split(points, roots.Pinned, c.Retention, time.Now())
	c.roots, c.points = roots, kept
	return parallel.For(ctx, len(expired), concurrency, func(ctx context.Context, i int) error {
		return c.Store.Delete(ctx, expired[i].Key())
	})
}

// Sweep deletes the objects that have been unreferenced for Delay. It must follow a successful
// Expire, before which all rounds older than horizon had ended. It deletes nothing if the index of
// the newest point or of a tier row cannot be read.
func (c *Collector) Sweep(ctx context.Context, horizon format.Round) error {
	marks, err := c.mark(ctx)
	if err != nil {
		return err
	}
	now, unreferenced := time.Now(), map[string]time.Time{}
	var garbage []string
	err = c.Store.List(ctx, format.ObjectPrefix, func(o store.Object) error {
		if round, ours := format.RoundOf(o.Key); !ours || round.Compare(horizon) >= 0 || marks.retains(o.Key, round) {
			return nil
		}
		since, seen := c.unreferenced[o.Key]
		if !seen {
			since = now
		} else if now.Sub(since) >= c.Delay {
			garbage = append(garbage, o.Key)
		}
		unreferenced[o.Key] = since
		return nil
	})
	if err != nil {
		return err
	}
	c.unreferenced = unreferenced
	if err := c.delete(ctx, garbage); err != nil {
		return err
	}
	c.swept = now
	return nil
}

// delete continues after the store refuses an object, so that a locked one does not retain the rest.
func (c *Collector) delete(ctx context.Context, keys []string) error {
	refusals := make([]error, len(keys))
	err := parallel.For(ctx, len(keys), concurrency, func(ctx context.Context, i int) error {
		if refusals[i] = c.Store.Delete(ctx, keys[i]); store.Transient(refusals[i]) {
			return refusals[i]
		}
		return nil
	})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(refusals, func(err error) bool { return err != nil }); i >= 0 {
		return refusals[i]
	}
	for _, key := range keys {
		delete(c.unreferenced, key)
	}
	return nil
}
