package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file stores the progress of share groups (KIP-932), in one SharePartition row for each group and partition.
// Start is the share-partition start offset, and Records and Done describe the delivery states beyond it. Began is
// the row's state epoch, which each reset raises so that a leader's write from before the reset is refused. Of is the
// topic's partition count when the group first read it.

// writeSharePartition stores a partition leader's share group state. Writes from an earlier leader
// epoch are rejected, so a new leader can start from the row as of its election.
func (s *offsetsOwner) writeSharePartition(c *statepb.WriteSharePartition) *statepb.Result {
	g, ok := s.read.groups.get(c.Group)
	if !ok || !g.Share {
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no share group %s", c.Group)
	}
	t, ok := s.read.names.get(string(c.TopicId))
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "the topic was deleted")
	}
	p, ok := partitionIn(s.read.partitions.rows, t.Name, c.Partition)
	key := sharePartitionKey(c.Group, t.ID, c.Partition)
	old, had := s.shares.get(key)
	// c.Began is the state epoch of the row that the leader read, or 0 if it found none.
	expectsRow := c.Began != 0
	resetSinceRead := had != expectsRow || had && old.Began != c.Began
	switch {
	case !ok:
		return s.refuse(statepb.Code_UNKNOWN_PARTITION, "topic %s has no partition %d", t.Name, c.Partition)
	case p.LeaderEpoch != id.LeaderEpoch(c.LeaderEpoch):
		return s.refuse(statepb.Code_STALE, "%s-%d has had another leader since", t.Name, c.Partition)
	case resetSinceRead: // the text is part of the replicated result, so it must match earlier releases
		return s.refuse(statepb.Code_STALE, "group %s was told to go on elsewhere in %s-%d", c.Group, t.Name, c.Partition)
	}
	row := &SharePartition{
		Topic:       t.ID,
		Partition:   c.Partition,
		Began:       c.Began,
		LeaderEpoch: p.LeaderEpoch,
		Start:       id.Offset(c.Start),
		Records:     c.Records,
		Done:        c.Done,
	}
	if had {
		row.Of = old.Of
	} else {
		row.Began, row.Of = uint64(s.index), s.initialSharePartitions(c.Group, t)
	}
	s.shares.put(key, row)
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// initialSharePartitions returns a topic's partition count when the share group first read it,
// which may be now.
func (s *offsetsOwner) initialSharePartitions(group string, t *Topic) int32 {
	if had, ok := topicHad(s.shares.rows, group, t.ID); ok {
		return had
	}
	return t.Partitions
}

// setShareOffsets resets a share group's start offsets, creating the group if needed. The group
// must be empty, so no records are acquired.
func (s *offsetsOwner) setShareOffsets(c *statepb.SetShareOffsets) *statepb.Result {
	g, ok := s.read.groups.get(c.Group)
	creatable := len(c.Offsets) > 0 && ValidGroupID(c.Group) == ""
	switch {
	case ok && !g.Share, !ok && !creatable:
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no share group %s", c.Group)
	case ok && len(g.Members) > 0:
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has members", c.Group)
	case !ok:
		s.groupsOwner.putGroupRow(&Group{
			Name:         c.Group,
			Version:      uint64(s.index),
			Generation:   1,
			ProtocolType: "share",
			Protocol:     "simple",
			Share:        true,
		})
		s.changed(Change{Kind: GroupChanged, Group: c.Group})
	case s.meta.Level >= CheckedCleanupLevel: // share partitions have no time of their own for GroupIdle
		reset := *g
		reset.EmptySinceMs = 0
		s.groupsOwner.putGroupRow(&reset)
	}
	res := &statepb.Result{Zxid: int64(s.meta.ZXID)}
	for _, name := range c.Forget {
		if t, ok := s.read.topics.get(name); ok {
			s.dropShares(c.Group, t.ID)
		}
	}
	for _, o := range c.Offsets {
		part := &statepb.Result{}
		if t, ok := s.read.topics.get(o.Topic); !ok || o.Partition < 0 || o.Partition >= t.Partitions || o.Offset < 0 {
			part = s.refuse(statepb.Code_UNKNOWN_PARTITION, "there is no %s-%d", o.Topic, o.Partition)
		} else {
			key, began := sharePartitionKey(c.Group, t.ID, o.Partition), uint64(s.index)
			if old, had := s.shares.get(key); had {
				began = max(began, old.Began+1)
			}
			s.shares.put(key, &SharePartition{
				Topic:       t.ID,
				Partition:   o.Partition,
				Began:       began,
				LeaderEpoch: -1,
				Start:       id.Offset(o.Offset),
				Of:          s.initialSharePartitions(c.Group, t),
			})
		}
		res.Parts = append(res.Parts, part)
	}
	return res
}

// dropShares deletes a share group's state for a topic.
func (s *offsetsOwner) dropShares(group string, t id.TopicID) {
	keys, _ := s.shares.collect(shareTopicKey(group, t))
	for _, k := range keys {
		s.shares.del(k)
	}
}

// dropGroupShares deletes a share group's state for all topics.
func (s *offsetsOwner) dropGroupShares(group string) {
	delPrefix(&s.shares, keyName(group))
}
