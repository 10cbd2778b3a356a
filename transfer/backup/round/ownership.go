package round

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file decides whether the cluster may write to the store. claim.Decide compares the latest claim with
// the cluster's identity, and own acts on the result and records it as the BackupState's Mode. A copy of the
// cluster has the same identity, so a matching claim must also pass the tests in copies.go and head.go. Every
// function here runs within Leader.Exclusive.

var (
	errDrill      = errors.New("this cluster was restored as a drill and never writes to the object store: to back it up, set another object.storage.url")
	errTakingOver = errors.New("a cluster restore has claimed the prefix but did not finish: run `barnabas cluster restore --take-over` again")
)

// identity returns this cluster's side of a claim. It commits the owner token first, so that a
// later leader recognizes the claim.
func (l *Leader) identity(ctx context.Context) (claim.Claim, error) {
	err := l.update(ctx, func(b *statepb.BackupState) { b.Owner = cmp.Or(b.Owner, rand.Text()) })
	v := l.cfg.View()
	b := v.Backup()
	self := claim.Claim{Generation: int64(b.Generation), ClusterID: v.ClusterID(), Owner: b.Owner}
	if r := v.Recoveries(); len(r) > 0 {
		self.Recovery = slices.Max(r)
	}
	return self, err
}

// own verifies that this cluster may write, claiming the prefix if possible, and loads l.previous.
func (l *Leader) own(ctx context.Context) error {
	if b := l.cfg.View().Backup(); b.Mode == statepb.BackupMode_BACKUP_DRILL && b.Store == l.cfg.Location {
		return errDrill
	}
	self, err := l.identity(ctx)
	if err != nil {
		return err
	}
	latest, err := l.latestClaim(ctx)
	if err != nil {
		return err
	}
	switch standing, next := claim.Decide(latest, self); standing {
	case claim.Foreign:
		return l.yield(ctx, latest)
	case claim.TakingOver:
		return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_TAKING_OVER), errTakingOver)
	case claim.Claimable:
		if err := l.create(ctx, latest, next); err != nil {
			return err
		}
		latest = next
	case claim.Owned:
		if l.cfg.View().BackupMode() == statepb.BackupMode_BACKUP_TAKING_OVER && latest.TakeOver {
			return errTakingOver
		}
		if l.isKnownCopy() || l.headIsForeign(latest.Generation) {
			return l.yieldToOriginal(ctx)
		}
		// The nodes may have been started from cloned disks, so the owner is challenged first.
		if !l.sole && !l.witnessedRound() {
			if err := l.checkSoleCopy(ctx, latest); err != nil {
				return err
			}
			return l.own(ctx) // the store may have changed during the wait
		}
	}
	return l.activate(ctx, latest)
}

// ownActive is own for checks and collections, which leave claiming and reporting to rounds.
func (l *Leader) ownActive(ctx context.Context) error {
	if l.cfg.View().BackupMode() != statepb.BackupMode_BACKUP_ACTIVE || l.own(ctx) != nil {
		return errSuspended
	}
	return nil
}

// stillOwn verifies that the claim under which a round began is still valid.
func (l *Leader) stillOwn(ctx context.Context) error {
	under := l.claim
	if err := l.own(ctx); err != nil {
		return err
	}
	if l.claim != under {
		return errors.New("the object store lost its claim during the round: check that no lifecycle rule or other program deletes objects")
	}
	return nil
}

func (l *Leader) setMode(ctx context.Context, mode statepb.BackupMode) error {
	return l.update(ctx, func(b *statepb.BackupState) { b.Mode = mode })
}

// yield records that another cluster owns the prefix, and returns an error that says so.
func (l *Leader) yield(ctx context.Context, latest claim.Claim) error {
	l.presence.generation.Store(0)
	owner := fmt.Sprintf("ID %s, generation %d", cmp.Or(latest.ClusterID, "unknown"), latest.Generation)
	switch b := l.cfg.View().Backup(); {
	case b.Mode == statepb.BackupMode_BACKUP_DRILL:
		return errDrill
	case b.Generation > 0 && b.Store == l.cfg.Location:
		return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_SUPERSEDED),
			fmt.Errorf("another cluster (%s) has taken over %s: run `barnabas backup take-over` here to reverse that, shut this cluster down, or set another object.storage.url",
				owner, l.cfg.Location))
	}
	return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_FOREIGN),
		fmt.Errorf("%s belongs to another cluster (%s): run `barnabas cluster restore` to restore it here, `barnabas backup take-over` if it was this cluster's backup, or set another object.storage.url",
			l.cfg.Location, owner))
}

