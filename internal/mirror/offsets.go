package mirror

import (
	"context"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/mirror/api"
	"github.com/barnabas-mq/barnabas/internal/mirror/source"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// readOffsets returns the source's committed offsets in the given topics, and whether every group could be read.
func (r *round) readOffsets(ctx context.Context, topics []*state.Topic) (groups map[string]*source.Group, complete bool) {
	q := source.OffsetQuery{Topics: map[string]bool{}, Wants: r.groups.matches, Names: splitPatterns(r.mirror.Groups)}
	for _, t := range topics {
		if r.original(t) != nil {
			q.Topics[t.Name] = true
		}
	}
	if len(q.Topics) == 0 || len(q.Names) == 0 {
		return nil, true
	}
	groups, failures := r.remote.Offsets(ctx, q)
	for subject, err := range failures {
		r.problems.add(subject, "cannot read offsets: "+err.Error())
	}
	return groups, len(failures) == 0
}

// storeOffsets commits the source's offsets here, each limited to the end of the copy.
func (r *round) storeOffsets(ctx context.Context, groups map[string]*source.Group, partitions []api.Partition) {
	ends := map[id.TopicPartition]int64{}
	for _, p := range partitions {
		// In other states the source's offsets may refer to different records.
		if p.State == api.Mirroring && p.SourceEnd >= 0 {
			ends[id.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p.End
		}
	}
	v := r.View()
	commands := map[string][]*statepb.Command{}
	for name, g := range groups {
		if v.GroupActive(name) {
			r.notes.add("group "+name, "active here, so its offsets are not copied")
			continue
		}
		cmd := &statepb.MirrorOffsets{Mirror: r.mirror.Name, Group: name, Share: g.Share, From: statepb.OffsetOrigin_ORIGIN_KAFKA}
		if g.InZooKeeper {
			cmd.From = statepb.OffsetOrigin_ORIGIN_ZNODE
		}
		for tp, o := range g.Offsets {
			if end, ok := ends[tp]; ok {
				cmd.Items = append(cmd.Items, &statepb.OffsetItem{Topic: tp.Topic, Partition: tp.Partition, Offset: min(o.Offset, end),
					Metadata: strings.ToValidUTF8(o.Metadata, "\uFFFD"), LeaderEpoch: -1, RetentionMs: -1})
			}
		}
		changes := v.MirroredOffsetChanges(cmd)
		if differing(v, name, cmd.Items) > differing(v, name, changes) {
			r.notes.add("group "+name, "has committed offsets here, which are kept although the source's differ")
		}
		if cmd.Items = changes; len(changes) > 0 {
			commands["group "+name] = []*statepb.Command{{Body: &statepb.Command_MirrorOffsets{MirrorOffsets: cmd}}}
		}
	}
	r.writeAll(ctx, commands)
}

// differing counts the items for which a group has a different offset here.
func differing(v *state.View, group string, items []*statepb.OffsetItem) (n int) {
	for _, item := range items {
		if o, ok := v.Offset(group, item.Topic, item.Partition); ok && int64(o.Offset) != item.Offset {
			n++
		}
	}
	return n
}
