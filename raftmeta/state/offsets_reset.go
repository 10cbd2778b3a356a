package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has the offsets' part of a live reset (groups_reset.go).

// writeReset stores the offsets of c, and returns the zxid of its Items.
func (s *offsetsOwner) writeReset(c *statepb.ResetOffsets) id.ZXID {
	separate := s.separate(c.Group)
	write := func(it *statepb.OffsetItem, origin OffsetOrigin, outside *outsideWrite) {
		o := &Offset{Partition: it.Partition, Offset: id.Offset(it.Offset), LeaderEpoch: -1, RetentionMs: -1,
			Origin: origin, By: c.By, Since: uint64(s.index), outside: outside}
		s.putOffset(c.Group, it.Topic, o, s.meta.ZXID)
	}
	s.zxid()
	for _, it := range c.Starts {
		_, inKafka := s.read.offset(c.Group, it.Topic, it.Partition)
		_, inZnode := s.read.storedOffset(c.Group, it.Topic, it.Partition, s.meta)
		if c.KafkaSide && !inKafka {
			write(it, FromKafka, nil)
		}
		if separate && c.ZookeeperSide && !inZnode {
			write(it, FromZnode, nil)
		}
	}
	zx := s.zxid()
	for _, it := range c.Items {
		if c.KafkaSide {
			write(it, FromKafka, nil)
		}
		if separate {
			if c.ZookeeperSide {
				write(it, FromZnode, nil)
			}
			continue
		}
		o, _ := s.read.offset(c.Group, it.Topic, it.Partition)
		if _, limited := o.NonMemberWrite(); limited { // a Kafka commit does not move non-members forward
			write(it, FromZnode, &outsideWrite{offset: id.Offset(it.Offset)})
		}
	}
	return zx
}

// rejectUndoneReset rejects the items of a commit without a member ID that would undo a live reset. The client
// sees a success, because a JVM consumer would repeat the commit for seconds, and an old producer would fail.
// g is nil if the group does not exist.
func (s *offsetsOwner) rejectUndoneReset(g *Group, c *statepb.CommitOffsets, kind commitKind) []*statepb.Result {
	byCluster := c.By == "" || c.By == mirrorCommitter
	if g == nil || byCluster || !namesNoMember(c) || isZnodeCommit(c) {
		return nil
	}
	return rejectItems(c, func(it *statepb.OffsetItem) *statepb.Result {
		if !s.groupsOwner.undoesReset(g, it, kind, c.By) {
			return nil
		}
		return s.refuse(statepb.Code_OFFSET_STALE, "%s-%d was reset", it.Topic, it.Partition)
	})
}
