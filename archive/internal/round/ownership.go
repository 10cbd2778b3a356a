package round

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/archive/internal/claim"
	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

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
	latest, err := claim.Latest(ctx, l.cfg.Store)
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
		if l.isKnownCopy() {
			return errCopy
		}
	}
	return l.activate(ctx, latest)
}

func (l *Leader) setMode(ctx context.Context, mode statepb.BackupMode) error {
	return l.update(ctx, func(b *statepb.BackupState) { b.Mode = mode })
}

// yield records that another cluster owns the prefix, and returns an error that says so.
func (l *Leader) yield(ctx context.Context, latest claim.Claim) error {
	owner := fmt.Sprintf("ID %s, generation %d", cmp.Or(latest.ClusterID, "unknown"), latest.Generation)
	switch b := l.cfg.View().Backup(); {
	case b.Mode == statepb.BackupMode_BACKUP_DRILL:
		return errDrill
	case b.Generation > 0 && b.Store == l.cfg.Location:
		return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_SUPERSEDED),
			fmt.Errorf("another cluster (%s) has taken over %s: shut this cluster down, or set another object.storage.url", owner, l.cfg.Location))
	}
	return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_FOREIGN),
		fmt.Errorf("%s belongs to another cluster (%s): run `barnabas cluster restore` to restore it here, or set another object.storage.url", l.cfg.Location, owner))
}

// create claims a generation, unless that would abandon a backup or fence a running cluster.
func (l *Leader) create(ctx context.Context, latest, next claim.Claim) (err error) {
	if next.Since == next.Generation {
		err = l.checkNewBackup(ctx, latest)
	} else {
		err = l.checkOriginalStopped(ctx)
	}
	if err != nil {
		return err
	}
	l.cfg.Log.Info("claiming the object store", "url", l.cfg.Location, "generation", next.Generation)
	return claim.Create(ctx, l.cfg.Store, next)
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
			return refuse(fmt.Errorf("%s lacks the records of this cluster's tiered topics, which were stored in %s: correct object.storage.url, or copy all objects to it", l.cfg.Location, v.Backup().Store))
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (l *Leader) activate(ctx context.Context, c claim.Claim) error {
	if c != l.claim {
		previous, err := l.newestPoint(ctx, c.Since)
		if err != nil {
			return err
		}
		if l.isAhead(previous, c) {
			return l.yieldToOriginal(ctx)
		}
		l.claim, l.previous = c, previous
	}
	return l.update(ctx, func(b *statepb.BackupState) {
		if int64(b.Generation) < c.Since { // earlier points are in another store
			b.CurrentMs = 0
		}
		b.Mode, b.Store, b.Generation = statepb.BackupMode_BACKUP_ACTIVE, l.cfg.Location, uint64(c.Generation)
	})
}

// newestPoint returns the newest readable point since a generation, or nil. It asks the store,
// because the metadata is outdated after a recovery.
func (l *Leader) newestPoint(ctx context.Context, since int64) (*format.Point, error) {
	points, err := format.ListPoints(ctx, l.cfg.Store)
	for _, info := range slices.Backward(points) {
		if info.Round.Generation < since {
			break
		}
		p, err := format.ReadPoint(ctx, l.cfg.Store, info.Key())
		if !format.IsLost(err) {
			return p, err
		}
		l.cfg.Log.Warn("skipping an unreadable recovery point", "error", err)
		l.rewrite = true
	}
	return nil, err
}

// TakeOver claims the next generation for a cluster restore, and suspends rounds until the restore
// sets the mode to active. It is idempotent, and must be called within Exclusive.
func (l *Leader) TakeOver(ctx context.Context) (generation int64, _ error) {
	self, err := l.identity(ctx)
	if err != nil {
		return 0, err
	}
	c, err := claim.Latest(ctx, l.cfg.Store)
	if err != nil {
		return 0, err
	}
	unfinished := c.Generation > self.Generation || l.cfg.View().BackupMode() == statepb.BackupMode_BACKUP_TAKING_OVER
	if !c.TakeOver || c.Owner != self.Owner || !unfinished {
		generation = max(c.Generation, self.Generation) + 1
		c = self
		c.Generation, c.Since, c.TakeOver = generation, generation, true
		if err := claim.Create(ctx, l.cfg.Store, c); err != nil {
			return 0, err
		}
	}
	return c.Generation, l.update(ctx, func(b *statepb.BackupState) {
		b.Mode, b.Store, b.Generation = statepb.BackupMode_BACKUP_TAKING_OVER, l.cfg.Location, uint64(c.Generation)
	})
}
