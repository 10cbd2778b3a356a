// Package gc deletes expired recovery points, and then the objects that nothing references.
//
// Expire must not overlap a round or the start of a restore, but Sweep may: those reference only
// new objects and objects that are reachable from the roots and the remaining points.
//
// The roots are what the cluster's metadata and the backup leader still need: pinned points, and the
// manifests of tier rows, through which consumers read evicted records. Manifests and their pages are index
// objects: they list the objects that hold the records. Every key names the round that wrote the object. An
// object is lost if it is missing or corrupt.
//
// A round is one run of the backup, which writes a recovery point. A point has a chain for each partition: a
// manifest, a tail of further blocks, and possibly a draft, which is an unfinished replacement for the chain.
package gc

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	concurrency = 8
	deleteBatch = 1000
	// idlePeriod is the longest time between sweeps. They find uploads that completed after
	// their round had given up.
	idlePeriod = 24 * time.Hour
)

// Roots are the references from outside the store.
type Roots struct {
	Pinned    []string             // keys of points that must not expire
	Manifests map[string]id.Offset // those of tier rows, with the lowest start offset
	// Known are the points that were written and have not expired. Continued is the key of the one
	// whose chains the next round extends, or "".
	Known     []format.PointInfo
	Continued string
	// Written is the latest round that may have stored an object.
	Written format.Round
}

// Owner authorizes deletions. An error from either method prevents them.
type Owner interface {
	// Retain records the points that remain. Expire calls it before it deletes the others.
	Retain(ctx context.Context, points []format.PointInfo) error
	// Confirm verifies that the cluster may still delete. Sweep calls it before each batch.
	Confirm(ctx context.Context) error
}

// Collector collects the garbage of one store. It is not safe for concurrent use. A new Collector
// restarts the delay of every object.
type Collector struct {
	Store     store.Store
	Date      *date.Clock
	Retention time.Duration // of points
	Delay     time.Duration // from finding an object unreferenced to deleting it
	Log       *slog.Logger
	Owner     Owner
	Index     format.RefCache

	// roots and points are the argument of the last Expire and the points that it kept, oldest first. Sweep
	// marks from them.
	roots        Roots
	points       []format.PointInfo
	swept        time.Time            // zero unless a sweep has finished since Expire
	unreferenced map[string]time.Time // since when
	missing      map[string]bool      // referenced objects that the last sweep proved absent
}

// Due reports whether a collection could make progress. It makes no request.
func (c *Collector) Due(roots Roots) bool {
	_, expired := c.split(c.points, roots)
	return len(expired) > 0 || len(c.unreferenced) > 0 || c.sweepOverdue() ||
		roots.Written != c.roots.Written || !maps.Equal(roots.Manifests, c.roots.Manifests)
}

func (c *Collector) sweepOverdue() bool { return time.Since(c.swept) >= idlePeriod }

// split keeps all points while the date is not confirmed.
func (c *Collector) split(points []format.PointInfo, roots Roots) (kept, expired []format.PointInfo) {
	now, confirmed := c.Date.Confirmed()
	if !confirmed {
		return points, nil
	}
	return split(points, roots.Pinned, c.Retention, now)
}

// Expire deletes the expired points, and prepares Sweep. It fails if the listing hides a known point,
// whose objects would look unreferenced.
func (c *Collector) Expire(ctx context.Context, roots Roots) error {
	c.swept = time.Time{}
	points, err := format.ExistingPoints(ctx, c.Store, roots.Known)
	if err != nil {
		return err
	}
	if roots.Continued != "" && !slices.ContainsFunc(points, func(p format.PointInfo) bool { return p.Key() == roots.Continued }) {
		return &format.ObjectError{Key: roots.Continued, Err: store.ErrNotFound}
	}
	kept, expired := c.split(points, roots)
	if err := c.Owner.Retain(ctx, kept); err != nil {
		return err
	}
	c.roots, c.points = roots, kept
	return parallel.For(ctx, len(expired), concurrency, func(ctx context.Context, i int) error {
		return c.Store.Delete(ctx, expired[i].Key())
	})
}

// Sweep deletes the objects that have been unreferenced for Delay. It must follow a successful
// Expire, before which all rounds older than horizon had ended. It deletes nothing if the index of
// the newest point or of a tier row cannot be read, or if the listing hides a referenced object.
func (c *Collector) Sweep(ctx context.Context, horizon format.Round) error {
	marks, err := c.mark(ctx)
	if err != nil {
		return err
	}
	now, unreferenced := time.Now(), map[string]time.Time{}
	var garbage []string
	unlisted := maps.Clone(marks.referenced)
	err = c.Store.List(ctx, format.ObjectPrefix, func(o store.Object) error {
		delete(unlisted, o.Key)
		if round, ours := format.RoundOf(o.Key); !ours || round.Compare(horizon) >= 0 || marks.retains(o.Key, round) {
			return nil
		}
		// An object is deleted only if an earlier sweep has found it unreferenced too, even if Delay is 0.
		since, seen := c.unreferenced[o.Key]
		if !seen {
			since = now
		} else if now.Sub(since) >= c.Delay {
			garbage = append(garbage, o.Key)
		}
		unreferenced[o.Key] = since
		return nil
	})
	if err == nil {
		err = c.confirmMissing(ctx, unlisted)
	}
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

// confirmMissing returns format.ErrShortListing if any of the unlisted objects exists.
func (c *Collector) confirmMissing(ctx context.Context, unlisted map[string]bool) error {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(unlisted)), func(key string) bool { return c.missing[key] })
	err := parallel.For(ctx, len(keys), concurrency, func(ctx context.Context, i int) error {
		exists, err := store.Exists(ctx, c.Store, keys[i], 0)
		if exists {
			return format.ShortListing(keys[i])
		}
		return err
	})
	if err != nil {
		return err
	}
	c.missing = unlisted
	if len(keys) > 0 {
		c.Log.Warn("retained recovery points reference missing objects; run `barnabas backup verify --at` before restoring one",
			"objects", len(keys), "first", keys[0])
	}
	return nil
}

// delete continues after the store refuses an object, so that a locked one does not retain the rest.
func (c *Collector) delete(ctx context.Context, keys []string) error {
	refusals := make([]error, len(keys))
	for first := 0; first < len(keys); first += deleteBatch {
		if err := c.Owner.Confirm(ctx); err != nil {
			return err
		}
		err := parallel.For(ctx, min(deleteBatch, len(keys)-first), concurrency, func(ctx context.Context, n int) error {
			i := first + n
			refusals[i] = c.Store.Delete(ctx, keys[i])
			if store.Transient(refusals[i]) {
				return refusals[i]
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(refusals, func(err error) bool { return err != nil }); i >= 0 {
		return refusals[i]
	}
	for _, key := range keys {
		delete(c.unreferenced, key)
	}
	return nil
}
