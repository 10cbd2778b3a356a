package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// This file moves a consumer group from this cluster back to the mirror's source (g.remote); movegroup.go has
// prepared the groupMove. An offset's Origin says whether it was committed through Kafka or to a znode, and
// IsMirrored that it was copied from the source and not committed here. A group with separate sides keeps both kinds
// apart.

// moveBack writes the offsets that the group has committed here to the source, each to the store that its consumer
// used. They then become the mirror's again, so that they follow the source's.
func (g *groupMove) moveBack(ctx context.Context) error {
	stores, err := g.offsetsToReturn()
	if err != nil {
		return err
	}
	for origin, offsets := range stores {
		if g.dryRun {
			break
		}
		err := g.remote.Commit(ctx, g.group, origin == state.FromZnode, offsets)
		if errors.Is(err, source.ErrCommitRefused) {
			return fmt.Errorf("%s: %w", g.subject(), err)
		}
		if err == nil {
			side := &statepb.MirrorOffsets{Group: g.group, From: statepb.OffsetOrigin(origin), Items: offsetItems(offsets)}
			for _, item := range side.Items {
				item.LeaderEpoch, item.RetentionMs = -1, -1
			}
			err = g.write(ctx, state.MovedOffsets(side))
		}
		g.problems.check(g.subject(), err)
	}
	return nil
}

// offsetsToReturn returns the offsets that the source lacks, by store.
func (g *groupMove) offsetsToReturn() (stores map[state.OffsetOrigin]map[id.TopicPartition]source.Offset, refusal error) {
	v := g.View()
	if group, exists := v.Group(g.group); exists && group.Share {
		return nil, fmt.Errorf("%s is a share group, whose state cannot be moved back: set its start offsets at the source", g.subject())
	}
	stores = map[state.OffsetOrigin]map[id.TopicPartition]source.Offset{}
	readsCopies := false
	visit := func(topic string, o *state.Offset) {
		tp := id.TopicPartition{Topic: topic, Partition: o.Partition}
		_, isCopy := g.partitions[tp]
		readsCopies = readsCopies || isCopy
		theirs, known := g.offsetAtSource(tp, o.Origin)
		switch {
		case !isCopy && g.mirror.HasPromoted(topic):
			refusal = fmt.Errorf("%s reads %s, which was promoted, so the source lacks its newer records: keep the group here", g.subject(), topic)
		case !isCopy, o.Offset < 0:
		case known && o.IsMirrored():
		case known && theirs.Offset > int64(o.Offset):
			refusal = fmt.Errorf("%s has committed offset %d of %s-%d at the source, and %d here, so it has run on both sides: "+
				"start it at the source to continue there, or reset its offsets there first", g.subject(), theirs.Offset, topic, o.Partition, o.Offset)
		default:
			if stores[o.Origin] == nil {
				stores[o.Origin] = map[id.TopicPartition]source.Offset{}
			}
			stores[o.Origin][tp] = source.Offset{Offset: int64(o.Offset), Metadata: o.Metadata}
		}
	}
	v.Offsets(g.group, func(topic string, o *state.Offset) bool {
		visit(topic, o)
		return true
	})
	v.SeparateOffsets(g.group, visit)
	if refusal == nil && !readsCopies {
		refusal = fmt.Errorf("%s has no offsets in the mirrored topics here: see %s", g.subject(), shell.Barnabas("group list").Code())
	}
	return stores, refusal
}

// offsetAtSource returns the source's counterpart of a local offset.
func (g *groupMove) offsetAtSource(tp id.TopicPartition, origin state.OffsetOrigin) (o source.Offset, known bool) {
	switch {
	case g.sourceGroup == nil:
	case !g.View().SidesSeparate(g.group):
		o, known = g.sourceGroup.Offsets[tp]
	case origin == state.FromZnode:
		o, known = g.sourceGroup.ZooKeeperSide[tp]
	default:
		o, known = g.sourceGroup.KafkaSide[tp]
	}
	return o, known
}
