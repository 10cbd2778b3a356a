package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A ZooKeeper-based consumer has no member ID or generation by which Kafka's rules could fence it. The
// rules in this file instead look at who holds each partition: a Kafka-protocol member by its assignment,
// or a ZooKeeper-based consumer by its owner znode (its claim). A write is "late" if it comes from a
// consumer that has lost the partition, and the new holder has already committed. Applying it would move
// the group's offset back.
//
// CommitOffsets.By and Offset.By name a committer, as "clientID@address" or, for a znode write, by its consumer ID. A
// znode commit is an OffsetCommit v0, which Kafka writes to ZooKeeper. An operator can switch the check for late
// writes off with GateCommit.

// isMixed reports whether a consumer group has both Kafka-protocol members and ZooKeeper-based
// members or reservations.
func (s *offsetsOwner) isMixed(g *Group) bool {
	if !g.Consumer || len(g.Members) == 0 {
		return false
	}
	if row, ok := s.read.zooKeeperGroups.get(g.Name); ok && len(row.Reserved) > 0 {
		return true
	}
	return s.hasConsumers(g.Name)
}

// writesZnodesOfMembers reports whether c is an OffsetCommit v0 to offsets that Kafka-protocol members share.
func (s *offsetsOwner) writesZnodesOfMembers(g *Group, c *statepb.CommitOffsets) bool {
	if s.oldLevelRefusesZnodeCommits() {
		return false
	}
	hasMembers := g != nil && len(g.Members) > 0
	return isZnodeCommit(c) && hasMembers && !s.separate(c.Group)
}

// isOutsideZnodeCommit reports whether c is an OffsetCommit v0 that cannot come from one of the group's
// ZooKeeper-based consumers.
func (s *offsetsOwner) isOutsideZnodeCommit(c *statepb.CommitOffsets) bool {
	return isZnodeCommit(c) && s.groupsOwner.isOutsideCommit(c)
}

// rejectHeldByOtherSide keeps ZooKeeper-based consumers from committing the partitions of Kafka-protocol
// members, and the reverse.
func (s *offsetsOwner) rejectHeldByOtherSide(g *Group, c *statepb.CommitOffsets) []*statepb.Result {
	if s.isOutsideZnodeCommit(c) {
		return nil
	}
	who := s.holders()
	return rejectItems(c, func(it *statepb.OffsetItem) *statepb.Result {
		holder, anyMemberMayHold := who.member(c.Group, it.Topic, it.Partition)
		switch {
		case isZnodeCommit(c) && (holder != nil || anyMemberMayHold):
			return s.checkZnodeCommitOfMember(c, it, holder)
		case c.Member == "" && holder != nil:
			return s.refuse(statepb.Code_UNKNOWN_MEMBER, "%s-%d belongs to member %s: only that one may commit it",
				it.Topic, it.Partition, Clip(holder.ID))
		case c.Member != "" && holder == nil:
			if owner := s.groupsOwner.zooKeeperOwner(c.Group, it.Topic, it.Partition); owner != "" {
				code := staleEpochCode(g.Member(c.Member))
				return s.refuse(code, "%s-%d belongs to %s now", it.Topic, it.Partition, owner)
			}
		}
		return nil
	})
}

// checkZnodeCommitOfMember decides on an OffsetCommit v0 of a Kafka-protocol member's partition. holder is
// nil if the member is unknown. The client sees OFFSET_STALE as a success, because an error crashes
// kafka-node.
func (s *offsetsOwner) checkZnodeCommitOfMember(c *statepb.CommitOffsets, it *statepb.OffsetItem, holder *Member) *statepb.Result {
	if o, ok := s.read.offset(c.Group, it.Topic, it.Partition); !ok || o.By == c.By {
		return nil // nobody else has committed since the client lost the partition
	}
	name := "the group's Kafka-protocol members"
	if holder != nil {
		name = "member " + Clip(holder.ID)
	}
	return s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to %s", it.Topic, it.Partition, name)
}

