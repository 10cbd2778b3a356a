package round

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// Recovered metadata may predate a tier row, and even the topic's remote.storage.enable. A broker
// cannot tell evicted records from deleted ones then, and would make consumers reset. The newest
// point can, so brokers return retriable errors for the partitions that it shows to be affected.

// findLostTiers publishes those partitions, once per recovery. It only reads the store, so it does
// not wait until this cluster owns it.
func (l *Leader) findLostTiers(ctx context.Context) error {
	v := l.cfg.View()
	if len(v.Recoveries()) == 0 || v.LostTiers() != nil {
		return nil
	}
	points, err := format.ListPoints(ctx, l.cfg.Store)
	if err != nil {
		return err
	}
	newest, err := l.newestReadable(ctx, points)
	if err != nil {
		return err
	}
	// Recording an empty result would end the search for good, so the next round looks again.
	if mayBeUnmounted := newest == nil && v.Backup().Store == l.cfg.Location; mayBeUnmounted {
		return nil
	}
	lost := &statepb.LostTiers{Recovery: uint64(slices.Max(v.Recoveries()))}
	for topic, chains := range chainsOf(newest) {
		for n, c := range chains {
			if c.Tiered && c.Start < c.Manifest.End && !hasRemoteRecords(v, topic, int32(n)) {
				lost.Partitions = append(lost.Partitions, &statepb.LostTier{TopicId: topic[:], Partition: int32(n), Start: int64(c.Start)})
			}
		}
	}
	return l.update(ctx, func(b *statepb.BackupState) { b.LostTiers = lost })
}

// settleLostTiers removes the partitions whose row is rebuilt, or whose leader found that it needs none.
func (l *Leader) settleLostTiers(ctx context.Context, partitions []*partition) error {
	v := l.cfg.View()
	if len(v.LostTiers().GetPartitions()) == 0 {
		return nil
	}
	unsettled := map[state.TopicIDPartition]bool{}
	for _, p := range partitions {
		mayNeedRow := p.err != nil || p.chain.RowLostAt > 0
		unsettled[p.key] = mayNeedRow && !hasRemoteRecords(v, p.key.Topic, p.key.Partition)
	}
	return l.update(ctx, func(b *statepb.BackupState) {
		b.LostTiers.Partitions = slices.DeleteFunc(b.LostTiers.Partitions, func(t *statepb.LostTier) bool {
			return !unsettled[state.TopicIDPartition{Topic: id.TopicID(t.TopicId), Partition: t.Partition}]
		})
	})
}

func hasRemoteRecords(v *state.View, topic id.TopicID, partition int32) bool {
	row, ok := v.Tier(topic, partition)
	return ok && row.Start < row.End
}
