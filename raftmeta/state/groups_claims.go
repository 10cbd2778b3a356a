package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// These checks give a partition at most one holder, whatever the coordinator planned (see Holding). A ZooKeeper-based
// consumer claims a partition by creating its owner znode, and a Kafka-protocol member holds it by its assignment.
// The two kinds exclude each other unless the group keeps them apart (s.separate). A gate is a safeguard beyond
// ZooKeeper's rules that an operator can switch off for a group, and a Dialect is the client library that wrote a
// znode. Reservations and fetch blocks arise only from the logs of older releases.

// claimOwner creates an owner znode unless the partition is held. Two owner znodes conflict only if their
// names are equal, as in ZooKeeper: pykafka puts the leader's ID in the name, and abandons the znode when
// leadership moves.
func (s *groupsOwner) claimOwner(session int64, c *statepb.ClaimOwner) *statepb.Result {
	g, exists := s.groups.get(c.Group)
	if c.GroupVersion != 0 && (!exists || g.Version != c.GroupVersion) {
		return s.refuse(statepb.Code_STALE, "group %s has changed", c.Group)
	}
	// A persistent owner znode is left for lag monitors, and takes no partition from a member.
	byConsumer := c.Ephemeral || oldLevelCountsPersistentZnodes(s.meta.Level)
	if exists && byConsumer && !s.separate(c.Group) {
		if r := s.checkHolder(c); r != nil {
			return r
		}
	}
	// If the coordinator assigns the group, the partition must be in the consumer's MemberView.
	if r := s.checkMemberViewClaim(session, c); r != nil {
		return r
	}
	if r := s.oldLevelCheckClaim(session, c); r != nil {
		return r
	}
	res := s.znodesOwner.createZnode(session, &statepb.CreateZnode{
		Path:      GroupDir(c.Group) + "/owners/" + c.Topic + "/" + c.Name,
		Data:      c.Data,
		Null:      c.Null,
		Acl:       c.Acl,
		Ephemeral: c.Ephemeral,
	})
	if res.Code == statepb.Code_OK {
		s.clearAfterClaim(session, c)
	}
	return res
}

// checkHolder rejects a claim of a partition that a Kafka-protocol member holds or may hold.
func (s *groupsOwner) checkHolder(c *statepb.ClaimOwner) *statepb.Result {
	partition, _ := claimPartition(c.Name)
	// byLeader means that the assignment is not known here, so any member may hold the partition.
	switch m, byLeader := s.holders().member(c.Group, OwnersTopic(c.Topic), partition); {
	case byLeader:
		return s.refuse(statepb.Code_NODE_EXISTS, "group %s has members that are no znodes: they own its partitions",
			c.Group)
	case m != nil:
		return s.refuse(statepb.Code_NODE_EXISTS, "partition %d of %s belongs to member %s", partition, c.Topic, m.ID)
	}
	return nil
}

// clearAfterClaim drops the partition's deletion mark, its reservation and the new owner's fetch blocks after a claim.
//
// A deletion mark keeps consumers' positions in a deleted topic from being committed in a new topic of the same
// name, until the partition is claimed there (groups_recreated.go).
func (s *groupsOwner) clearAfterClaim(session int64, c *statepb.ClaimOwner) {
	partition, _ := claimPartition(c.Name)
	s.endDeletionMark(c.Group, c.Topic, partition)
	s.unreserve(c.Group, func(r *Reservation) bool { return r.Topic == c.Topic && r.Partition == partition })
	member, _ := s.read.memberOf(session, c.Group)
	s.liftFetchBlocks(func(f *FetchBlock) bool {
		return f.Group == c.Group && f.Member == member && f.Topic == OwnersTopic(c.Topic) && f.Partition == partition
	})
}

// checkNewAssignments rejects a PutGroup that newly assigns a partition owned by, or reserved for,
// a ZooKeeper-based consumer.
func (s *groupsOwner) checkNewAssignments(old *Group, c *statepb.PutGroup) *statepb.Result {
	if !c.Consumer || old == nil || s.separate(c.Group) || !s.zooKeeperOwns(c.Group) {
		return nil
	}
	generation, _ := s.zooKeeperGroups.get(c.Group)
	for _, m := range c.Members {
		for _, tp := range partsRow(m.GetConsumer().GetAssigned()) {
			t, ok := s.read.names.get(string(tp.TopicID[:]))
			if !ok {
				continue
			}
			for _, n := range tp.Partitions {
				if was := old.Member(m.Id); was != nil && was.Consumer != nil && was.Consumer.Held(tp.TopicID, n) {
					continue
				}
				if holder := generation.Holder(TopicIDPartition{tp.TopicID, n}); holder != nil {
					return s.refuse(statepb.Code_STALE, "partition %d of %s is assigned to %s", n, t.Name, Clip(holder.ID))
				}
				if owner := s.zooKeeperOwner(c.Group, t.Name, n); owner != "" {
					return s.refuse(statepb.Code_STALE, "partition %d of %s belongs to %s", n, t.Name, owner)
				}
			}
		}
	}
	return nil
}

// zooKeeperOwns reports whether ZooKeeper-based consumers have, or may have, partitions of a group.
func (s *groupsOwner) zooKeeperOwns(group string) bool {
	if row, ok := s.zooKeeperGroups.get(group); ok && (len(row.Reserved) > 0 || row.Coordinated) {
		return true
	}
	owners, ok := s.read.znodes.get(znodeKey(GroupDir(group) + "/owners"))
	return ok && owners.Stat.Children > 0
}

// guardDelete keeps a member from deleting another member's owner znode. Tools may delete it, as
// may a later session of the same consumer. Old libraries blindly delete claims that they once
// held, and treat NONODE as success.
func (s *groupsOwner) guardDelete(session int64, p Path, z *Znode) *statepb.Result {
	owner := z.Stat.Session()
	ofOtherSession := session != 0 && owner != 0 && int64(owner) != session
	if p.Kind != PathOwner || !ofOtherSession || !s.read.gateOn(p.Group, GateDelete) {
		return nil
	}
	member, ok := s.read.memberOf(session, p.Group)
	sameConsumer := string(z.Data) == member || strings.HasPrefix(string(z.Data), member+"-") // <id> or <id>-<thread>
	if !ok || sameConsumer || !s.gatesApply(session, p.Group) {
		return nil
	}
	return s.refuse(statepb.Code_NO_NODE, "%s belongs to another member", GroupDir(p.Group)+"/owners/"+p.Topic+"/"+p.Name)
}

// gatesApply reports whether a session's writes are subject to its group's gates. Members of unknown
// client libraries get plain ZooKeeper behavior.
func (s *groupsOwner) gatesApply(session int64, group string) bool {
	if s.oldLevelGatesEveryLibrary() {
		return true
	}
	return memberDialect(s.read.ephemerals.rows, s.read.znodes.rows, session, group) != DialectUnknown
}

// protectsOffset reports whether the commit gate may rely on an owner znode. One of pykafka may have
// been abandoned, and would then block the commits of the actual owner.
func (s *groupsOwner) protectsOffset(group string, owner *Znode) bool {
	if s.oldLevelGatesEveryLibrary() {
		return true
	}
	return owner.Dialect != DialectPykafka && s.gatesApply(owner.Stat.EphemeralOwner, group)
}
