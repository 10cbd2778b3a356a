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
	if len(g.grown)+len(g.staleClaims) == 0 || !c.mayPut(g) {
		return
	}
	commit := &statepb.CommitOffsets{Group: g.name, Generation: -1, From: statepb.OffsetOrigin_ORIGIN_ZNODE, NotSince: int64(c.View.ZXID())}
	rewind := func(t *state.Topic, p int32) {
		commit.Items = append(commit.Items, &statepb.OffsetItem{Topic: t.Name, TopicId: t.ID[:], Partition: p, LeaderEpoch: -1, RetentionMs: -1})
	}
	slices.Sort(g.grown)
	for _, name := range slices.Compact(g.grown) {
		t, ok := c.View.Topic(name)
		if !ok || t.Mirror != "" {
			continue
		}
		commits := c.hasCommittingReader(g, name)
		first := int32(0)
		if shown, _ := g.row.Topic(name); shown.ID == t.ID {
			first = shown.Partitions
		}
		for p := first; p < t.Partitions; p++ {
			offset, committed := c.View.Offset(g.name, name, p)
			switch {
			case !c.startsEmpty(name, p):
			case g.coordinated && c.hasStaleClaim(g, t, p):
				g.staleClaims = append(g.staleClaims, staleClaim{state.TopicIDPartition{Topic: t.ID, Partition: p}, commits})
			case commits && (!committed || offset.Mzxid < t.Stat.Czxid || c.hasStaleClaim(g, t, p)): // a member may commit to a topic after its deletion
				rewind(t, p)
			}
		}
	}
	g.grown = nil
	g.staleClaims = slices.DeleteFunc(g.staleClaims, func(claim staleClaim) bool {
		t, exists := c.View.TopicByID(claim.Topic)
		if !exists || !g.coordinated {
			return true
		}
		if c.hasStaleClaim(g, t, claim.Partition) {
			return false
		}
		if _, committed := c.View.Offset(g.name, t.Name, claim.Partition); committed || claim.commits {
			rewind(t, claim.Partition)
		}
		return true
	})
	if len(commit.Items) > 0 && c.View.GateOn(g.name, state.GateOffset) {
		c.put(g, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: commit}})
	}
}

// staleClaim is a partition of a new topic whose owner znode was created for a deleted topic of the same
// name. Until the owner releases it, it commits its position in the deleted topic, or the log end to which
// it has reset that. Offset 0 is therefore committed after the release, before a view gets the partition.
type staleClaim struct {
	state.TopicIDPartition
	commits bool // see hasCommittingReader
}

func (c *Groups) hasStaleClaim(g *group, t *state.Topic, partition int32) bool {
	owner := c.View.Holding(g.name, t.Name, partition).Owner
	return owner != nil && owner.Stat.Czxid < t.Stat.Czxid
}

// rememberCommitters keeps the evidence of commitsOffsets, which the deletion of a topic erases. before is
// an earlier view that still has the topic's offsets.
func (g *group) rememberCommitters(before *state.View) {
	if g.row == nil || before == nil {
		return
	}
	committers := map[string]bool{}
	for _, m := range g.row.Members {
		committers[m.ID] = g.commitsOffsets(before, m)
	}
	g.committers = committers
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
		return p.ok && !m.Placeholder && certain && subscribes(p.reg, topic) && g.commitsOffsets(c.View, m)
	})
}

func subscribes(reg state.Registration, topic string) bool {
	return readBy([]state.Registration{reg}, []state.ShownTopic{{Name: topic}})[topic]
}

// commitsOffsets reports whether a member has committed since it registered. One that never commits would
// return to offset 0 at every rebalance and restart. OffsetCommit names no member, so any such commit in
// the member's topics counts.
func (g *group) commitsOffsets(v *state.View, m *state.Shown) (commits bool) {
	if g.committers[m.ID] {
		return true
	}
	v.Offsets(g.name, func(topic string, o *state.Offset) bool {
		byOffsetCommit := strings.Contains(o.By, "@")
		commits = o.Mzxid > m.Node.Stat.Czxid && (byOffsetCommit || o.By == state.ClientKey(m.ID)) && subscribes(g.published[m.ID].reg, topic)
		return !commits
	})
	return commits
}
