package round

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// A copy of a cluster has the original's ID and token, so its claim looks valid. Copies come from
// disk snapshots and from rehearsals of `cluster recover`. Three things expose them: a head that their
// metadata does not know, an original that answers a challenge, and addresses that differ from its.

// maxSilence limits how long a recovered cluster waits for points of the original.
const maxSilence = 3 * time.Minute

var (
	errCopy = errors.New("the backup belongs to another copy of this cluster, as after disks were cloned or rolled back, or all nodes changed their addresses: " +
		"on a copy, set another object.storage.url; on the original, run `barnabas backup take-over`; " +
		"if rolled-back disks replace the original, stop all nodes and run `barnabas cluster recover`")
	errAwaitingSilence = errors.New("this cluster was recovered, and takes the backup over once the original has stopped writing points: wait for two backup intervals")
)

// isKnownCopy reports whether the cluster must not continue the backup in this store.
func (l *Leader) isKnownCopy() bool {
	b := l.cfg.View().Backup()
	superseded := b.Mode == statepb.BackupMode_BACKUP_SUPERSEDED && cmp.Or(b.Store, l.cfg.Location) == l.cfg.Location
	return superseded || l.presence.refuted.Load()
}

// yieldToOriginal stops the backup until a take-over, a metadata recovery or a change of the URL.
func (l *Leader) yieldToOriginal(ctx context.Context) error {
	err := l.update(ctx, func(b *statepb.BackupState) { b.Mode, b.Store = statepb.BackupMode_BACKUP_SUPERSEDED, l.cfg.Location })
	return cmp.Or(err, errCopy)
}

// witnessedRound reports whether the cluster has completed a round in this store since this process
// started. It then was not booted from copied disks since, so a failover needs no challenge.
func (l *Leader) witnessedRound() bool {
	b := l.cfg.View().Backup()
	return b.Store == l.cfg.Location && time.UnixMilli(b.CurrentMs).After(l.cfg.Started)
}

// checkSoleCopy returns nil if no other cluster answers for a claim, and this one runs where the claim's
// owner did. The second condition protects an original that is stopped. The call waits several seconds for
// the answer (see ownerRuns). It then sets l.sole or, on finding a copy, commits the superseded mode.
func (l *Leader) checkSoleCopy(ctx context.Context, c claim.Claim) error {
	runs, err := l.ownerRuns(ctx, c.Generation)
	if err != nil {
		return err
	}
	here, owner := addresses(l.cfg.View().LiveBrokers()), l.head.Addresses // after the wait, in which the nodes have registered
	elsewhere := len(owner) > 0 && !slices.ContainsFunc(here, func(a string) bool { return slices.Contains(owner, a) })
	switch {
	case !runs && elsewhere && len(here) == 0:
		return errors.New("no node has registered yet: see `barnabas cluster doctor`")
	case runs || elsewhere:
		l.cfg.Log.Warn("this cluster appears to be a copy of the backup's owner", "owner_running", runs, "owner_addresses", owner, "addresses", here)
		return l.yieldToOriginal(ctx)
	}
	l.sole = true
	l.presence.presumed.Store(true)
	return nil
}

// isAhead reports whether a point of the claimed generation is newer than this cluster's Raft log.
// New points would then sort before it, and restores would ignore them.
func (l *Leader) isAhead(p *format.Point, c claim.Claim) bool {
	return p != nil && p.Round.Generation == c.Generation && p.Round.Number > int64(l.cfg.View().Index())
}

// checkOriginalStopped returns nil if the cluster that this one was recovered from has stopped writing
// points. Unlike a challenge, that also detects an original of version 0.3.0. The first call remembers the
// newest point, and a later call that finds another one commits the superseded mode.
func (l *Leader) checkOriginalStopped(ctx context.Context) error {
	points, err := format.ListPoints(ctx, l.cfg.Store)
	if err != nil || len(points) == 0 {
		return err
	}
	newest := points[len(points)-1]
	switch l.original = cmp.Or(l.original, newest.Round); {
	case newest.Round != l.original:
		return l.yieldToOriginal(ctx)
	case l.cfg.Date.Now().Sub(newest.Time()).Abs() < min(2*l.cfg.Interval, maxSilence):
		return errAwaitingSilence
	}
	return nil
}
