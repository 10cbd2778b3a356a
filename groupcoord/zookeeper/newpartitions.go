package zookeeper

import (
	"slices"
	"strings"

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
		if !ok || t.Mirror != "" || !c.hasCommittingReader(g, name) {
			continue
		}
		first := int32(0)
		if shown, _ := g.row.Topic(name); shown.ID == t.ID {
			first = shown.Partitions
		}
		for p := first; p < t.Partitions; p++ {
			if _, committed := c.View.Offset(g.name, name, p); !committed && c.startsEmpty(name, p) {
				commit.Items = append(commit.Items, &statepb.OffsetItem{Topic: name, TopicId: t.ID[:], Partition: p, LeaderEpoch: -1, RetentionMs: -1})
			}
		}
	}
	g.grown = nil
	if len(commit.Items) > 0 && c.View.GateOn(g.name, state.GateOffset) {
		c.put(g, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: commit}})
	}
}

// startsEmpty reports whether a partition that has just appeared has no earlier records. Restored and
// undeleted partitions continue their leader epochs.
func (c *Groups) startsEmpty(topic string, partition int32) bool {
	p, ok := c.View.Partition(topic, partition)
	return ok && p.LeaderEpoch == 0
}

// hasCommittingReader reports whether a member of the published generation certainly reads a topic, and
// commits what it reads.
func (c *Groups) hasCommittingReader(g *group, topic string) bool {
	if _, wanted := slices.BinarySearch(g.want.topics, topic); !wanted || g.row == nil {
		return false
	}
	return slices.ContainsFunc(g.row.Members, func(m *state.Shown) bool {
		p := g.published[m.ID]
		sees := c.cfg.Sees.OfWriter(c.View, writerOf(&m.Node))
		certain := p.reg.Pattern == "static" || supportedFor(p.reg, sees) && (c.cfg.Sees == nil || m.Node.Writer != nil && sees(topic))
		return p.ok && !m.Placeholder && certain && subscribes(p.reg, topic) && c.commitsOffsets(g, m)
	})
}

func subscribes(reg state.Registration, topic string) bool {
	return readBy([]state.Registration{reg}, []state.ShownTopic{{Name: topic}})[topic]
}

// commitsOffsets reports whether a member has committed since it registered. One that never commits would
// return to offset 0 at every rebalance and restart. OffsetCommit names no member, so any such commit in
// the member's topics counts.
func (c *Groups) commitsOffsets(g *group, m *state.Shown) (commits bool) {
	c.View.Offsets(g.name, func(topic string, o *state.Offset) bool {
		byOffsetCommit := strings.Contains(o.By, "@")
		commits = o.Mzxid > m.Node.Stat.Czxid && (byOffsetCommit || o.By == state.ClientKey(m.ID)) && subscribes(g.published[m.ID].reg, topic)
		return !commits
	})
	return commits
}
