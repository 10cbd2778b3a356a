package round

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/barnabas-mq/barnabas/archive/internal/claim"
	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A copy of a cluster has the original's ID and token, so its claim looks valid. Copies come from
// disk snapshots and from rehearsals of `cluster recover`. The original's points expose them.

// maxSilence limits how long a recovered cluster waits for points of the original.
const maxSilence = 3 * time.Minute

var (
	errCopy = errors.New("the object store has recovery points from another copy of this cluster, as after disks were cloned or rolled back: " +
		"set another object.storage.url or, if the other copy is gone and these disks replace it, stop all nodes and run `barnabas cluster recover`")
	errAwaitingSilence = errors.New("this cluster was recovered, and takes the backup over once the original has stopped writing points: wait for two backup intervals")
)

// isKnownCopy reports whether the cluster must not continue the backup in this store.
func (l *Leader) isKnownCopy() bool {
	b := l.cfg.View().Backup()
	return b.Mode == statepb.BackupMode_BACKUP_SUPERSEDED && cmp.Or(b.Store, l.cfg.Location) == l.cfg.Location
}

// yieldToOriginal stops the backup until the next metadata recovery or a change of the URL.
func (l *Leader) yieldToOriginal(ctx context.Context) error {
	return cmp.Or(l.setMode(ctx, statepb.BackupMode_BACKUP_SUPERSEDED), errCopy)
}

// isAhead reports whether a point of the claimed generation is newer than this cluster's Raft log.
// New points would then sort before it, and restores would ignore them.
func (l *Leader) isAhead(p *format.Point, c claim.Claim) bool {
	return p != nil && p.Round.Generation == c.Generation && p.Round.Number > int64(l.cfg.View().Index())
}

// checkOriginalStopped returns nil if a recovered cluster may fence the one that it was recovered from.
func (l *Leader) checkOriginalStopped(ctx context.Context) error {
	if l.isKnownCopy() {
		return errCopy
	}
	points, err := format.ListPoints(ctx, l.cfg.Store)
	if err != nil || len(points) == 0 {
		return err
	}
	newest := points[len(points)-1]
	switch l.original = cmp.Or(l.original, newest.Round); {
	case newest.Round != l.original:
		return l.yieldToOriginal(ctx)
	case time.Since(newest.Time()).Abs() < min(2*l.cfg.Interval, maxSilence):
		return errAwaitingSilence
	}
	return nil
}
