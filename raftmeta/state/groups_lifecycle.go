package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// This file creates and deletes Group rows. A group has a row while it has a directory below /consumers, an offset,
// or Kafka-protocol state, so changes of znodes and offsets reach this file too. A group with separate sides
// (s.separate) keeps its ZooKeeper-based consumers and their offsets apart from its Kafka-protocol members.

// bumpGroupVersion advances a group's version, creating its row if needed.
func (s *groupsOwner) bumpGroupVersion(name string) {
	g := Group{Name: name}
	if old, ok := s.groups.get(name); ok {
		g = *old
	}
	g.Version = uint64(s.index)
	s.putGroupRow(&g)
}

// putGroupRow stores a group and maintains EmptySinceMs. Every membership change must use it.
func (s *groupsOwner) putGroupRow(g *Group) {
	switch {
	case len(g.Members) > 0 || s.hasConsumers(g.Name):
		g.EmptySinceMs = 0
	case g.EmptySinceMs == 0:
		g.EmptySinceMs = max(1, s.meta.ClockMs)
	}
	s.groups.put(g.Name, g)
}

// hasKafkaMembers reports whether p is a directory or offset of a group with Kafka-protocol
// members. Old tools cannot see those members, and would delete the group from under them.
func (s *groupsOwner) hasKafkaMembers(p Path) bool {
	if p.Kind != PathGroupDir && p.Kind != PathOffset {
		return false
	}
	g, ok := s.groups.get(p.Group)
	return ok && len(g.Members) > 0
}

// deleteGroup removes a group without live members of any kind, with all that is below its directory.
// With KeepZookeeper, a directory that still has offset znodes stays.
func (s *groupsOwner) deleteGroup(c *statepb.DeleteGroup) *statepb.Result {
	g, ok := s.groups.get(c.Group)
	dir := GroupDir(c.Group)
	_, hasDir := s.read.znodes.get(znodeKey(dir))
	shares, _ := s.read.shares.collect(keyName(c.Group))
	switch {
	case !ok || ValidGroupID(c.Group) != "":
		return s.refuse(statepb.Code_UNKNOWN_GROUP, "there is no group %s", c.Group)
	case c.KeepZookeeper && s.separate(c.Group):
		return s.deleteKafkaSide(g)
	case len(g.Members) > 0, s.read.isRegistered(c.Group, s.meta.Level):
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has members", c.Group)
	case c.OnlyUnused && (hasDir || len(shares) > 0 || s.read.hasOffsets(c.Group)):
		return s.refuse(statepb.Code_NOT_EMPTY, "group %s has offsets or znodes", c.Group)
	case c.IdleMs > 0 && !s.current().GroupIdle(c.Group, c.IdleMs):
		return s.refuse(statepb.Code_STALE, "group %s is in use", c.Group)
	}
	s.groups.del(c.Group)
	s.offsetsOwner.dropGroupShares(c.Group)
	if !c.OnlyUnused { // automatic cleanup must keep a pending first offset
		s.transactionsOwner.forgetStaged(c.Group, "", -1)
	}
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	if !hasDir && !s.read.hasOffsets(c.Group) {
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	}
	zx := s.zxid()
	if c.KeepZookeeper && s.meta.Level >= OffsetStoresLevel {
		if znodesRemain := s.offsetsOwner.deleteKafkaOffsets(c.Group, zx); znodesRemain {
			s.bumpGroupVersion(c.Group) // every group directory has a row
			return &statepb.Result{Zxid: int64(zx)}
		}
	}
	s.offsetsOwner.dropGroupOffsets(c.Group, zx)
	s.znodesOwner.removeTree(dir, zx)
	return &statepb.Result{Zxid: int64(zx)}
}

// noteZnodeChange keeps a Group row consistent with its znodes. The row exists while the group has a
// directory or Kafka-protocol state, and its version changes with members and owners.
func (s *groupsOwner) noteZnodeChange(path string) {
	p := ParsePath(path)
	switch p.Kind {
	case PathMember, PathOwner:
		if !s.separate(p.Group) {
			s.bumpGroupVersion(p.Group)
		}
		if p.Kind == PathOwner {
			s.noteClaimAfterReset(path, p)
		}
	case PathGroupDir:
		if path != GroupDir(p.Group) {
			return
		}
		_, there := s.read.znodes.get(znodeKey(GroupDir(p.Group)))
		if !there {
			s.dropZooKeeperGroup(p.Group)
		}
		s.keepRowWhileUsed(p.Group, there)
	}
}

// keepRowWhileUsed gives a group a row while it has a directory or an offset. The coordinator deletes
// the row of a group that has had Kafka-protocol members.
func (s *groupsOwner) keepRowWhileUsed(group string, hasDir bool) {
	g, had := s.groups.get(group)
	if used := hasDir || s.read.hasOffsets(group); used && !had {
		s.bumpGroupVersion(group)
	} else if !used && had && !g.ByKafka() {
		s.groups.del(group)
	}
}

// noteOffsetsWithoutZnodes follows a change of offsets that may be all that is left of a group.
func (s *groupsOwner) noteOffsetsWithoutZnodes(group string) {
	if _, hasDir := s.read.znodes.get(znodeKey(GroupDir(group))); !hasDir {
		s.keepRowWhileUsed(group, false)
		s.changed(Change{Kind: GroupChanged, Group: group})
	}
}