// create claims a generation, unless that would abandon a backup or depose a running cluster.
func (l *Leader) create(ctx context.Context, latest, next claim.Claim) (err error) {
	inUse := latest.Generation > 0
	copyHasWritten := latest.Owner == "" && l.headIsForeign(latest.Generation) // and its claim is lost
	if inUse && (l.isKnownCopy() || copyHasWritten) {
		return l.yieldToOriginal(ctx)
	}
	// Since is the first generation whose points the claim continues. It is an earlier one only if this
	// cluster was recovered from the owner's metadata.
	if next.Since == next.Generation {
		err = l.checkNewBackup(ctx, latest)
	} else {
		err = l.checkOriginalStopped(ctx)
	}
	if err == nil && inUse {
		err = l.checkSoleCopy(ctx, latest)
	}
	if err != nil {
		return err
	}
	return l.createClaim(ctx, next)
}

// createClaim stores a claim, which deposes every other cluster.
func (l *Leader) createClaim(ctx context.Context, c claim.Claim) error {
	l.cfg.Log.Info("claiming the object store", "url", l.cfg.Location, "generation", c.Generation)
	if err := claim.Create(ctx, l.cfg.Store, c); err != nil {
		return err
	}
	l.sole = true
	if c.TakeOver || c.Reclaimed { // the operator has decided
		l.presence.presumed.Store(false)
		l.presence.refuted.Store(false)
	}
	return nil
}

// checkNewBackup returns nil if a backup may begin that continues no earlier point.
func (l *Leader) checkNewBackup(ctx context.Context, latest claim.Claim) error {
	v := l.cfg.View()
	refuse := func(why error) error { return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_UNCLAIMED), why) }
	if latest.Generation == 0 && v.Backup().Store == l.cfg.Location {
		return refuse(fmt.Errorf("this cluster's backup is no longer in %s: if that is a directory, mount the same shared file system on every node; "+
			"if the objects were deleted, put them back or set object.storage.url to a new prefix", l.cfg.Location))
	}
	for key := range rowManifests(v) {
		if _, err := l.cfg.Store.Get(ctx, key); format.IsLost(err) {
			return refuse(fmt.Errorf("%s lacks the records of this cluster's tiered topics, which were stored in %s: correct object.storage.url, or copy all objects to it",
				l.cfg.Location, v.Backup().Store))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// activate makes c the claim under which this Leader writes and answers challenges, and commits the active
// mode. It requires an integrity check if the store has moved or lacks the cluster's last point.
func (l *Leader) activate(ctx context.Context, c claim.Claim) error {
	if c != l.claim {
		if err := l.load(ctx, c); err != nil {
			return err
		}
	}
	l.sole = true
	l.presence.generation.Store(c.Generation)
	behind := l.headIsBehind()
	if behind || l.head.Generation != c.Generation {
		l.rewrite = true // only a new point is certain to be the newest
	}
	return l.update(ctx, func(b *statepb.BackupState) {
		moved := b.Store != "" && b.Store != l.cfg.Location
		b.Unchecked = b.Unchecked || moved || behind
		if int64(b.Generation) < c.Since { // earlier points are in another store
			b.CurrentMs = 0
		}
		b.Mode, b.Store, b.Generation = statepb.BackupMode_BACKUP_ACTIVE, l.cfg.Location, uint64(c.Generation)
	})
}

// load finds the retained points, and the one that a claim continues. It asks the store, because the
// metadata is outdated after a recovery.
func (l *Leader) load(ctx context.Context, c claim.Claim) error {
	points, err := format.ListPoints(ctx, l.cfg.Store)
	if err != nil {
		return err
	}
	b := l.cfg.View().Backup()
	// The cluster's last point may exist although neither the head nor the listing shows it.
	if last, ok := format.ParsePointKey(b.Point); ok && b.Store == l.cfg.Location && l.headIsBehind() {
		points = format.MergePoints(points, last)
	}
	previous, err := l.newestReadable(ctx, slices.DeleteFunc(slices.Clone(points), func(p format.PointInfo) bool {
		continued := p.Round.Generation >= c.Since || c.Reclaimed && p.Key() == b.Point
		return !continued
	}))
	if err != nil {
		return err
	}
	if l.isAhead(previous, c) {
		return l.yieldToOriginal(ctx)
	}
	l.claim, l.previous, l.points = c, previous, points
	if previous != nil && previous.Round.Generation != c.Generation {
		l.rewrite = true
	}
	// An older point may reference objects that a repair has since replaced.
	skipped := previous != nil && previous.PointInfo != points[len(points)-1]
	return l.update(ctx, func(b *statepb.BackupState) {
		b.Unchecked = b.Unchecked || skipped || len(b.LostObjects) >= maxSavedLosses
	})
}

// newestReadable returns the last of the points that is not lost, or nil.
func (l *Leader) newestReadable(ctx context.Context, points []format.PointInfo) (*format.Point, error) {
	for _, info := range slices.Backward(points) {
		p, err := format.ReadPoint(ctx, l.cfg.Store, info.Key())
		if !format.IsLost(err) {
			return p, err
		}
		l.cfg.Log.Warn("skipping an unreadable recovery point", "error", err)
		l.rewrite = true
	}
	return nil, nil
}