// rejectLateItems rejects what a ZooKeeper-based consumer commits for a partition that another has
// claimed, or for a topic that was recreated under it.
func (s *offsetsOwner) rejectLateItems(c *statepb.CommitOffsets) []*statepb.Result {
	if !namesNoMember(c) || !s.guardsClaims(c.Group) {
		return nil
	}
	who := s.holders()
	return rejectItems(c, func(it *statepb.OffsetItem) *statepb.Result {
		claim := who.owner(c.Group, it.Topic, it.Partition)
		switch {
		case c.By != "" && s.awaitsFirstReader(c.Group, it.Topic, it.Partition, claim):
			return s.refuse(statepb.Code_OFFSET_STALE, "%s-%d is new, and no member has claimed it", it.Topic, it.Partition)
		case claim == nil:
			return nil
		case s.read.isRecreated(c.Group, it.Topic, it.Partition, who):
			return nil // a claim in the deleted topic protects nothing
		case s.isLateItem(c, it, claim):
			return s.refuse(statepb.Code_OFFSET_STALE, "%s-%d belongs to %s, who has committed since",
				it.Topic, it.Partition, Clip(claim.Data))
		}
		return nil
	})
}

// guardsClaims reports whether a group may have claims, and they restrict its commits.
func (s *offsetsOwner) guardsClaims(group string) bool {
	owners, ok := s.read.znodes.get(znodeKey(GroupDir(group) + "/owners"))
	mayHaveClaims := ok && owners.Stat.Children != 0
	return mayHaveClaims && s.read.gateOn(group, GateCommit) && !s.separate(group)
}

// isLateItem reports whether the owner of claim has committed since it claimed the partition, and c comes
// from another consumer.
//
// A commit shows only its client ID and address (CommitOffsets.By). Clients behind a NAT or with two
// addresses cannot be told apart, so every doubt accepts the item.
func (s *offsetsOwner) isLateItem(c *statepb.CommitOffsets, it *statepb.OffsetItem, claim *Znode) bool {
	owner, ok := s.read.sessions.get(keyU64(uint64(claim.Stat.EphemeralOwner)))
	if !ok || owner.Host == "" {
		return false // the owner's address is unknown
	}
	if owner.Host == hostOf(c.By) {
		return false // the owner itself may have sent c
	}
	last, ok := s.read.offset(c.Group, it.Topic, it.Partition)
	if !ok || last.Mzxid <= claim.Stat.Czxid {
		return false // nobody has committed since the claim
	}
	if last.By == c.By {
		return false // c follows a commit of its own client
	}
	// A commit records the client's address, and a znode write the consumer's ID.
	lastByOwner := hostOf(last.By) == owner.Host || last.By == s.committer(claim.Stat.EphemeralOwner, c.Group)
	return lastByOwner && s.groupsOwner.protectsOffset(c.Group, claim) && !s.groupsOwner.isOutsideCommit(c)
}

// awaitsFirstReader reports whether a consumer's commit must leave a partition's offset as it is, because it
// stems from a deleted topic of the same name. claim is the partition's owner znode, or nil.
func (s *offsetsOwner) awaitsFirstReader(group, topic string, partition int32, claim *Znode) bool {
	if s.oldLevelInfersRecreation() {
		return s.looksRecreated(group, topic, partition, claim)
	}
	_, committed := s.read.offset(group, topic, partition)
	return committed && s.read.isRecreated(group, topic, partition, s.holders())
}

// lateWrite reports whether a member's write of an offset znode is late, and if so returns the offset that
// stays. member is the writer's Offset.By. It is "" for non-members, such as tools, whose writes always apply.
func (s *offsetsOwner) lateWrite(session int64, member string, p Path) (*Offset, bool) {
	if member == "" || !s.read.gateOn(p.Group, GateCommit) {
		return nil, false
	}
	who := s.holders()
	last, ok := s.read.offset(p.Group, p.Topic, p.Partition)
	lastByOther := ok && last.By != member
	if holder, _ := who.member(p.Group, p.Topic, p.Partition); holder != nil {
		return last, lastByOther
	}
	claim := who.owner(p.Group, p.Topic, p.Partition)
	if s.awaitsFirstReader(p.Group, p.Topic, p.Partition, claim) {
		return last, true
	}
	if claimedByOther := claim != nil && claim.Stat.EphemeralOwner != session; !claimedByOther {
		return last, false
	}
	committedSinceClaim := lastByOther && last.Mzxid > claim.Stat.Czxid
	return last, committedSinceClaim && s.groupsOwner.protectsOffset(p.Group, claim)
}

// mayHaveOwned reports whether a registered session's write can be a former owner's. An unknown library may
// register only for lag monitors. This parses the registration, so it is asked only about late writes.
func (s *offsetsOwner) mayHaveOwned(session int64, group string) bool {
	return s.oldLevelDropsEveryLateWrite() || s.groupsOwner.gatesApply(session, group)
}

// hostOf returns the address in an Offset.By of the form clientID@address.
func hostOf(by string) string { return by[strings.LastIndexByte(by, '@')+1:] }
