package round

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// This file runs one round, whose steps are in backUp. Afterwards assess (damage.go) determines whether the point or
// a tier row still needs a lost object. own and stillOwn check the claim (ownership.go).

// commitBatch is the number of tier rows per command, which is about 200 KB.
const commitBatch = 1000

// outcome is the result of a round.
type outcome struct {
	point   *format.PointInfo // that describes the cluster at the barrier; nil if the round failed
	timeMs  int64
	barrier id.Index
	partial int   // partitions that end before the barrier
	backlog bool  // some of them only need more time
	err     error // of the round, or of its first failed partition
	damage  error // the point or a tier row needs lost objects
}

func (l *Leader) round(ctx context.Context) (out outcome) {
	if err := l.Exclusive(ctx, func() error { out = l.roundLocked(ctx); return nil }); err != nil {
		return outcome{err: err}
	}
	return out
}

// roundLocked runs a round and publishes its outcome. It must be called within Exclusive.
func (l *Leader) roundLocked(ctx context.Context) outcome {
	out, err := l.backUpAndAssess(ctx)
	if err == nil && l.damage.fresh { // the round's own check has found something to repair
		out, err = l.backUpAndAssess(ctx)
	}
	if err != nil {
		out = outcome{err: err}
	}
	err = ctx.Err()
	if err == nil {
		err = l.report(ctx, out)
	}
	if err != nil {
		return outcome{err: cmp.Or(out.err, err)}
	}
	return out
}

// backUpAndAssess runs a round, and determines whether its point can be restored.
func (l *Leader) backUpAndAssess(ctx context.Context) (outcome, error) {
	out, err := l.backUp(ctx)
	switch {
	case err != nil:
	case l.cfg.View().Backup().Unchecked:
		err = l.checkLocked(ctx)
	default:
		err = l.assess(ctx)
	}
	out.damage = l.damage.err
	return out, err
}

// backUp commits a barrier, has the partition leaders upload up to it, commits the tier rows, and
// writes a recovery point if anything has changed.
func (l *Leader) backUp(ctx context.Context) (out outcome, err error) {
	// After a metadata recovery, this lists the partitions whose tier row the metadata lacks. settleLostTiers
	// takes them off that list.
	if err := l.findLostTiers(ctx); err != nil {
		return out, err
	}
	if err := l.own(ctx); err != nil {
		return out, err
	}
	p := &format.Point{TimeMs: l.pointTimeMs()}
	p.Round, err = l.barrier(ctx)
	if err != nil {
		return out, err
	}
	v := l.cfg.View()
	p.ClusterID, p.Digest = v.ClusterID(), v.BackupDigest()
	// Each partition starts with its earlier chain, which is partial until an upload completes it.
	partitions, err := l.inherit(ctx, v, p)
	if err != nil {
		return out, err
	}
	if err := l.planRepairs(ctx, v, partitions); err != nil {
		return out, err
	}
	lastWritten := l.written
	l.written = p.Round
	l.uploadAll(ctx, v, p.Round, partitions)
	// A chain is also partial if a restored group would need records that were deleted before their upload.
	markOvertaken(v, l.cfg.View(), partitions)
	if err := l.recordRepairs(ctx, partitions); err != nil {
		return out, err
	}
	if err := l.commitTiers(ctx, partitions); err != nil {
		return out, err
	}
	if err := l.settleLostTiers(ctx, partitions); err != nil {
		return out, err
	}
	// If a log has lost records, as in an unclean election, the previous point must not expire.
	if err := l.keepLostRecords(ctx, p, partitions); err != nil {
		return out, err
	}
	out = summarize(partitions)
	p.Partial = out.partial > 0
	if l.rewrite || !sameContents(l.previous, p) {
		if err := l.write(ctx, v, p); err != nil {
			return out, err
		}
	} else if !p.Partial {
		// The round was idle, so it gives the collector no reason to sweep.
		l.written = lastWritten
	}
	if err := l.saveHead(ctx); err != nil {
		return out, err
	}
	for _, part := range partitions {
		if part.err == nil {
			delete(l.repairs, part.key)
		}
	}
	out.point = &l.previous.PointInfo
	out.timeMs = p.TimeMs
	out.barrier = v.Index()
	return out, nil
}

// sameContents reports whether p would restore the same as previous, which may be nil.
func sameContents(previous, p *format.Point) bool {
	return previous != nil && p.Digest == previous.Digest && reflect.DeepEqual(p.Topics, previous.Topics)
}

// pointTimeMs returns the date of a new point. Its predecessor's age counts from then, so a clock that
// may be behind must not date it back.
func (l *Leader) pointTimeMs() int64 {
	now := l.cfg.Date.Now().UnixMilli()
	if !l.cfg.Date.Status().Exact && l.previous != nil {
		return max(now, l.previous.TimeMs, l.cfg.View().Backup().CurrentMs)
	}
	return now
}

func summarize(partitions []*partition) (out outcome) {
	for _, p := range partitions {
		if !p.chain.Partial {
			continue
		}
		out.partial++
		if p.err == nil {
			out.backlog = true
		} else if out.err == nil {
			out.err = fmt.Errorf("%s-%d is not backed up: %w", p.topic, p.key.Partition, p.err)
		}
	}
	return out
}

// commitTiers publishes uploads to readers. A row whose leader has changed is rejected, and the
// next round commits it.
func (l *Leader) commitTiers(ctx context.Context, partitions []*partition) error {
	var commits []*statepb.TierCommit
	for _, p := range partitions {
		if p.commit != nil {
			commits = append(commits, p.commit)
		}
	}
	if len(commits) == 0 {
		return nil
	}
	// Rows permit eviction, and a new owner would delete the objects that were just uploaded.
	if err := l.stillOwn(ctx); err != nil {
		return err
	}
	for batch := range slices.Chunk(commits, commitBatch) {
		if _, err := l.propose(ctx, &statepb.Command{Body: &statepb.Command_CommitTiers{CommitTiers: &statepb.CommitTiers{Partitions: batch}}}); err != nil {
			return err
		}
	}
	return nil
}

func (l *Leader) write(ctx context.Context, v *state.View, p *format.Point) (err error) {
	l.rewrite = true // a write that fails may still take effect, and become the newest point
	p.Snapshot, err = format.WriteSnapshot(ctx, l.cfg.Store, p.Round, func(w io.Writer) error {
		_, err := w.Write(v.BackupSnapshot())
		return err
	})
	if err == nil {
		err = l.stillOwn(ctx)
	}
	if err == nil {
		err = format.WritePoint(ctx, l.cfg.Store, p)
	}
	if err == nil {
		l.previous = p
		l.rewrite = false
		l.points = format.MergePoints(l.points, p.PointInfo)
	}
	return err
}
