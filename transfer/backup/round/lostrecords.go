package round

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// BackupState.LostRecords names the points that hold records which a log has since lost. Such a point does
// not expire until the topic has been restored from it, or the operator releases it.

// keepLostRecords protects the previous point if it has records that logs have lost, as in an
// unclean election. It must succeed before p is written: p follows the logs, so no later round could
// notice the loss.
func (l *Leader) keepLostRecords(ctx context.Context, p *format.Point, partitions []*partition) error {
	var found []*statepb.LostRecords
	for _, part := range partitions {
		if !part.logLostRecords || l.previous == nil {
			continue
		}
		if n := len(found); n == 0 || found[n-1].Topic != part.topic {
			found = append(found, &statepb.LostRecords{Point: l.previous.Key(), Topic: part.topic})
		}
		last := found[len(found)-1]
		last.Partitions = append(last.Partitions, part.key.Partition)
	}
	for _, lost := range found {
		p.Deletion = true // exempts the previous point from thinning, even if the metadata is lost
		l.cfg.Log.Warn("partitions have lost records that an earlier recovery point still has",
			"topic", lost.Topic, "partitions", lost.Partitions, "point", l.previous.Name())
	}
	v := l.cfg.View()
	return l.update(ctx, func(b *statepb.BackupState) {
		b.LostRecords = slices.DeleteFunc(b.LostRecords, func(old *statepb.LostRecords) bool {
			info, _ := format.ParsePointKey(old.Point)
			inAnotherStore := !slices.Contains(l.points, info)
			foundAgain := slices.ContainsFunc(found, func(f *statepb.LostRecords) bool { return f.Point == old.Point && f.Topic == old.Topic })
			return inAnotherStore || foundAgain || wasRestored(v, old)
		})
		b.LostRecords = append(b.LostRecords, found...)
	})
}

// wasRestored reports whether a topic of the cluster has the lost records again.
func wasRestored(v *state.View, lost *statepb.LostRecords) bool {
	for t := range v.Topics {
		if r, ok := v.TopicRestore(t.ID); ok && r.Point == lost.Point && r.SourceName == lost.Topic && r.Pending == 0 {
			return true
		}
	}
	return false
}

// Release lets a point expire that was kept for its lost records. With dryRun it only checks the name.
func (l *Leader) Release(ctx context.Context, name string, dryRun bool) error {
	inPoint := func(lost *statepb.LostRecords) bool { return lost.Point == format.PointPrefix+name }
	return l.Exclusive(ctx, func() error {
		if !slices.ContainsFunc(l.cfg.View().Backup().LostRecords, inPoint) {
			return fmt.Errorf("recovery point %q is not being kept for lost records: `barnabas cluster doctor` names those that are", name)
		}
		if dryRun {
			return nil
		}
		return l.update(ctx, func(b *statepb.BackupState) { b.LostRecords = slices.DeleteFunc(b.LostRecords, inPoint) })
	})
}
