package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// These are Kafka's rules for who may commit, one function for each kind of group. Each returns nil to
// accept the whole commit. In consumer (KIP-848) and streams (KIP-1071) groups, a commit's Generation
// is its member's epoch.

// checkMembership applies the rule for the kind of g, which is nil if the group does not exist.
func (s *offsetsOwner) checkMembership(g *Group, c *statepb.CommitOffsets, kind commitKind) *statepb.Result {
	switch {
	case g == nil && c.Generation >= 0:
		return s.refuse(statepb.Code_ILLEGAL_GENERATION, "there is no group %s", c.Group)
	case g == nil:
		return nil
	case g.Consumer:
		return s.checkConsumerCommit(g, c)
	case g.Share:
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "group %s is a share group, which commits no offsets", c.Group)
	case g.Streams != nil:
		return s.checkStreamsCommit(g, c)
	}
	return s.checkClassicCommit(g, c, kind)
}

// checkClassicCommit is Kafka's ClassicGroup.validateOffsetCommit.
func (s *offsetsOwner) checkClassicCommit(g *Group, c *statepb.CommitOffsets, kind commitKind) *statepb.Result {
	if g.State == GroupEmpty && c.Generation < 0 {
		return nil
	}
	if namesNoMember(c) {
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has members: only they may commit", c.Group)
	}
	static := g.Instance(c.Instance) // the member that has the group.instance.id now (KIP-345)
	switch {
	case c.Instance != "" && static == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no instance %s", c.Group, c.Instance)
	case static != nil && static.ID != c.Member && g.evictedRecently(s.meta.ClockMs):
		// The commit may have waited behind its own member's JoinGroup. FENCED_INSTANCE_ID would stop librdkafka
		// for good. A second process with the instance ID is still fenced at its next heartbeat.
		return s.refuse(statepb.Code_ILLEGAL_GENERATION, "instance %s of group %s has joined again", c.Instance, c.Group)
	case static != nil && static.ID != c.Member:
		return s.refuse(statepb.Code_FENCED_INSTANCE, "instance %s of group %s is member %s now",
			c.Instance, c.Group, static.ID)
	case g.Member(c.Member) == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %s", c.Group, c.Member)
	case c.Generation != g.Generation:
		return s.refuse(statepb.Code_ILLEGAL_GENERATION, "group %s is at generation %d, not %d",
			c.Group, g.Generation, c.Generation)
	case g.State == GroupCompleting && kind == plainCommit:
		return s.refuse(statepb.Code_REBALANCE_IN_PROGRESS, "generation %d of group %s has no assignment yet",
			g.Generation, c.Group)
	}
	return nil
}

// checkConsumerCommit is Kafka's ConsumerGroup.validateOffsetCommit. A stale member epoch is
// accepted for partitions that the member has held continuously since that epoch.
func (s *offsetsOwner) checkConsumerCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
	if c.Generation < 0 && len(g.Members) == 0 {
		return nil
	}
	m := g.Member(c.Member)
	switch {
	case m == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %q", c.Group, c.Member)
	case c.NoEpochs && !m.Classic(): // NoEpochs is never set in a transaction
		return s.refuse(statepb.Code_OLD_REQUEST, "member %s of group %s must commit by OffsetCommit v9 or later",
			c.Member, c.Group)
	case c.Generation == m.Consumer.Epoch:
		return nil
	case c.Generation > m.Consumer.Epoch:
		return s.refuse(staleEpochCode(m), "member %s of group %s is in epoch %d, not %d",
			c.Member, c.Group, m.Consumer.Epoch, c.Generation)
	}
	for _, it := range c.Items {
		if since, held := s.heldSince(m.Consumer, it); !held || c.Generation < since {
			return s.refuse(staleEpochCode(m), "member %s of group %s was not given %s-%d by epoch %d",
				c.Member, c.Group, it.Topic, it.Partition, c.Generation)
		}
	}
	return nil
}

// heldSince returns the epoch in which m was given an item's partition. A member holds a partition until
// it has revoked it.
func (s *offsetsOwner) heldSince(m *ConsumerMember, it *statepb.OffsetItem) (epoch int32, held bool) {
	t, known := s.read.topics.get(it.Topic)
	if !known {
		return 0, false
	}
	p := TopicIDPartition{t.ID, it.Partition}
	if epoch, assigned := m.Assigned.Given(p); assigned {
		return epoch, true
	}
	return m.Revoking.Given(p)
}

// staleEpochCode returns the code for a wrong epoch in the protocol that a consumer group's member uses.
func staleEpochCode(m *Member) statepb.Code {
	if m.Classic() {
		return statepb.Code_ILLEGAL_GENERATION
	}
	return statepb.Code_STALE_EPOCH
}

// checkStreamsCommit is Kafka's StreamsGroup.validateOffsetCommit. A stale member epoch is accepted
// for tasks that the member has held since that epoch.
func (s *offsetsOwner) checkStreamsCommit(g *Group, c *statepb.CommitOffsets) *statepb.Result {
	if c.Generation < 0 && len(g.Members) == 0 {
		return nil
	}
	m := g.Member(c.Member)
	switch {
	case m == nil:
		return s.refuse(statepb.Code_UNKNOWN_MEMBER, "group %s has no member %q", c.Group, c.Member)
	case c.NoEpochs: // never set in a transaction
		return s.refuse(statepb.Code_OLD_REQUEST, "member %s of group %s must commit by OffsetCommit v9 or later",
			c.Member, c.Group)
	case c.Generation == m.Streams.Epoch:
		return nil
	case c.Generation > m.Streams.Epoch:
		return s.refuse(statepb.Code_STALE_EPOCH, "member %s of group %s is in epoch %d, not %d",
			c.Member, c.Group, m.Streams.Epoch, c.Generation)
	}
	for _, it := range c.Items {
		if since, held := m.Streams.taskEpoch(g.Streams.Topology, it.Topic, it.Partition); !held || c.Generation < since {
			return s.refuse(statepb.Code_STALE_EPOCH, "member %s of group %s was not given %s-%d by epoch %d",
				c.Member, c.Group, it.Topic, it.Partition, c.Generation)
		}
	}
	return nil
}
