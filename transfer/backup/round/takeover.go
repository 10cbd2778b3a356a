package round

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
)

// This file has the two ways in which an operator makes this cluster the owner of a prefix in place of another.
// TakeOver precedes a cluster restore, which fills a new cluster from the store. Reclaim is for a cluster that
// has its own data, and whose store another cluster has claimed. Unless forced, both first challenge the owner
// through the store, and fail if it responds (presence.go).
//
// A claim has its cluster's owner token, a random string that is also in that cluster's metadata. Claim.Since is
// the first generation whose points the claim continues.

// TakeOver claims the next generation for a cluster restore, and suspends rounds until the restore
// sets the mode to active. It is idempotent, and must be called within Exclusive.
func (l *Leader) TakeOver(ctx context.Context, force bool) (generation int64, _ error) {
	self, err := l.identity(ctx)
	if err != nil {
		return 0, err
	}
	c, err := l.latestClaim(ctx)
	if err != nil {
		return 0, err
	}
	unfinished := c.Generation > self.Generation || l.cfg.View().BackupMode() == statepb.BackupMode_BACKUP_TAKING_OVER
	// A repeated call finds the claim of this cluster's own unfinished take-over, and reuses it.
	if !c.TakeOver || c.Owner != self.Owner || !unfinished {
		if err := l.checkOwnerStopped(ctx, c, force); err != nil {
			return 0, err
		}
		generation = max(c.Generation, self.Generation) + 1
		c = self
		c.Generation, c.Since, c.TakeOver = generation, generation, true
		if err := l.createClaim(ctx, c); err != nil {
			return 0, err
		}
	}
	return c.Generation, l.update(ctx, func(b *statepb.BackupState) {
		b.Mode, b.Store, b.Generation = statepb.BackupMode_BACKUP_TAKING_OVER, l.cfg.Location, uint64(c.Generation)
	})
}

// checkOwnerStopped refuses to depose a running owner without force.
func (l *Leader) checkOwnerStopped(ctx context.Context, latest claim.Claim, force bool) error {
	if force || latest.Generation == 0 {
		return nil
	}
	if runs, err := l.ownerRuns(ctx, latest.Generation); err != nil || !runs {
		return err
	}
	owner := strings.Join(append([]string{"ID " + latest.ClusterID}, l.head.Addresses[:min(len(l.head.Addresses), 3)]...), ", ")
	return fmt.Errorf("the cluster that owns %s is still running (%s): stop it, or pass --force to end its backup; "+
		"to restore a copy beside it, use `barnabas cluster restore --drill`", l.cfg.Location, owner)
}

// Reclaim implements backupapi.TakeOver. It makes this cluster, with the data that it has, the owner of a
// prefix that holds its backup. It does nothing if the cluster is the owner.
func (l *Leader) Reclaim(ctx context.Context, force bool) error {
	defer l.Wake()
	return l.Exclusive(ctx, func() error {
		err := l.own(ctx)
		mode := l.cfg.View().BackupMode()
		displaced := mode == statepb.BackupMode_BACKUP_SUPERSEDED || mode == statepb.BackupMode_BACKUP_FOREIGN
		if !displaced && !errors.Is(err, errAwaitingSilence) {
			return err
		}
		return l.reclaim(ctx, force)
	})
}

// reclaim claims the next generation with a new owner token. It commits the token before it stores the claim,
// so that a later leader recognizes the claim.
func (l *Leader) reclaim(ctx context.Context, force bool) error {
	self, err := l.identity(ctx)
	if err != nil {
		return err
	}
	latest, err := l.latestClaim(ctx)
	if err != nil {
		return err
	}
	if latest.ClusterID != self.ClusterID {
		if held, err := claim.WasHeld(ctx, l.cfg.Store, self); err != nil {
			return err
		} else if !held {
			return fmt.Errorf("%s has never held this cluster's backup: run `barnabas cluster restore` to restore it here, or set another object.storage.url",
				l.cfg.Location)
		}
	}
	if err := l.checkOwnerStopped(ctx, latest, force); err != nil {
		return err
	}
	next := self
	next.Generation = max(latest.Generation, self.Generation) + 1
	next.Since, next.Owner, next.Reclaimed = next.Generation, rand.Text(), true // copies share the old token
	// The other owner's chains have diverged from these logs, unless this cluster was recovered from it.
	// They may then be the only references to evicted records.
	if recovered := latest.ClusterID == self.ClusterID && latest.Recovery < self.Recovery; recovered && l.cfg.View().BackupIndex() < self.Recovery {
		next.Since = cmp.Or(latest.Since, latest.Generation)
	}
	if err := l.update(ctx, func(b *statepb.BackupState) { b.Owner, b.Unchecked = next.Owner, true }); err != nil {
		return err
	}
	if err := l.createClaim(ctx, next); err != nil {
		return err
	}
	return l.activate(ctx, next)
}
