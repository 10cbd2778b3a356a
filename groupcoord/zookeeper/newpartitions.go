package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// turnNewPartitions commits offset 0 for partitions that appeared while the group was subscribed to them,
// before a generation shows them. Consumers start at the log end by default, and a partition accepts
// writes sooner than on Kafka, so they would otherwise skip more records.
func (c *Groups) turnNewPartitions(g *group) {
	if len(g.grown) == 0 || !c.mayPut(g) {
		return
	}
	commit := &statepb.CommitOffsets{Group: g.name, Generation: -1, From: statepb.OffsetOrigin_ORIGIN_ZNODE, NotSince: int64(c.View.ZXID())}
	slices.Sort(g.grown)
	for _, name := range slices.Compact(g.grown) {
		t, ok := c.View.Topic(name)
		if !ok || !c.subscribes(g, name) {
			continue
		}
		first := int32(0)
		if shown, _ := g.row.Topic(name); shown.ID == t.ID {
			first = shown.Partitions
		}
		for p := first; p < t.Partitions; p++ {
			if _, committed := c.View.Offset(g.name, name, p); !committed {
				commit.Items = append(commit.Items, &statepb.OffsetItem{Topic: name, TopicId: t.ID[:], Partition: p, LeaderEpoch: -1, RetentionMs: -1})
			}
		}
	}
	g.grown = nil
	if len(commit.Items) > 0 && c.commitsOffsets(g) && c.View.GateOn(g.name, state.GateOffset) {
		c.put(g, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: commit}})
	}
}

// subscribes reports whether a member of the published generation certainly reads a topic.
func (c *Groups) subscribes(g *group, topic string) bool {
	if _, wanted := slices.BinarySearch(g.want.topics, topic); !wanted || g.row == nil {
		return false
	}
	return slices.ContainsFunc(g.row.Members, func(m *state.Shown) bool {
		p := g.published[m.ID]
		certain := p.reg.Pattern == "static" || patternSupported(p.reg) && (c.cfg.Sees == nil || m.Node.Writer != nil && c.cfg.Sees.OfWriter(c.View, *m.Node.Writer)(topic))
		return p.ok && !m.Placeholder && certain && readBy([]state.Registration{p.reg}, []state.ShownTopic{{Name: topic}})[topic]
	})
}

// commitsOffsets reports whether the group has an offset. One that never commits would return to offset 0
// at every rebalance.
func (c *Groups) commitsOffsets(g *group) (commits bool) {
	c.View.Offsets(g.name, func(string, *state.Offset) bool { commits = true; return false })
	return commits
}
